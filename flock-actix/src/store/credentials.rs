//! Where a store gets a login that changes while the nest runs.

use std::pin::Pin;
use std::sync::Arc;

type PasswordFuture = Pin<Box<dyn Future<Output = anyhow::Result<String>> + Send>>;
type ReadUrl = dyn Fn() -> Result<String, String> + Send + Sync;

/// The sources that are asked for each new connection.
#[derive(Clone, Default)]
#[cfg_attr(not(feature = "postgres"), allow(dead_code, reason = "only PostgreSQL has a login"))]
pub(super) struct Credentials {
    /// Reads the file from which the URL came.
    pub(super) url: Option<Arc<ReadUrl>>,
    pub(super) password: Option<Arc<dyn Fn() -> PasswordFuture + Send + Sync>>,
    /// Whether a tool logs in, whose user may not be that of the nests.
    pub(super) is_administrator: bool,
}
