//! [`Settings`], the one definition of what can be set from outside a program. Uses `security`,
//! `store`, `memory` and `runtime`.
//!
//! - `field`: the macro that turns the definition into a struct and a table of its fields.
//! - `kinds`: how each kind of value is written, and its limits.
//! - `secrets`: the kinds that are never shown, and may come from a file.
//! - `text`: removes what shells and editors leave around a value.
//! - `names`: finds the field of a name, or the name that was meant.
//! - `variables`: reads environment variables.
//! - `unused`: finds the variables that a program doesn't apply.
//! - `document`: reads and writes any format of serde.

mod document;
mod field;
mod kinds;
mod names;
pub(crate) mod secrets;
mod text;
pub(crate) mod unused;
mod variables;

use std::time::Duration;

use flock_proto::{MAX_WEIGHT, Policy, Rebalancing};

use crate::api::settings::field::settings;
pub use crate::api::settings::variables::SettingsError;
use crate::cluster::memory::MAX_BUDGET;
#[cfg(feature = "tls")]
use crate::cluster::security::certificates::Tls;
#[cfg(feature = "noise")]
use crate::cluster::security::cluster_key::ClusterKey;
use crate::store::StoreSource;

/// The upper limit of `snapshot_bytes`. Each commit of a bird writes its whole state.
pub(crate) const MAX_SNAPSHOT_BYTES: usize = 4 << 20;

/// The upper limit of `keep_keys_for` and `keep_copies_for`.
pub(crate) const MAX_KEY_DAYS: u64 = 100 * 365;

/// The upper limit of `deliver_within`. It is well below the time for which receivers remember an outbox message
/// that they have handled.
pub(crate) const MAX_DELIVERY_DAYS: u64 = 7;

