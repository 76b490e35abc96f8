//! Escapes and shortens users' text, such as keys, names and lines of files, before a person sees it.

/// Longer names are shortened. Few service accounts have a name of this length.
const NAME_CHARS_MAX: usize = 128;

/// Escapes what would move the cursor or change the direction of the text, and bytes that are not UTF-8. Tabs and line
/// endings stay.
#[must_use]
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut characters = chunk.valid().chars().peekable();
        while let Some(character) = characters.next() {
            match character {
                '\n' | '\t' => text.push(character),
                '\r' if characters.peek() == Some(&'\n') => text.push(character),
                '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                    text.extend(character.escape_unicode());
                }
                _ if character.is_control() => {
                    text.extend(character.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii().map(char::from));
                }
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// As [`escaped`], and also escapes tabs and line endings.
#[must_use]
pub fn on_one_line(text: &(impl AsRef<[u8]> + ?Sized)) -> String {
    escaped(text.as_ref()).replace('\n', "\\n").replace('\r', "\\r").replace('\t', "\\t")
}

/// Drops the middle of a text of more than `chars_max` characters. Similar texts usually differ at one of their ends.
#[must_use]
pub fn shortened(text: &str, chars_max: usize) -> String {
    let count = text.chars().count();
    if count <= chars_max {
        return text.to_owned();
    }
    text.chars().take(chars_max / 2).chain(['…']).chain(text.chars().skip(count - chars_max / 4)).collect()
}

/// Returns a key for a message or a table: [`on_one_line`], and [`shortened`].
#[must_use]
pub fn shown_key(key: &[u8]) -> String {
    shortened(&on_one_line(key), NAME_CHARS_MAX)
}

/// As [`shown_key`], for text.
#[must_use]
pub fn shown_name(name: &str) -> String {
    shown_key(name.as_bytes())
}

/// Shortens an error that may repeat any part of a request, so that a response is never as large as what was wrong with it.
#[must_use]
pub fn shown_message(message: &str) -> String {
    /// A path or URL in a hint must stay whole.
    const WORD_CHARS_MAX: usize = 2 * NAME_CHARS_MAX;
    const MESSAGE_CHARS_MAX: usize = 3_000;
    let words: String = message.split_inclusive(' ').map(|word| shortened(word, WORD_CHARS_MAX)).collect();
    shortened(&words, MESSAGE_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_terminal_would_interpret_is_escaped() {
        assert_eq!(shown_name(r#"CORP\o'brien "größe""#), r#"CORP\o'brien "größe""#);
        assert_eq!(shown_name("a\x1b[2J\n\t\u{9b}\u{202e}"), r"a\x1b[2J\n\t\xc2\x9b\u{202e}");
        assert_eq!(shown_name(&("é".repeat(9_000) + "z")), format!("{}…{}z", "é".repeat(64), "é".repeat(31)));
    }

    #[test]
    fn a_value_keeps_its_lines_and_tabs() {
        assert_eq!(escaped("{\"é\":\t1}\r\n\n".as_bytes()), "{\"é\":\t1}\r\n\n");
        assert_eq!(escaped(b"\x1b[2J\x07a\rb\xff\xc2\x9b\x7f"), r"\x1b[2J\x07a\rb\xff\xc2\x9b\x7f");
    }
}
