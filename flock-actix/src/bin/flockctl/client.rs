//! Sends requests to the JSON API of one nest, and says what its errors mean.

use std::io::{BufReader, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use flock_actix::__private::documents::errors::{Kind, Refusal};
use flock_actix::__private::exact_json;
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::{Response, StatusCode};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Body, BodyReader, Error, RequestBuilder, Timeout};

use crate::failure::{Code, Failure, Result};

const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// Longer than the 10 s after which a nest gives up an action.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

/// A stream of events repeats its position twice a second, so this much silence means it is dead.
const STREAM_SILENCE: Duration = Duration::from_secs(10);

const MAX_ANSWER: u64 = 16 << 20;

const CHECK_URL: &str = "set --url or FLOCK_URL to the live page of a nest that runs";

pub(crate) struct Client {
    agent: Agent,
    url: String,
    token: Option<String>,
}

impl Client {
    pub(crate) fn new(url: String, token: Option<String>) -> Self {
        // No connection is reused. If the nest had closed it meanwhile, the outcome of the next request would be
        // unknown.
        Self::with_idle_connections(url, token, 0)
    }

    /// Keeps up to `most` connections open, because a long run with a connection for each request would use up the
    /// local ports. Use it only for requests that are safe to repeat.
    pub(crate) fn reusing_connections(self, most: usize) -> Self {
        Self::with_idle_connections(self.url, self.token, most)
    }

    fn with_idle_connections(url: String, token: Option<String>, most: usize) -> Self {
        // No proxy and no redirect, so that the token goes only to the address that was named.
        let config = Agent::config_builder().proxy(None).max_redirects(0);
        let mut config = config
            .http_status_as_error(false)
            .timeout_resolve(Some(CONNECT_WITHIN))
            .timeout_connect(Some(CONNECT_WITHIN))
            .timeout_global(Some(ANSWER_WITHIN))
            .max_idle_connections(most)
            .max_idle_connections_per_host(most);
        if url.to_ascii_lowercase().starts_with("https:") {
            config = config.tls_config(system_tls());
        }
        Self { agent: config.build().new_agent(), url, token }
    }

    pub(crate) fn get(&self, path: &str, query: &[(&str, &str)]) -> Result<Value> {
        let request = self.agent.get(self.address(path)).query_pairs(query.iter().copied());
        let response = self.authorized(request).call().map_err(|why| self.unreachable(&why))?;
        self.json(self.accepted(response)?)
    }

    /// Asks for an action on the bird or nest of this name.
    pub(crate) fn post(&self, action: &str, name: &str) -> Result<Value> {
        self.post_json(action, &serde_json::json!({ "name": name }))
    }

    pub(crate) fn post_json(&self, action: &str, body: &Value) -> Result<Value> {
        let request = self.authorized(self.agent.post(self.address(action)));
        let body = body.to_string();
        let response = request.content_type("application/json").send(body).map_err(|why| {
            let unknown = format!("{} didn't confirm the action ({why})", self.url);
            if was_sent(&why) { Code::Unknown.because(unknown) } else { self.unreachable(&why) }
        });
        let done = response.and_then(|response| self.json(self.accepted(response)?));
        done.map_err(|failure| {
            failure.hint_for(Code::Unknown, "it may take effect: look before you repeat it")
        })
    }