settings! {
    /// The settings of a nest that whoever deploys it may choose. Pass them to
    /// [`Builder::settings`](crate::Builder::settings). A field that is `None` changes nothing.
    ///
    /// [`from_env`](Self::from_env) reads each field from the variable of its name: `FLOCK_SEEDS`
    /// for `seeds`. The struct can also be a part of your own configuration, in any self-describing
    /// format of serde:
    ///
    /// ```
    /// # use flock_actix::Flock; use flock_actix::nests::Settings;
    /// # #[actix::main]
    /// # async fn main() -> anyhow::Result<()> {
    /// #[derive(serde::Deserialize)]
    /// struct Config {
    ///     flock: Settings,
    /// }
    ///
    /// let text = r#"{ "flock": { "leave_timeout": "20s", "inbox_bytes": "8 MiB" } }"#;
    /// let config: Config = serde_json::from_str(text)?;
    /// let nest = Flock::builder("shop").settings(config.flock).settings(Settings::from_env()?);
    /// # drop(nest);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// `Debug` and `Serialize` write `(hidden)` in place of the store, the keys and the token.
    pub struct Settings {
        /// The nest's name: see [`Builder::name`](crate::Builder::name).
        nest: String as kinds::Name,
        /// See [`Builder::app_version`](crate::Builder::app_version).
        app_version: String as kinds::Name,
        /// The address to listen on: see [`Builder::bind`](crate::Builder::bind).
        bind: String as kinds::Listen,
        /// The address that others dial: see [`Builder::advertise`](crate::Builder::advertise).
        advertise: String as kinds::Dial,
        /// See [`Builder::seeds`](crate::Builder::seeds).
        seeds: Vec<String> as kinds::List<kinds::Dial>,
        /// See [`Builder::join_only`](crate::Builder::join_only).
        join_only: bool as kinds::Switch,
        /// See [`Builder::form_after`](crate::Builder::form_after).
        form_after: Duration as kinds::Span,
        /// See [`Builder::wait_for_name`](crate::Builder::wait_for_name).
        wait_for_name: Duration as kinds::Span,
        /// See [`Builder::store`](crate::Builder::store).
        store: StoreSource as secrets::StoreUrl,
        /// See [`Builder::keep_keys_for`](crate::Builder::keep_keys_for).
        keep_keys_for: Duration as kinds::Span<MAX_KEY_DAYS>,
        /// See [`Builder::keep_copies_for`](crate::Builder::keep_copies_for).
        keep_copies_for: Duration as kinds::Span<MAX_KEY_DAYS>,
        /// See [`Builder::deliver_within`](crate::Builder::deliver_within).
        deliver_within: Duration as kinds::Span<MAX_DELIVERY_DAYS>,
        /// See [`Builder::allow_renames`](crate::Builder::allow_renames).
        allow_renames: Vec<String> as kinds::List<kinds::Name>,
        /// The flock's key, or several while it is replaced: see
        /// [`Builder::keys`](crate::Builder::keys).
        #[cfg(feature = "noise")]
        key: Vec<ClusterKey> as secrets::Keys,
        /// The nest's certificates: see [`Builder::tls`](crate::Builder::tls). As text, the paths
        /// of the authority, the certificate, the key and, if there is one, the revocation list.
        #[cfg(feature = "tls")]
        tls: Tls as secrets::Certificates,
        /// See [`Builder::insecure`](crate::Builder::insecure).
        insecure: bool as kinds::Switch,
        /// The address of the dashboard and the probes: see [`Builder::http`](crate::Builder::http).
        #[cfg(feature = "http")]
        page: String as kinds::HttpAddress,
        /// See [`Builder::http_token`](crate::Builder::http_token).
        #[cfg(feature = "http")]
        token: String as secrets::Token,
        /// See [`Builder::http_hosts`](crate::Builder::http_hosts).
        #[cfg(feature = "http")]
        page_hosts: Vec<String> as kinds::List<kinds::Name>,
        /// See [`Builder::ready_when_alone`](crate::Builder::ready_when_alone).
        ready_when_alone: bool as kinds::Switch,
        /// See [`Builder::label`](crate::Builder::label).
        labels: Vec<String> as kinds::List<kinds::Name>,
        /// See [`Builder::zone`](crate::Builder::zone).
        zone: String as kinds::Name,
        /// See [`Builder::weight`](crate::Builder::weight).
        weight: u32 as kinds::Count<0, MAX_WEIGHT>,
        /// See [`Builder::rebalancing`](crate::Builder::rebalancing).
        rebalancing: Rebalancing as kinds::Choice,
        /// See [`Builder::cool_down`](crate::Builder::cool_down).
        cool_down: Duration as kinds::Span,
        /// See [`Builder::moves_at_once`](crate::Builder::moves_at_once).
        moves_at_once: usize as kinds::Count<1, 1_000_000>,
        /// See [`Builder::moves_per_second`](crate::Builder::moves_per_second).
        moves_per_second: u32 as kinds::Count<1, 1_000_000>,
        /// See [`Builder::policy`](crate::Builder::policy).
        policy: Policy as kinds::Choice,
        /// See [`Builder::expect`](crate::Builder::expect).
        expect: u32 as kinds::Count<0, 1000>,
        /// See [`Builder::stable_after`](crate::Builder::stable_after).
        stable_after: Duration as kinds::Span,
        /// See [`Builder::clock_skew`](crate::Builder::clock_skew).
        clock_skew: Duration as kinds::Span,
        /// See [`Builder::workers`](crate::Builder::workers). As text, `cores` means
        /// [one for each core](crate::Builder::worker_per_core).
        workers: usize as kinds::Workers,
        /// See [`Builder::stuck_after`](crate::Builder::stuck_after).
        stuck_after: Duration as kinds::Span,
        /// How often a bird may be restarted: see [`Builder::restarts`](crate::Builder::restarts).
        restarts: u32 as kinds::Count<0, 1_000_000>,
        /// The time in which the restarts count.
        restart_window: Duration as kinds::Span,
        /// See [`Builder::revive_after`](crate::Builder::revive_after).
        revive_after: Duration as kinds::Span,
        /// See [`Builder::shed_after`](crate::Builder::shed_after).
        shed_after: Duration as kinds::Span,
        /// See [`Builder::memory_bytes`](crate::Builder::memory_bytes).
        memory_bytes: usize as kinds::Size<MAX_BUDGET>,
        /// See [`Builder::snapshot_bytes`](crate::Builder::snapshot_bytes).
        snapshot_bytes: usize as kinds::Size<{ MAX_SNAPSHOT_BYTES as u64 }>,
        /// See [`Builder::inbox_bytes`](crate::Builder::inbox_bytes).
        inbox_bytes: usize as kinds::Size<{ 1 << 40 }>,
        /// See [`Builder::standby_bytes`](crate::Builder::standby_bytes).
        standby_bytes: usize as kinds::Size<{ 1 << 40 }>,
        /// See [`Builder::drain_timeout`](crate::Builder::drain_timeout).
        drain_timeout: Duration as kinds::Span,
        /// See [`Builder::leave_timeout`](crate::Builder::leave_timeout).
        leave_timeout: Duration as kinds::Span,
    }
}
