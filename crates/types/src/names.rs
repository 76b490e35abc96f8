//! Shows the names of users, roles and quotas, which may hold any character.

use std::fmt::Write as _;

/// Longer names are shortened. Few service accounts have a name of this length.
const SHOWN_CHARS_MAX: usize = 128;

/// Escapes what would move the cursor, start a line or change the direction of the text.
#[must_use]
pub fn on_one_line(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control()
            || matches!(character, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        {
            let _ = write!(shown, "{}", character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}

/// As [`on_one_line`], without the middle of a long name. Similar names usually differ at one of their ends.
#[must_use]
pub fn shown_name(name: &str) -> String {
    let count = name.chars().count();
    if count <= SHOWN_CHARS_MAX {
        return on_one_line(name);
    }
    let (start, end) =
        (name.chars().take(SHOWN_CHARS_MAX / 2), name.chars().skip(count - SHOWN_CHARS_MAX / 4));
    on_one_line(&start.chain(['…']).chain(end).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_terminal_would_interpret_is_escaped() {
        assert_eq!(shown_name(r#"CORP\o'brien "größe""#), r#"CORP\o'brien "größe""#);
        assert_eq!(shown_name("a\x1b[2J\n\t\u{9b}\u{202e}"), r"a\u{1b}[2J\n\t\u{9b}\u{202e}");
        assert_eq!(shown_name(&("é".repeat(9_000) + "z")), format!("{}…{}z", "é".repeat(64), "é".repeat(31)));
    }
}
