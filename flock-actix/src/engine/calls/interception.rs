//! Lets code that may run twice, such as a socket's command, decide what becomes of its calls and casts.

#![cfg_attr(not(feature = "ws"), allow(dead_code, reason = "only sockets intercept"))]

use std::sync::Arc;
use std::time::Duration;

use flock_proto::MessageId;

use crate::base::error::CallError;
use crate::cluster::delivery::pending_calls::PendingCaller;
use crate::cluster::delivery::send::Target;
use crate::engine::bird::handlers::Handlers;
use crate::engine::calls::callee::Callee;
use crate::engine::calls::restriction;

tokio::task_local! {
    static CURRENT: Option<Arc<dyn Interceptor>>;
}

pub(crate) trait Interceptor: Send + Sync {
    /// If not, messages go out as they do from any other code.
    fn is_active(&self) -> bool;

    /// Sends the call at once, with an idempotency key, and gives `caller` its outcome.
    fn call_with_key(
        self: Arc<Self>,
        call: PlainCall,
        caller: Arc<dyn PendingCaller>,
    ) -> Result<(), CallError>;

    /// Whether a message that can have no key may go out: anything but a call to a durable bird through its `BirdRef`.
    fn admit_without_key(&self) -> Result<(), CallError>;
}

/// A call to a durable bird, for which the caller has named no key.
pub(crate) struct PlainCall {
    pub(crate) to: Target,
    pub(crate) callee: &'static Callee,
    pub(crate) message: MessageId,
    pub(crate) payload: Vec<u8>,
    pub(crate) handlers: &'static Handlers,
    pub(crate) must_exist: bool,
    pub(crate) deadline: Option<Duration>,
    pub(crate) wait: bool,
}

/// Runs `code` with this interceptor, or with none.
pub(crate) fn within<R>(interceptor: Option<Arc<dyn Interceptor>>, code: impl FnOnce() -> R) -> R {
    CURRENT.sync_scope(interceptor, code)
}

/// The body of a transaction has none, because it follows rules of its own.
#[inline]
pub(crate) fn current() -> Option<Arc<dyn Interceptor>> {
    if !cfg!(feature = "ws") {
        return None;
    }
    let interceptor = CURRENT.try_with(Clone::clone).ok()??;
    (interceptor.is_active() && !restriction::applies()).then_some(interceptor)
}

#[inline]
pub(crate) fn admit_without_key() -> Result<(), CallError> {
    current().map_or(Ok(()), |interceptor| interceptor.admit_without_key())
}

#[inline]
pub(crate) fn refuses_cast() -> bool {
    admit_without_key().is_err()
}
