//! Decides who may use the live page and its API, and adds security headers to the responses.

use std::fmt;
use std::net::SocketAddr;

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::{self, HeaderValue};
use actix_web::http::{ConnectionType, StatusCode};
use actix_web::middleware::Next;
use actix_web::web::Data;
use actix_web::{HttpRequest, HttpResponse};
use subtle::ConstantTimeEq;

use crate::base::runtime::sockets::owners::{self, PeerUser};
use crate::ops::http::hosts::{Hosts, has_other_referrer};
use crate::ops::http::{Context, error};

/// The Content Security Policy. It requires Trusted Types, so scripts can't insert strings as HTML.
/// The hash is that of the script in `page/index.html`.
const POLICY: &str = "default-src 'none'; \
    script-src 'self' 'sha256-tlG4fOftrV/9Y3Al9fzQm7jfYcTbweiyHRShGl6mwxA='; \
    style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'";

#[derive(Default)]
pub(crate) struct Access {
    pub(crate) token: Option<String>,
    pub(crate) hosts: Hosts,
    /// Whether the kernel tells which user has connected to the nest's own server.
    pub(crate) knows_users: bool,
}

/// What a request asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    /// A file of the page. It is the same for all flocks, so other sites learn nothing from it.
    File,
    Api,
}

/// The middleware around the page and the API.
pub(super) async fn guard(
    content: Content,
    context: Data<Context>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> actix_web::Result<ServiceResponse> {
    let mut response = match refusal(content, &context, request.request()) {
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

fn refusal(content: Content, context: &Context, request: &HttpRequest) -> Option<HttpResponse> {
    let (access, is_api) = (&context.site.access, content == Content::Api);
    if let Err(why) = access.hosts.check_host(request) {
        return Some(error(StatusCode::MISDIRECTED_REQUEST, why));
    }
    // Only the API checks `Origin`. Browsers send it for the page's own scripts, too. Behind a proxy that replaces
    // `Host`, those would be refused, and the page couldn't show the error.
    if is_api && let Err(why) = access.hosts.check_origin(request) {
        return Some(error(StatusCode::FORBIDDEN, why));
    }
    let Some(token) = &access.token else {
        let why = refusal_without_token(content, context, request)?;
        return Some(error(StatusCode::FORBIDDEN, why));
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

fn refusal_without_token(
    content: Content,
    context: &Context,
    request: &HttpRequest,
) -> Option<String> {
    const WHY: &str = "set a token with `Builder::http_token`; without one, only `Builder::http` serves \
                       the page, on a loopback address and without a proxy";
    let is_api = content == Content::Api;
    let sign_of_proxy = ["Forwarded", "X-Forwarded-For", "X-Real-IP"]
        .into_iter()
        .find(|name| request.headers().contains_key(*name))
        .or((is_api && has_other_referrer(request)).then_some("Referer"));
    if let Some(name) = sign_of_proxy {
        return Some(format!("{WHY}, but the header `{name}` suggests one"));
    }
    let own = context.site.address.filter(|own| own.ip().is_loopback() && !context.is_mounted);
    let Some(own) = own else { return Some(WHY.into()) };
    (is_api && context.site.access.knows_users && !is_from_own_user_or_root(own, request)).then(|| {
        "set a token with `Builder::http_token`; without one, only the nest's own user and root may use the API"
            .into()
    })
}

/// Root can read the nest's memory anyway.
fn is_from_own_user_or_root(own: SocketAddr, request: &HttpRequest) -> bool {
    let user = request.peer_addr().map(|peer| owners::peer_user(own, peer, false));
    matches!(user, Some(Ok(PeerUser::Same | PeerUser::Root)))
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

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}
