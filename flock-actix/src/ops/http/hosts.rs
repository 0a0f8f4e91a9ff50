//! The names under which the live page may be opened: protects against DNS rebinding, and against
//! scripts on other sites.

use std::net::IpAddr;

use actix_web::HttpRequest;
use actix_web::http::header::{self, AsHeaderName};
use actix_web::http::uri::{Authority, Uri};
use flock_proto::Shown;

/// What `Builder::http_hosts` allows, in addition to `localhost` and IP addresses.
#[derive(Debug, Default)]
pub(crate) struct Hosts {
    names: Vec<String>,
    /// The origins of the entries that are URLs. A bare name gives none, because other ports of
    /// that host may belong to other sites.
    origins: Vec<String>,
}

impl Hosts {
    /// Each entry is a host name or a URL. Other entries are skipped with a warning.
    pub(crate) fn new(entries: impl IntoIterator<Item = String>) -> Self {
        let mut hosts = Self::default();
        for entry in entries {
            match parse(&entry) {
                Some((name, origin)) => {
                    hosts.names.push(name);
                    hosts.origins.extend(origin);
                }
                None => tracing::warn!(
                    "`http_hosts` skips \"{}\": write a host name without wildcards, or a URL \
                     such as https://flock.example.com",
                    Shown(&entry)
                ),
            }
        }
        hosts
    }

    /// Refuses unknown host names, because an attacker may point their own domain at this server.
    pub(super) fn check_host(&self, request: &HttpRequest) -> Result<(), String> {
        let authority = authority(request);
        let host = authority.as_ref().map_or("missing or invalid", Authority::host);
        let mut names = self.names.iter().map(String::as_str).chain(["localhost"]);
        if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || names.any(|name| name.eq_ignore_ascii_case(host))
        {
            return Ok(());
        }
        Err(format!(
            "the header `Host` is {}, which isn't allowed; if that is a name of this server, add \
             it with `Builder::http_hosts`",
            Shown(host)
        ))
    }

    /// Refuses requests from scripts on other sites. Checked here, because the user's app may allow
    /// all origins through CORS.
    pub(super) fn check_origin(&self, request: &HttpRequest) -> Result<(), String> {
        let Some(origin) = value(request, header::ORIGIN) else { return Ok(()) };
        let host = value(request, header::HOST).unwrap_or("missing");
        // Browsers send `Sec-Fetch-Site` only over HTTPS or to localhost.
        match value(request, "sec-fetch-site") {
            Some("same-origin") => Ok(()),
            Some(site) => Err(format!(
                "the header `Sec-Fetch-Site` is {}; pages of other sites can't use this API",
                Shown(site)
            )),
            None if is_at(origin, host) || self.origins.iter().any(|allowed| allowed == origin) => {
                Ok(())
            }
            None => Err(format!(
                "the header `Origin` is {}, but `Host` is {}; pages of other sites can't use this \
                 API. If that origin is your proxy, add it to `Builder::http_hosts` with its \
                 scheme, or let the proxy pass `Host` on (nginx: `proxy_set_header Host \
                 $http_host;`)",
                Shown(origin),
                Shown(host)
            )),
        }
    }
}

/// Whether a page at another address has caused the request. The live page sends no `Origin` when
/// it reads, so only this shows a proxy that adds no header.
pub(super) fn has_other_referrer(request: &HttpRequest) -> bool {
    let host = value(request, header::HOST).unwrap_or_default();
    value(request, header::REFERER).is_some_and(|url| !is_at(url, host))
}

fn is_at(url: &str, host: &str) -> bool {
    url.split_once("://").and_then(|(_, rest)| rest.split('/').next()) == Some(host)
}

fn value(request: &HttpRequest, name: impl AsHeaderName) -> Option<&str> {
    request.headers().get(name).map(|value| value.to_str().unwrap_or_default())
}

fn authority(request: &HttpRequest) -> Option<Authority> {
    match request.headers().get(header::HOST) {
        Some(host) => Authority::try_from(host.as_bytes()).ok(),
        None => request.uri().authority().cloned(),
    }
}

/// Returns the host name of an entry. For a URL, also returns its origin as browsers write it.
fn parse(entry: &str) -> Option<(String, Option<String>)> {
    let entry = entry.trim().to_ascii_lowercase();
    let uri: Uri = entry.strip_suffix('/').unwrap_or(&entry).parse().ok()?;
    let name = uri.host().filter(|name| !name.is_empty() && !name.contains('*'))?;
    let origin = match (uri.scheme_str(), uri.port_u16()) {
        (None, _) => None,
        (Some(scheme @ "http"), None | Some(80)) | (Some(scheme @ "https"), None | Some(443)) => {
            Some(format!("{scheme}://{name}"))
        }
        (Some(scheme @ ("http" | "https")), Some(port)) => {
            Some(format!("{scheme}://{name}:{port}"))
        }
        _ => return None,
    };
    Some((name.to_owned(), origin))
}

#[cfg(test)]
mod tests {
    use crate::ops::http::hosts::*;

    #[test]
    fn an_entry_is_a_host_name_or_a_url() {
        for name in ["ops.example", " OPS.example:8080", "ops.example/"] {
            assert_eq!(parse(name), Some(("ops.example".into(), None)), "{name}");
        }
        for bad in ["", "*", "*.example", "https://", "ftp://ops.example", "a b", "/flock"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
