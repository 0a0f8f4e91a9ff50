//! Decides who may use the live page and its API, and adds security headers to the responses.

use std::fmt;
use std::net::IpAddr;

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::{self, HeaderValue};
use actix_web::http::uri::Authority;
use actix_web::http::{ConnectionType, StatusCode};
use actix_web::middleware::Next;
use actix_web::web::Data;
use actix_web::{HttpRequest, HttpResponse};
use subtle::ConstantTimeEq;

use crate::http::{Context, error};

/// The Content Security Policy. It requires Trusted Types, so scripts can't insert strings as HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

#[derive(Default)]
pub(crate) struct Access {
    pub(crate) token: Option<String>,
    /// The host names that are accepted in addition to `localhost` and IP addresses.
    pub(crate) hosts: Vec<String>,
}

/// The middleware around the page and the API.
pub(super) async fn guard(
    context: Data<Context>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> actix_web::Result<ServiceResponse> {
    let mut response = match refusal(&context, request.request()) {
        Some(refusal) => request.into_response(refusal),
        None => next.call(request).await?,
    };
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    if context.is_mounted {
        // Disable keep-alive. The live page polls constantly, so it would keep its connection open
        // and delay the graceful shutdown of the user's server.
        response.response_mut().head_mut().set_connection_type(ConnectionType::Close);
    }
    Ok(response)
}

fn refusal(context: &Context, request: &HttpRequest) -> Option<HttpResponse> {
    let access = &context.site.access;
    if !access.accepts_host(request) {
        let why = "this host name isn't allowed; add it with `Builder::http_hosts`";
        return Some(error(StatusCode::MISDIRECTED_REQUEST, why));
    }
    if is_cross_origin(request) {
        return Some(error(StatusCode::FORBIDDEN, "pages of other sites can't use this API"));
    }
    let Some(token) = &access.token else {
        let is_loopback = context.site.address.is_some_and(|it| it.ip().is_loopback());
        let is_proxied = ["forwarded", "x-forwarded-for", "x-real-ip"]
            .iter()
            .any(|name| request.headers().contains_key(*name));
        let why = "set a token with `Builder::http_token`; without one, only `Builder::http` serves \
                   the page, on a loopback address and without a proxy";
        return (context.is_mounted || !is_loopback || is_proxied)
            .then(|| error(StatusCode::FORBIDDEN, why));
    };
    if credentials(request)
        .is_some_and(|(_, given)| given.as_bytes().ct_eq(token.as_bytes()).into())
    {
        return None;
    }
    let why = "the token is missing or wrong; send it as `Authorization: Bearer …`, or as the \
               password with any user name; /alive, /ready and /metrics need no token";
    let mut response = error(StatusCode::UNAUTHORIZED, why);
    let challenge = HeaderValue::from_static("Basic realm=\"Flock\", charset=\"UTF-8\"");
    response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    Some(response)
}

/// Whether a script on another site sent the request. Checked here, because the user's app may
/// allow all origins through CORS.
fn is_cross_origin(request: &HttpRequest) -> bool {
    let value = |name| request.headers().get(name).map(|it| it.to_str().unwrap_or_default());
    // Browsers send `Sec-Fetch-Site` only over HTTPS or to localhost. If it is missing, compare
    // `Origin` with `Host` instead.
    value("origin").is_some_and(|origin| match value("sec-fetch-site") {
        Some(site) => site != "same-origin",
        None => origin.split_once("://").map(|(_, host)| host) != value("host"),
    })
}

/// The user name and the token of a request. A bearer token has no user name.
pub(super) fn credentials(request: &HttpRequest) -> Option<(Option<String>, String)> {
    let (scheme, value) =
        request.headers().get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some((None, value.trim().to_owned())),
        "basic" => {
            let pair = data_encoding::BASE64.decode(value.trim().as_bytes()).ok()?;
            let (user, token) = str::from_utf8(&pair).ok()?.split_once(':')?;
            Some((Some(user.to_owned()), token.to_owned()))
        }
        _ => None,
    }
}

impl Access {
    /// Protects against DNS rebinding, where an attacker points their own domain name at this
    /// server.
    fn accepts_host(&self, request: &HttpRequest) -> bool {
        let authority = match request.headers().get(header::HOST) {
            Some(host) => Authority::try_from(host.as_bytes()).ok(),
            None => request.uri().authority().cloned(),
        };
        let Some(host) = authority.as_ref().map(Authority::host) else { return false };
        let names = self.hosts.iter().filter_map(|name| name.split(':').next());
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || names.chain(["localhost"]).any(|name| name.eq_ignore_ascii_case(host))
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}
