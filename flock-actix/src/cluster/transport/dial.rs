//! Links that this nest dials, and the dialler's side of the handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{DialFailure, Event, Input, NestId, NestName};

use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::base::runtime::backoff::Backoff;
use crate::base::runtime::lock;
use crate::base::runtime::sockets;

use crate::cluster::security::handshake_error::HandshakeError;
use crate::cluster::transport::admission::ClockOffsets;
use crate::cluster::transport::dial_failure::DialFailed;
use crate::cluster::transport::handshake::NewConnection;
use crate::cluster::transport::hello::{HandshakeFrame, Hello, LinkKind, Reason, Refusal, Relay};

use crate::cluster::transport::links::Links;

/// The pauses before the seeds are redialled to look for a separate flock. The first is short, because
/// nests that start at the same time may form separate flocks, which should merge quickly.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

impl Links {
    /// Opens control links to the nests behind `address`, which may be a host name with several
    /// addresses. The protocol core receives `LinkOpened`, `Reached` or `DialFailed` as the result.
    /// Does nothing if the address is already being dialled.
    pub(crate) fn dial(&self, address: String) {
        let Some(links) = self.this.upgrade() else { return };
        let mut open = lock(&self.open);
        if open.closed || !open.dialling.insert(address.clone()) {
            return;
        }
        drop(open);
        self.spawn(async move {
            let me = links.id();
            let dialled = links.dial_all(&address).await;
            if links.id() != me {
                // The result is stale: this nest's id changed during the dial. The protocol core
                // has already dialled again under the new id.
                return;
            }
            lock(&links.open).dialling.remove(&address);
            links.on_dialled(address, dialled);
        });
    }

    async fn dial_all(self: &Arc<Self>, address: &str) -> Vec<(String, Result<(), DialFailed>)> {
        let found = match self.find(address).await {
            Ok(found) => found,
            Err(e) => return vec![(address.to_owned(), Err(e.into()))],
        };
        // If the host name has several addresses, this nest may already be linked to some of them.
        // `dial_one` then checks for an existing link first.
        let may_be_linked = found.len() > 1 && !lock(&self.open).control.is_empty();
        let mut dials = JoinSet::new();
        for at in found {
            let (links, address) = (self.clone(), address.to_owned());
            dials.spawn(async move {
                let end = links.dial_one(at, address.clone(), may_be_linked).await;
                // This can't wait for the other addresses: their nests may be forming a flock with this one.
                if let Err(failed) = &end
                    && failed.is_other_version()
                {
                    links.fail_join(&address, failed.to_string());
                }
                // The combined result doesn't show this if the name has further addresses.
                if end.as_ref().is_err_and(|failed| failed.how() == DialFailure::Myself) {
                    links.control.submit(Input::ReachedItself(address));
                }
                (at.to_string(), end)
            });
        }
        let mut ends = Vec::new();
        while let Some(end) = dials.join_next().await {
            ends.extend(end.ok());
        }
        ends
    }

    async fn dial_one(
        self: &Arc<Self>,
        at: SocketAddr,
        address: String,
        may_be_linked: bool,
    ) -> Result<(), DialFailed> {
        if may_be_linked && let Some(nest) = self.linked_at(at).await? {
            self.control.submit(Input::Reached { address, nest });
            return Ok(());
        }
        let me = self.id();
        let (by, connection) =
            self.handshake_with(at, self.hello(LinkKind::Control, self.fresh_number())).await?;
        let link = self.connection(&by, true);
        if self.id() == me {
            self.open_control(&link, Some(address), connection);
        }
        Ok(())
    }

    /// Returns the name of the nest at this address, if this nest already has a control link to it.
    ///
    /// Identifying the peer takes a handshake. That handshake requests a data link, because a
    /// second control link would replace the existing one.
    pub(super) async fn linked_at(&self, at: SocketAddr) -> Result<Option<NestName>, DialFailed> {
        let (by, _) =
            self.handshake_with(at, self.hello(LinkKind::Data, self.fresh_number())).await?;
        Ok(lock(&self.open).control.get(&by.id).map(|link| link.peer.name.clone()))
    }

    /// Tests whether a call could reach the peer at this address. Applies
    /// [`Effect::DialBack`](flock_proto::Effect::DialBack).
    pub(crate) fn dial_back(&self, peer: NestId, address: String) {
        let Some(links) = self.this.upgrade() else { return };
        self.spawn(async move {
            let hello = links.hello(LinkKind::Data, links.fresh_number());
            let dialled = links.handshake_with_peer(peer, &address, hello).await;
            let result = dialled.map(drop).map_err(|failed| failed.to_string());
            links.control.submit(Input::DialledBack { peer, result });
        });
    }

