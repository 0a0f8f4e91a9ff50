//! Makes texts from other nests or users safe to print.

use std::fmt::{self, Write as _};

/// The maximum number of characters of a text that are displayed. Names are never cut, because they
/// have at most 255 bytes.
const MOST: usize = 1000;

/// Displays an untrusted text, such as a peer's error message, on one line of limited length.
/// Characters that could move the cursor, start a new line or reverse the text direction are
/// escaped.
#[derive(Clone, Copy, Debug)]
pub struct Shown<'a>(pub &'a str);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, c) in self.0.chars().enumerate() {
            if n == MOST {
                return f.write_char('…');
            }
            if must_be_escaped(c) {
                write!(f, "{}", c.escape_unicode())?;
            } else {
                f.write_char(c)?;
            }
        }
        Ok(())
    }
}

/// Whether a character must be escaped: control characters, line and paragraph separators, and
/// marks that change the text direction.
fn must_be_escaped(c: char) -> bool {
    let turns = matches!(c, '\u{61c}' | '\u{200e}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}') || turns
}

#[cfg(test)]
mod tests {
    use crate::base::sanitize::*;

    #[test]
    fn harmful_characters_are_escaped_and_long_texts_are_cut() {
        let shown = |text: &str| Shown(text).to_string();
        assert_eq!(shown("ein Rotkehlchen 🐦 <b>"), "ein Rotkehlchen 🐦 <b>");
        assert_eq!(shown("a\nb\u{1b}[2J\u{9b}"), "a\\u{a}b\\u{1b}[2J\\u{9b}");
        assert_eq!(shown("\u{202e}txt\u{2028}"), "\\u{202e}txt\\u{2028}");
        assert_eq!(shown(&"x".repeat(5000)).chars().count(), MOST + 1);
    }
}
