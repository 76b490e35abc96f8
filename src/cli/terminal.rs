//! What differs on a terminal: untrusted bytes are escaped, and a person can be asked.

use std::io::{IsTerminal, stderr, stdin, stdout};

use super::{CliError, print};

/// Escapes what a terminal would interpret, and bytes that are not UTF-8. Tabs and line endings stay.
pub(super) fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut characters = chunk.valid().chars().peekable();
        while let Some(character) = characters.next() {
            let is_layout =
                matches!(character, '\n' | '\t') || (character == '\r' && characters.peek() == Some(&'\n'));
            if character.is_control() && !is_layout {
                text.push_str(&character.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii().to_string());
            } else {
                text.push(character);
            }
        }
        text.push_str(&chunk.invalid().escape_ascii().to_string());
    }
    text
}

/// Prints stored bytes: escaped on a terminal, and otherwise as they are.
pub(super) fn print_stored(bytes: &[u8]) -> Result<(), CliError> {
    if stdout().is_terminal() { print::text(&escaped(bytes)) } else { print::bytes(bytes) }
}

/// Whether a person sees a question and can answer it.
pub(super) fn is_interactive() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Asks a question that defaults to no.
pub(super) fn confirm(question: &str) -> bool {
    note_part!("{question} [y/N] ");
    let mut reply = String::new();
    stdin().read_line(&mut reply).is_ok() && matches!(reply.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_text_is_not() {
        assert_eq!(escaped("{\"é\":\t1}\r\n\n".as_bytes()), "{\"é\":\t1}\r\n\n");
        assert_eq!(escaped(b"\x1b[2J\x07a\rb\xff\xc2\x9b\x7f"), r"\x1b[2J\x07a\rb\xff\xc2\x9b\x7f");
    }
}