    /// Dials one address of each seed at growing intervals, until the links are closed.
    ///
    /// Nests that couldn't reach each other when they started may have formed separate flocks.
    /// These checks let the flocks find each other.
    pub(crate) fn watch(&self, seeds: Vec<String>) {
        let Some(links) = self.this.upgrade().filter(|_| !seeds.is_empty()) else { return };
        self.spawn(async move {
            let mut backoff = BACKOFF;
            for check in 0..usize::MAX {
                tokio::time::sleep(backoff.advance()).await;
                for seed in &seeds {
                    links.check_seed(seed, check).await;
                }
            }
        });
    }

    /// Opens a control link to one of the seed's addresses, unless that nest is already linked.
    /// Successive calls rotate through the addresses.
    pub(super) async fn check_seed(&self, seed: &str, check: usize) {
        if lock(&self.open).control.is_empty() {
            // No check is needed: while this nest has no links, the protocol core dials all seeds
            // itself.
            return;
        }
        let found = self.find(seed).await.unwrap_or_default();
        let Some(&at) = found.get(check % found.len().max(1)) else { return };
        if let Ok(None) = self.linked_at(at).await {
            self.dial(at.to_string());
        }
    }

    /// Performs a handshake for a data link with the nest at `address`, and closes the connection.
    /// For tests.
    #[cfg(feature = "testing")]
    pub(crate) async fn handshake(&self, address: String) -> Result<(), String> {
        let Some(links) = self.this.upgrade() else { return Err("this nest is shut down".into()) };
        let made = self.executors.at(None).spawn(async move {
            let found = links.find(&address).await.map_err(|e| e.to_string())?;
            let at = *found.first().ok_or("the name has no address")?;
            let done =
                links.handshake_with(at, links.hello(LinkKind::Data, links.fresh_number())).await;
            done.map(drop).map_err(|failed| failed.to_string())
        });
        made.await.unwrap_or_else(|e| Err(e.to_string()))
    }

    fn on_dialled(&self, address: String, dialled: Vec<(String, Result<(), DialFailed>)>) {
        let is_linked = dialled.iter().any(|(_, end)| end.is_ok());
        let failures: Vec<_> =
            dialled.into_iter().filter_map(|(at, end)| Some((at, end.err()?))).collect();
        if is_linked {
            lock(&self.open).refused_for_clock.remove(&address);
        }
        for (at, failed) in &failures {
            let peer = if *at == address { at.clone() } else { format!("{address} ({at})") };
            self.note_failed_dial(&address, failed);
            match failed {
                DialFailed::Handshake(HandshakeError::Distrusted(why)) => {
                    self.refused("credentials", peer, why.clone())
                }
                DialFailed::PeerRejected(Refusal { code: Reason::UNPROVEN, .. }) => {}
                DialFailed::PeerRejected(Refusal { code, why, .. }) => {
                    self.refused(code.label(), peer, why.clone());
                }
                DialFailed::Refused(Refusal { code: Reason::TOO_MANY_LINKS, .. }) => {}
                // Report a refusal for clock skew only once per address, because a clock may stay
                // wrong for days.
                DialFailed::Refused(Refusal { code: Reason::CLOCK, .. })
                    if !lock(&self.open).refused_for_clock.insert(address.clone()) => {}
                _ if matches!(failed.how(), DialFailure::Barred | DialFailure::Excluded) => {
                    let why = format!("this nest was refused: {failed}");
                    if let Some(why) = self.refused_by_peers.report(self.now(), why) {
                        self.control.event(Event::Refused { peer, why });
                    }
                }
                _ => {}
            }
        }
        if !is_linked {
            let (how, why) = DialFailed::combine(&failures);
            self.control.submit(Input::DialFailed { address, how, why });
        }
        for (_, failed) in failures {
            let DialFailed::Refused(refuse) = failed else { continue };
            let Refusal { code, above, soon_free, silent_ms, .. } = refuse;
            if code == Reason::OUTDATED && above > NestId(0) {
                self.control.submit(Input::Outdated { above });
            }
            if code == Reason::NAME_TAKEN {
                let silent_for = silent_ms.map(Duration::from_millis);
                self.control.submit(Input::NameTaken { soon_free, silent_for });
            }
        }
    }

    pub(super) async fn find(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        let time_limit = self.config.handshake;
        if self.partition.is_cut(address) {
            tokio::time::sleep(time_limit).await;
            return Err(io::Error::other("connecting timed out"));
        }
        sockets::find(&self.executors.host, address, self.config.loopback_only, time_limit).await
    }

