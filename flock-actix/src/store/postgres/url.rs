//! Splits a URL, or a list of `key=value`, as libpq does:
//! <https://www.postgresql.org/docs/current/libpq-connect.html>.
//!
//! tokio-postgres has a parser, but it lacks the options for certificates. And a mistyped URL can
//! put a part of the password into any field, so this parser refuses what is ambiguous, and its
//! errors repeat no value.

use percent_encoding::percent_decode_str;

use crate::store::postgres::options::{Options, UrlError};

pub(super) fn read(text: &str) -> Result<Options, UrlError> {
    let mut options = Options::default();
    // After a password, an unknown option may be the rest of that password.
    options.hides_names = has_password(text);
    match text.split_once("://").filter(|(scheme, _)| !scheme.contains('=')) {
        Some((scheme, rest)) => {
            options.is_jdbc = scheme.to_ascii_lowercase().starts_with("jdbc:");
            read_url(rest, &mut options)?;
        }
        None => read_pairs(text, &mut options)?,
    }
    Ok(options)
}

fn read_url(url: &str, options: &mut Options) -> Result<(), UrlError> {
    let (login, rest) = split_login(url);
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (host_and_path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, database) = host_and_path.split_once('/').unwrap_or((host_and_path, ""));
    let is_login = |option: &str| option.starts_with("user=") || option.starts_with("password=");
    if host_and_path.contains('@')
        || query.split('&').any(|option| option.contains('@') && !is_login(option))
    {
        return Err("has an `@` after the host. In a password or an option, write `@` as `%40`, \
                    `/` as `%2F` and `?` as `%3F`"
            .into());
    }
    if [user, host_and_path].iter().any(|part| part.contains(['=', ' '])) {
        return Err("has a space or `=` before its options, which must follow a `?`".into());
    }
    let (hosts, ports): (Vec<_>, Vec<_>) =
        servers.split(',').map(split_port).collect::<Result<_, _>>()?;
    let parts = [user, password, &hosts.join(","), &ports.join(","), database];
    for (key, value) in ["user", "password", "host", "port", "dbname"].into_iter().zip(parts) {
        if !value.is_empty() {
            options.set(key, decode(value)?)?;
        }
    }
    for option in query.split('&').filter(|option| !option.is_empty()) {
        let (key, value) = option.split_once('=').ok_or("has an option without `=`")?;
        if key != "password" && has_password(value) {
            return Err("has options that aren't separated by `&`".into());
        }
        let value = match key {
            // sqlx writes a space as `+`. To libpq that is a plus, which makes no sense here.
            "options" => decode(&value.replace("-c+", "-c ").replace("+-", " -"))?,
            _ => decode(value)?,
        };
        options.set(&decode(key)?, value)?;
    }
    Ok(())
}

/// The login ends at the last `@` before the path or the first option. So a password may contain a
/// `?`, unless a `=` follows.
fn split_login(url: &str) -> (&str, &str) {
    let first_value = url.find('?').and_then(|query| Some(query + url[query..].find('=')?));
    let end = url.find('/').into_iter().chain(first_value).min().unwrap_or(url.len());
    url[..end].rfind('@').map_or(("", url), |at| (&url[..at], &url[at + 1..]))
}

fn split_port(server: &str) -> Result<(&str, &str), UrlError> {
    let Some(bracketed) = server.strip_prefix('[') else {
        return Ok(server.split_once(':').unwrap_or((server, "")));
    };
    let split = bracketed.split_once("]:").or_else(|| Some((bracketed.strip_suffix(']')?, "")));
    split.ok_or_else(|| "has an IPv6 address that isn't written like `[::1]:5432`".into())
}

fn decode(text: &str) -> Result<String, UrlError> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if text.split('%').skip(1).all(is_escape) && !decoded.contains('\0') => {
            Ok(decoded.into())
        }
        _ => Err("has a `%` that doesn't encode a character. Write `%` itself as `%25`".into()),
    }
}

fn read_pairs(mut text: &str, options: &mut Options) -> Result<(), UrlError> {
    while !text.is_empty() {
        let pair = text.split_once('=').map(|(key, rest)| (key.trim_end(), rest));
        let (key, after_key) = pair.filter(|(key, _)| !key.contains(' ')).ok_or(
            "has a word without `=`. Remove it, or put a value with spaces in single quotes",
        )?;
        let start = after_key.trim_start();
        let (value, rest) = split_value(start)?;
        // libpq takes `password= sslmode=require` for one option, and so loses the second.
        if after_key.starts_with(' ') && !start.starts_with('\'') && value.contains('=') {
            return Err("has an option without a value. Remove it, or write `''`".into());
        }
        if key != "password" && (has_password(&value) || value.contains("://")) {
            return Err("has a URL as a value, or options that aren't separated by spaces".into());
        }
        options.set(key, value)?;
        text = rest.trim_start();
    }
    Ok(())
}

/// Returns the value at the start of `text`, without quotes and backslashes, and what follows it.
fn split_value(text: &str) -> Result<(String, &str), UrlError> {
    let (text, end) = text.strip_prefix('\'').map_or((text, ' '), |quoted| (quoted, '\''));
    let (mut value, mut chars) = (String::new(), text.chars());
    loop {
        match chars.next() {
            Some('\\') => value.extend(chars.next()),
            Some(c) if c != end => value.push(c),
            None if end == '\'' => return Err("has a quote that isn't closed".into()),
            _ => return Ok((value, chars.as_str())),
        }
    }
}

fn has_password(text: &str) -> bool {
    text.to_ascii_lowercase().replace(' ', "").contains("password=")
}
