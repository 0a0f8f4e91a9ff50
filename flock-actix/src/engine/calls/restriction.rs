//! The restriction on code in the body of a transaction: it may reach durable birds only through that transaction.
//!
//! A call asks here before it is sent to a durable bird. The transaction sets the restriction with [`restrict`].

use std::cell::OnceCell;
use std::thread::{self, ThreadId};

use flock_proto::BirdName;

use crate::base::error::{CallError, TransactionRefusal};
use crate::engine::calls::deferred_casts::{Deferral, MessageKind};

tokio::task_local! {
    static CURRENT: Restriction;
}

#[derive(Default)]
struct Restriction {
    first_mistake: OnceCell<TransactionRefusal>,
    /// Set for a message from outside of any body, which a thread forwards from within one.
    allows_all: bool,
}

/// What the sender of a message was within. Another thread may forward the message, from within something else.
pub(crate) struct SenderScope {
    thread: ThreadId,
    is_in_body: bool,
    deferred: Option<Deferral>,
}

impl SenderScope {
    pub(crate) fn current() -> Self {
        Self {
            thread: thread::current().id(),
            is_in_body: applies(),
            deferred: Deferral::current(MessageKind::Cast),
        }
    }

    /// Runs `send` as its sender would have. The error is a refusal of which the sender's transaction doesn't learn.
    pub(crate) fn resume(self, send: impl FnOnce()) -> Result<(), TransactionRefusal> {
        let send = || Deferral::within(self.deferred, send);
        if self.thread == thread::current().id() {
            send();
            return Ok(());
        }
        let restriction = Restriction { allows_all: !self.is_in_body, ..Restriction::default() };
        CURRENT.sync_scope(restriction, || {
            send();
            CURRENT.with(|current| current.first_mistake.get().cloned()).map_or(Ok(()), Err)
        })
    }
}

/// Runs the user's code. It fails if anything in it was refused, even if it has ignored that error.
pub(crate) async fn restrict<T, E: From<TransactionRefusal>>(
    body: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let checked = async {
        let returned = body.await;
        let mistake = CURRENT.with(|current| current.first_mistake.get().cloned());
        mistake.map_or(returned, |mistake| Err(mistake.into()))
    };
    CURRENT.scope(Restriction::default(), checked).await
}

/// Whether the current code is within the body of a transaction.
#[inline]
pub(crate) fn applies() -> bool {
    CURRENT.try_with(|current| !current.allows_all).unwrap_or(false)
}

/// Fails if the current code is restricted. [`restrict`] then fails, too.
#[inline]
pub(crate) fn refuse(
    mistake: impl FnOnce() -> TransactionRefusal,
) -> Result<(), TransactionRefusal> {
    let refuse = |current: &Restriction| {
        (!current.allows_all).then(|| current.first_mistake.get_or_init(mistake).clone())
    };
    CURRENT.try_with(refuse).ok().flatten().map_or(Ok(()), Err)
}

/// Such a call would wait for its own transaction, or take effect although that is undone.
#[inline]
pub(crate) fn refuse_plain_call(bird: &BirdName) -> Result<(), CallError> {
    Ok(refuse(|| TransactionRefusal::PlainCall(bird.as_str().into()))?)
}