    /// Opens a connection to this peer. If its host name has several addresses, each is tried
    /// until the peer itself answers.
    pub(super) async fn handshake_with_peer(
        &self,
        peer: NestId,
        address: &str,
        hello: Hello,
    ) -> Result<(Hello, NewConnection), DialFailed> {
        let mut last = DialFailed::other_nest();
        for at in self.find(address).await? {
            match self.handshake_with(at, hello.clone()).await {
                Ok((by, connection)) if by.id == peer => return Ok((by, connection)),
                Ok(_) => {}
                // Another nest at this address doesn't know the link either.
                Err(DialFailed::Refused(Refusal { code: Reason::LINK_ENDED, above, .. }))
                    if above != peer => {}
                Err(failed @ DialFailed::Refused(Refusal { code: Reason::LINK_ENDED, .. })) => {
                    return Err(failed);
                }
                Err(failed) => last = failed,
            }
        }
        Err(last)
    }

    /// Connects and performs the handshake. Returns the peer's welcome and the connection.
    async fn handshake_with(
        &self,
        at: SocketAddr,
        hello: Hello,
    ) -> Result<(Hello, NewConnection), DialFailed> {
        let ClockOffsets { ahead, system } = *lock(&self.clock);
        let done = self.connect(at, hello.clone(), ahead).await;
        match (&done, system) {
            // The peer refused this nest because of clock skew. The system clock has been adjusted
            // since the nest started and may now be correct, so retry with the system time.
            (Err(DialFailed::Refused(Refusal { code: Reason::CLOCK, .. })), Some(system)) => {
                self.connect(at, hello, system).await
            }
            _ => done,
        }
    }

    /// Connects and performs the handshake. Adds `ahead` microseconds to the hello's timestamp.
    async fn connect(
        &self,
        at: SocketAddr,
        hello: Hello,
        ahead: i64,
    ) -> Result<(Hello, NewConnection), DialFailed> {
        self.introduce(self.open_connection(at).await?, hello, ahead).await
    }

    /// Connects, and sends nothing yet.
    pub(super) async fn open_connection(
        &self,
        at: SocketAddr,
    ) -> Result<NewConnection, DialFailed> {
        let stream = sockets::dial(&self.executors.host, at, self.config.handshake).await?;
        let connection = NewConnection::new(stream);
        self.config.user_check.check(&connection, true)?;
        Ok(connection)
    }

    pub(super) async fn introduce(
        &self,
        connection: NewConnection,
        hello: Hello,
        ahead: i64,
    ) -> Result<(Hello, NewConnection), DialFailed> {
        let done =
            timeout(self.config.handshake, self.exchange_hellos(connection, hello, ahead)).await;
        done.unwrap_or_else(|_| {
            Err(other(
                "something accepts connections there, but doesn't answer as a nest: check the \
                 address and port",
            ))
        })
    }

    async fn exchange_hellos(
        &self,
        mut connection: NewConnection,
        mut hello: Hello,
        ahead: i64,
    ) -> Result<(Hello, NewConnection), DialFailed> {
        self.secure(&mut connection, true).await?;
        hello.clock = self.stamp(ahead);
        hello.sent_at = hello.stream.map(|_| self.now().as_micros());
        let frame = HandshakeFrame::Hello(hello.clone()).encode();
        connection.outgoing.write_all(&frame).await.map_err(HandshakeError::from)?;
        match connection.read_frame(HandshakeFrame::decode).await? {
            HandshakeFrame::Refusal(refusal) => Err(self.check_refuser(refusal).await),
            // The welcome echoes the nonce to show that it answers this hello. The nonce isn't a
            // secret, so a counter is enough.
            HandshakeFrame::Welcome(mut by)
                if by.nonce == hello.nonce && by.flock == hello.flock =>
            {
                connection.incoming.check_name(&by.nest).map_err(HandshakeError::Distrusted)?;
                self.check_excluded(&by).map_err(DialFailed::PeerRejected)?;
                self.check_store(&by).await.map_err(DialFailed::PeerRejected)?;
                if !matches!(hello.relay, Some(Relay::By(_))) {
                    self.partition.healed(by.nest.as_str()).await;
                }
                // The welcome's own `link` field doesn't matter: this nest decided the link's kind
                // when it dialled.
                by.link = hello.link;
                Ok((by, connection))
            }
            HandshakeFrame::Welcome(_) | HandshakeFrame::Hello(_) => {
                Err(other("the answer doesn't match this nest's hello"))
            }
        }
    }
}

fn other(why: &str) -> DialFailed {
    HandshakeError::Other(why.into()).into()
}
