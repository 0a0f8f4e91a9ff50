//! Asks the protocol core whether a peer may have its name, so that a refused peer learns why.
//!
//! The answer may be out of date when the link opens. The core then judges again, and hangs up.
//!
//! If the core doesn't answer within half of the handshake's time, the peer is accepted.

use flock_proto::{Holder, NameRefusal, NestName, Peer};

use crate::base::runtime::lock;
use crate::cluster::transport::hello::{Hello, Reason, Refusal};
use crate::cluster::transport::links::Links;

impl Links {
    /// Makes all checks of a hello: those of [`admit`](Self::admit), the name, and the store.
    pub(super) async fn check_hello(&self, hello: &Hello) -> Result<(), Refusal> {
        match self.admit(hello) {
            Err(refusal) if refusal.code != Reason::BUSY => return Err(refusal),
            _ => self.check_peer_name(hello).await?,
        }
        self.admit_with_store(hello).await
    }

    async fn check_peer_name(&self, hello: &Hello) -> Result<(), Refusal> {
        // The check of the control link covers the data links, so calls don't wait for the core.
        if lock(&self.open).control.get(&hello.id).is_some_and(|link| link.peer.name == hello.nest)
        {
            return Ok(());
        }
        let peer = Peer { id: hello.id, name: hello.nest.clone(), address: hello.address.clone() };
        // A peer that gets no answer in time would form a flock of its own.
        let time_limit = self.config.handshake / 2;
        match tokio::time::timeout(time_limit, self.control.check_name(peer)).await {
            Ok(Ok(Err(refusal))) => Err(explain(&hello.nest, refusal)),
            _ => Ok(()),
        }
    }
}

fn explain(name: &NestName, refusal: NameRefusal) -> Refusal {
    match refusal {
        NameRefusal::Taken { by, silent_for } => {
            let does = match by {
                Holder::Joining => "is joining",
                Holder::Running => "is running",
                Holder::Leaving => "is leaving",
                Holder::Unreachable => "can't be reached, and may still be running",
            };
            let why = format!("another nest named {name} {does}");
            let silent_ms =
                silent_for.map(|silence| u64::try_from(silence.as_millis()).unwrap_or(u64::MAX));
            let soon_free = by.may_go_soon();
            Refusal { soon_free, silent_ms, ..Refusal::new(Reason::NAME_TAKEN, why) }
        }
        NameRefusal::Outdated { above } => {
            Refusal::outdated("a later incarnation of the same nest is known", above)
        }
        NameRefusal::Yielded => {
            let why = "this nest is joining under the same name, and started later";
            Refusal::new(Reason::BUSY, why)
        }
    }
}
