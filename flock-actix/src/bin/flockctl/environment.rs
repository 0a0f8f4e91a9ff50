//! Reads the variables that `flockctl` shares with nests, by the same rules. So it needs no
//! arguments inside a nest's container.

use std::env;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use flock_actix::nests::Settings;
use flock_actix::store::StoreSource;

use crate::failure::{Code, Result};

const DEFAULT_URL: &str = "http://127.0.0.1:9101";

/// Reads only these variables, so that a mistake in another doesn't make the command fail.
fn settings(names: &[&str]) -> Result<Settings> {
    let set = names.iter().filter_map(|name| Some((name, env::var_os(name)?)));
    Settings::from_vars(set).map_err(|error| Code::Usage.because(error))
}

/// Returns the URL of the live page, with a scheme and without a slash at its end.
pub(crate) fn url(given: Option<String>) -> Result<String> {
    let bare = |url: String| {
        let is_around = |c: char| c.is_whitespace() || "\"'\u{feff}".contains(c);
        Some(url.trim_matches(is_around).to_owned()).filter(|url| !url.is_empty())
    };
    let url = match given.or_else(|| env::var("FLOCK_URL").ok()).and_then(bare) {
        Some(url) => url,
        None => settings(&["FLOCK_PAGE"])?.page.map_or(DEFAULT_URL.into(), own_page),
    };
    // A URL that was copied from the browser ends with the page's view.
    let url = url.split('#').next().unwrap_or_default().trim_end_matches('/');
    let url = if url.contains("://") { url.to_owned() } else { format!("http://{url}") };
    // The error doesn't repeat the URL, because it may contain a password.
    let is_web = |uri: ureq::http::Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    if url.contains(['@', '?']) || !url.parse().is_ok_and(is_web) {
        let hint = format!("write it like {DEFAULT_URL}, and put the token in FLOCK_TOKEN");
        return Err(Code::Usage.because("the URL isn't that of a live page").hint(hint));
    }
    Ok(url)
}

/// Turns the address that a local nest listens on into one to connect to: `0.0.0.0` and `::` become
/// the loopback address.
fn own_page(address: String) -> String {
    let Ok(mut address) = address.parse::<SocketAddr>() else { return address };
    if address.ip().is_unspecified() {
        let is_v4 = address.is_ipv4();
        address.set_ip(if is_v4 { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    address.to_string()
}

pub(crate) fn token(file: Option<&Path>) -> Result<Option<String>> {
    let Some(file) = file else { return Ok(settings(&["FLOCK_TOKEN", "FLOCK_TOKEN_FILE"])?.token) };
    let read = Settings::from_vars([("FLOCK_TOKEN_FILE", file)]).map_err(|error| {
        Code::Usage.because(error.to_string().replacen("FLOCK_TOKEN_FILE", "--token-file", 1))
    });
    Ok(read?.token)
}

pub(crate) fn store(given: Option<String>) -> Result<StoreSource> {
    let missing =
        || Code::Usage.because("no store is named").hint("set FLOCK_STORE, or --store URL");
    match given {
        Some(url) => Ok(url.into()),
        None => settings(&["FLOCK_STORE", "FLOCK_STORE_FILE"])?.store.ok_or_else(missing),
    }
}
