//! Removes what shells, `.env` files and editors leave around a value, and refuses what can't have
//! been meant. No error repeats the text.

/// The longest value, or file with a secret.
pub(super) const MAX_BYTES: usize = 64 << 10;

const QUOTES: [char; 2] = ['"', '\''];

pub(super) fn check_length(bytes: usize) -> Result<(), String> {
    if bytes > MAX_BYTES { Err("it is too long: the most is 64 KiB".into()) } else { Ok(()) }
}

/// Removes white space and byte order marks from both ends.
pub(super) fn trimmed(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}

/// Trims a text, and removes a pair of quotes around it.
pub(super) fn unquoted(text: &str) -> &str {
    let text = trimmed(text);
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    // In `"a", "b"`, the outer quotes aren't a pair.
    let pair =
        QUOTES.into_iter().find_map(|quote| inside(quote).filter(|inner| !inner.contains(quote)));
    pair.map_or(text, trimmed)
}

/// Refuses an unquoted text that still has the syntax of a shell or a `.env` file, such as a comment or `${NAME}`.
/// Don't use it for secrets, which may contain any character.
pub(super) fn check(text: &str) -> Result<(), &'static str> {
    if text.contains(['“', '”', '„', '‘', '’']) {
        Err("it has typographic quotes: remove them")
    } else if QUOTES.iter().any(|&quote| {
        (text.starts_with(quote) || text.ends_with(quote)) && text.matches(quote).count() % 2 == 1
    }) {
        Err("it has a quote on one side only: remove it")
    } else if text.starts_with('#') || text.contains(" #") || text.contains("\t#") {
        Err("it has a comment: put that on a line of its own")
    } else if text.starts_with('$') || text.contains("${") || text.contains("$(") {
        Err("it refers to a variable that wasn't replaced: set that first, or write its value")
    } else if text.contains(['\u{200b}', '\u{200e}', '\u{200f}', '\u{feff}']) {
        Err("it has an invisible character: type it again")
    } else {
        Ok(())
    }
}

/// Splits a list at commas and white space. It may stand in brackets, and its entries in quotes.
pub(super) fn items(text: &str) -> Result<Vec<String>, &'static str> {
    if text.contains(';') {
        return Err("it has a semicolon: separate the entries with commas or spaces");
    }
    // An address such as `[::1]:7101` begins with a bracket, but doesn't end with one.
    let inside = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let text = inside.filter(|inner| inner.parse::<std::net::Ipv6Addr>().is_err()).unwrap_or(text);
    let items = text.split(|c: char| c == ',' || c.is_whitespace()).map(unquoted);
    items
        .filter(|item| !item.is_empty())
        .map(|item| check(item).map(|()| item.to_owned()))
        .collect()
}
