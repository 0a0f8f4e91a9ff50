//! The settings for health probes, metrics and the dashboard over HTTP.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::api::builder::Builder;
use crate::api::settings::Settings;
use crate::api::settings::secrets::Token;
use crate::base::error::StartError;
use crate::base::runtime::sockets::address::without_lookup;
use crate::base::runtime::sockets::owners;
use crate::engine::flock::Flock;
use crate::ops::http::access::Access;
use crate::ops::http::hosts::Hosts;
use crate::ops::http::{Site, server};
use crate::ops::inspector::{self, Inspector};

/// The HTTP site and its optional listener, both prepared before the nest starts.
pub(super) struct PreparedHttp {
    pub(super) site: Arc<Site>,
    listener: Option<TcpListener>,
}

/// # Health probes, metrics and the dashboard
impl Builder {
    /// Serves `/alive`, `/ready`, `/metrics` and the dashboard at this address, given as `ip:port` or `localhost:port`.
    /// The server starts before the nest has joined, and ends with the nest. Needs the feature `http`.
    ///
    /// Without an [access token](Self::http_token), the dashboard is read-only, and is served only on a loopback
    /// address. On Linux, its API then serves only this process's user and root. To use your own server instead, see
    /// [`Flock::http_scope`].
    pub fn http(mut self, address: impl Into<String>) -> Self {
        self.chosen.page = Some(address.into());
        self
    }

    /// Protects the dashboard and its API with an access token of at least 16 characters. Whoever has the token can
    /// also stop, revive and delete birds, and drain and forget nests. Needs the feature `http`.
    pub fn http_token(mut self, token: impl AsRef<str>) -> Self {
        self.chosen.token = Some(token.as_ref().trim_start_matches('\u{feff}').trim().to_owned());
        self
    }

    /// Sets the host names that may appear in the dashboard's URL. `localhost` and IP addresses are always allowed.
    /// Needs the feature `http`.
    ///
    /// An entry may also be the dashboard's URL, such as `https://flock.example.com`. Pages of exactly that origin may
    /// then use the API, even if a proxy replaces the header `Host`.
    pub fn http_hosts(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.chosen.page_hosts = Some(names.into_iter().map(Into::into).collect());
        self
    }

    pub(super) fn prepare_http(&mut self) -> Result<PreparedHttp, StartError> {
        let config = self.describe();
        let hosts = Hosts::new(self.chosen.page_hosts.iter().flatten().cloned());
        let token = self.chosen.token.clone();
        if token.as_deref().is_some_and(|token| !Token::is_valid(token)) {
            return Err(StartError::BadToken);
        }
        self.hosting.answers_queries = !self.host.is_in_simulator();
        let listener = self
            .chosen
            .page
            .clone()
            .map(|address| bind(&address).map_err(|source| StartError::Bind { address, source }))
            .transpose()?;
        let address = listener.as_ref().and_then(|listener| listener.local_addr().ok());
        let access = Access { token, hosts, knows_users: address.is_some_and(owners::are_known) };
        let inspector = inspector::State::new(self.readers());
        let scrape = Default::default();
        let site = Site { access, address, config, scrape, streams: Arc::default(), inspector };
        Ok(PreparedHttp { site: Arc::new(site), listener })
    }

    /// The answer to `/api/config`.
    fn describe(&self) -> Value {
        let mut config = repeated_settings(&self.chosen);
        config["flock"] = json!(self.flock);
        config["version"] = json!(env!("CARGO_PKG_VERSION"));
        config["read_only"] = json!(self.chosen.token.is_none());
        config["encrypted"] = json!(self.has_credentials());
        config["species"] = self.species.values().map(|species| species.name).collect();
        config["settings"] = json!(self.chosen);
        config
    }
}

/// The settings that `/api/config` also shows as fields of their own, with plain numbers for times and sizes. Don't add
/// new settings here: they appear automatically in the field `settings`.
fn repeated_settings(settings: &Settings) -> Value {
    let seconds = |time: Option<Duration>| time.map(|time| time.as_secs_f64());
    json!({
        "bind": settings.bind,
        "advertise": settings.advertise,
        "seeds": settings.seeds,
        "weight": settings.weight,
        "workers": settings.workers,
        "policy": settings.policy.map(|policy| format!("{policy:?}")),
        "rebalancing": settings.rebalancing.map(|when| format!("{when:?}")),
        "cool_down_seconds": seconds(settings.cool_down),
        "moves_per_second": settings.moves_per_second,
        "leave_timeout_seconds": seconds(settings.leave_timeout),
        "drain_timeout_seconds": seconds(settings.drain_timeout),
        "restarts": settings.restarts,
        "restart_window_seconds": seconds(settings.restart_window),
        "inbox_bytes": settings.inbox_bytes,
        "snapshot_bytes": settings.snapshot_bytes,
        "standby_bytes": settings.standby_bytes,
        "ready_when_alone": settings.ready_when_alone,
    })
}

fn bind(address: &str) -> std::io::Result<TcpListener> {
    let refusal = || std::io::Error::other("write the HTTP address as `ip:port`");
    TcpListener::bind(without_lookup(address).ok_or_else(refusal)?)
}

impl PreparedHttp {
    pub(super) fn start(self, flock: &Flock) -> Result<(), StartError> {
        let (Self { site, listener }, flock) = (self, flock.without_shutdown_guard());
        Inspector { flock: flock.clone(), state: site.inspector.clone() }.listen();
        listener.map_or(Ok(()), |listener| {
            server::start(flock, site, listener).map_err(StartError::Thread)
        })
    }
}