    /// Opens the stream of the events that follow this position.
    pub(crate) fn events(&self, after: &str) -> Result<BufReader<BodyReader<'static>>> {
        let request = self.agent.get(self.address("events")).header("last-event-id", after);
        let config = self.authorized(request).config().timeout_global(None);
        let request = config.timeout_per_read(Some(STREAM_SILENCE)).build();
        let body =
            self.accepted(request.call().map_err(|why| self.unreachable(&why))?)?.into_body();
        if body.mime_type() != Some("text/event-stream") {
            return Err(self.not_a_nest("it isn't a stream of events"));
        }
        Ok(BufReader::new(body.into_reader()))
    }

    pub(crate) fn read<T: DeserializeOwned>(&self, answer: &Value) -> Result<T> {
        T::deserialize(answer).map_err(|why| self.not_a_nest(why))
    }

    pub(crate) fn read_each<T: DeserializeOwned>(&self, parts: &[Value]) -> Result<Vec<T>> {
        parts.iter().map(|part| self.read(part)).collect()
    }

    fn address(&self, path: &str) -> String {
        format!("{}/api/{path}", self.url)
    }

    fn authorized<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        match &self.token {
            Some(token) => request.header("authorization", format!("Bearer {token}")),
            None => request,
        }
    }

    fn json(&self, mut response: Response<Body>) -> Result<Value> {
        let bytes = response.body_mut().with_config().limit(MAX_ANSWER).read_to_vec();
        let bytes = bytes.map_err(|why| self.unreachable(&why))?;
        let json = str::from_utf8(&bytes).ok().and_then(|text| exact_json(text).ok());
        json.ok_or_else(|| self.not_a_nest("it isn't JSON"))
    }

    /// Returns a successful response, and turns any other into a failure with an exit code and a hint.
    fn accepted(&self, response: Response<Body>) -> Result<Response<Body>> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let refusal = self.json(response).and_then(|body| self.read::<Refusal>(&body)).ok();
        let kind = refusal.as_ref().map_or(Kind::Other, |refusal| refusal.kind);
        Err(match (status, refusal.map(|refusal| refusal.error)) {
            (StatusCode::UNAUTHORIZED, _) => {
                let why = if self.token.is_some() { "refuses the token" } else { "needs a token" };
                let hint = "set FLOCK_TOKEN or --token-file to the token of that nest";
                Code::NoAccess.because(format!("{} {why}", self.url)).hint(hint)
            }
            (StatusCode::GATEWAY_TIMEOUT, text) => {
                Code::Unknown.because(text.unwrap_or_else(|| format!("a proxy answers {status}")))
            }
            (_, None) => self.not_a_nest(format_args!("its status is {status}")),
            (StatusCode::NOT_FOUND, _) if kind == Kind::UnknownPath => {
                self.not_a_nest("nothing is at this path")
            }
            (StatusCode::NOT_FOUND, _) if kind == Kind::UnknownAction => {
                let hint = "set --url to a nest with a newer version of Flock";
                Code::Refused.because("this nest doesn't know the action").hint(hint)
            }
            (StatusCode::NOT_FOUND, Some(text)) => Code::NotFound.because(text),
            (StatusCode::BAD_REQUEST, Some(text)) => Code::Usage.because(text),
            (StatusCode::FORBIDDEN, Some(text)) => {
                Code::NoAccess.because(text).hint("start the nest with FLOCK_TOKEN")
            }
            (StatusCode::MISDIRECTED_REQUEST, Some(text)) => Code::NoAccess
                .because(text)
                .hint("use the nest's IP address, or add the name to its FLOCK_PAGE_HOSTS"),
            (StatusCode::SERVICE_UNAVAILABLE, Some(text)) => {
                Code::Unreachable.because(text).hint("try again, or set --url to another nest")
            }
            (_, Some(text)) => Code::Refused.because(text),
        })
    }

    fn unreachable(&self, why: &Error) -> Failure {
        let cause = if let Error::Io(why) = why { why.get_ref() } else { None };
        let tls = cause.and_then(|cause| cause.downcast_ref());
        let is_untrusted = matches!(tls, Some(rustls::Error::InvalidCertificate(_)));
        let why = why.to_string();
        let text = format!("can't reach {}: {}", self.url, why.trim_start_matches("io: "));
        let trust = "check the host name, or set SSL_CERT_FILE to the authority's certificate";
        Code::Unreachable.because(text).hint(if is_untrusted { trust } else { CHECK_URL })
    }

    pub(crate) fn not_a_nest(&self, why: impl std::fmt::Display) -> Failure {
        let text = format!("the answer of {} isn't that of a nest: {why}", self.url);
        Code::Unreachable.because(text).hint(CHECK_URL)
    }
}

/// Whether the nest may have got the request.
fn was_sent(error: &Error) -> bool {
    match error {
        Error::Timeout(step) => !matches!(step, Timeout::Resolve | Timeout::Connect),
        Error::Io(error) => matches!(
            error.kind(),
            ErrorKind::UnexpectedEof
                | ErrorKind::ConnectionReset
                | ErrorKind::ConnectionAborted
                | ErrorKind::BrokenPipe
                | ErrorKind::TimedOut
        ),
        _ => false,
    }
}

/// Trusts the authorities of the operating system.
#[allow(deprecated, reason = "ring lacks post-quantum key exchange, but is simple to build")]
fn system_tls() -> TlsConfig {
    let roots = rustls_native_certs::load_native_certs().certs;
    let roots: Vec<_> = roots.iter().map(|root| Certificate::from_der(root).to_owned()).collect();
    TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(&roots))
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .build()
}
