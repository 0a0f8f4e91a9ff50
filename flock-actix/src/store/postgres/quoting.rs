//! Puts text into SQL that can have no parameters.

/// Writes each byte that could have a meaning as an escape, so that no text and no setting of the server can
/// end the literal, or a dollar quote around it.
pub(super) fn literal(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b" _-.,:=<>()[]{}\"*".contains(&byte);
    if text.bytes().all(is_plain) {
        return format!("'{text}'");
    }
    let write = |byte| match byte {
        b'\'' => "''".into(),
        _ if is_plain(byte) => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    format!("E'{}'", text.bytes().map(write).collect::<String>())
}

pub(super) fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
