//! Keeps a data link going when its connection breaks.
//!
//! The nest that has dialled the link dials again: directly, or through a relay if the view has no other way. In the
//! handshake both nests say how many bytes they have received, and then each sends the rest.
//!
//! A link ends only if its peer is no member any more, has ended the link itself, or stays out of reach for a minute.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{NestId, NestName, Time, Via, View};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::base::runtime::backoff::Backoff;
use crate::base::runtime::lock;
use crate::base::runtime::threads::Lane;
use crate::cluster::transport::dial_failure::DialFailed;
use crate::cluster::transport::handshake::{NewConnection, Resumption};
use crate::cluster::transport::hello::{Hello, LinkKind, Reason, Refusal, Relay, StreamPosition};
use crate::cluster::transport::link::Link;
use crate::cluster::transport::link_table::LinkEnds;
use crate::cluster::transport::links::Links;

/// The pauses between the dials of one link.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));

/// The nest through which this one reaches a member. `None` means directly.
fn relay_to(view: &View, member: NestId) -> Option<NestId> {
    if let Via::Relay(relay) = view.via(member) { Some(relay) } else { None }
}

/// The dialler's side.
impl Links {
    /// Connects a new data link, and keeps it connected. Until then, it buffers the frames.
    ///
    /// Each handshake waits for one of the `permits`, which limit the concurrent dials to the peer. It runs on
    /// the data thread, so that a caller whose thread is blocked can't keep a permit.
    pub(super) fn dial_data(&self, link: &Arc<Link>, ends: LinkEnds, permits: Arc<Semaphore>) {
        let Some(links) = self.this.upgrade() else { return };
        let task = links.keep_connected(link.clone(), ends, permits);
        link.own_dialler(self.executors.at(None).spawn(task).abort_handle());
    }

    async fn keep_connected(
        self: Arc<Self>,
        link: Arc<Link>,
        ends: LinkEnds,
        permits: Arc<Semaphore>,
    ) {
        let (mut was_open, mut since, mut backoff) = (false, self.now(), BACKOFF);
        while !self.is_gone(link.peer.id)
            && !link.buffer.is_finishing()
            && self.now() < since + self.config.resume_within
        {
            let mut interrupted = std::pin::pin!(link.interrupted.changed());
            let generation = link.buffer.generation();
            let dial = async {
                let _permit = permits.acquire().await;
                self.reconnect(&link, ends, was_open, generation).await
            };
            let dialled = tokio::select! {
                biased;
                () = &mut interrupted => continue,
                dialled = dial => dialled,
            };
            match dialled {
                Ok(connection) => {
                    self.clone().run_at(ends.here, &link, connection);
                    interrupted.await;
                    (was_open, since, backoff) = (true, self.now(), BACKOFF);
                    sleep(backoff.advance()).await;
                }
                Err(DialFailed::Refused(Refusal { code: Reason::LINK_ENDED, .. })) => break,
                Err(failed) => {
                    tracing::debug!(peer = %link.peer.name, "a data link isn't connected: {failed}");
                    let _ = tokio::time::timeout(backoff.advance(), interrupted).await;
                }
            }
        }
        self.on_end(&link);
    }

    async fn reconnect(
        &self,
        link: &Link,
        ends: LinkEnds,
        was_open: bool,
        generation: u64,
    ) -> Result<NewConnection, DialFailed> {
        let view = self.view.load_full();
        let relay = relay_to(&view, link.peer.id).and_then(|relay| view.member(relay));
        // The last reader may still be dispatching. Its acknowledgements must not exceed the position in the hello.
        drop(link.inflow.reader.lock().await);
        let reads_from = link.inflow.received();
        let stream = Some(StreamPosition { id: link.id.0, seen: was_open.then_some(reads_from) });
        let hello =
            Hello { worker: ends.there, stream, ..self.hello(LinkKind::Data, self.fresh_number()) };
        let (welcome, mut connection) = match relay {
            Some(relay) => self.handshake_through(relay, link.peer.id, hello).await?,
            None => self.handshake_with_peer(link.peer.id, &link.peer.address, hello).await?,
        };
        let writes_from = welcome.stream.and_then(|stream| stream.seen);
        let Some(writes_from) = writes_from.filter(|seen| link.buffer.can_resume_at(*seen)) else {
            return Err(DialFailed::Refused(link_ended()));
        };
        link.workers.get_or_init(|| welcome.workers);
        link.set_next_hop(relay.map_or(&link.peer.name, |relay| &relay.name).clone());
        connection.resumes = Resumption { generation, writes_from, reads_from };
        Ok(connection)
    }

    fn run_at(self: Arc<Self>, lane: Lane, link: &Arc<Link>, connection: NewConnection) {
        match lane {
            Lane::Shared => self.run(link, connection),
            Lane::Runtime(_) | Lane::Router => self.run_for(lane, link, connection),
            Lane::Worker(index) => {
                let (worker, open) = (self.executors.at(Some(index)).clone(), link.clone());
                let generation = connection.resumes.generation;
                let task = worker.spawn(async move {
                    connection.move_here();
                    self.run(&open, connection);
                });
                link.own(generation, task.abort_handle());
            }
        }
    }

    /// Makes the links to a member take the way that the new view has.
    pub(super) fn follow_ways(&self, before: &View, view: &View) {
        for link in self.outgoing.load().all() {
            let peer = link.peer.id;
            let is_reachable_again = before.via(peer) != view.via(peer)
                && view.via(peer) == Via::Link
                && !link.buffer.is_connected();
            if is_reachable_again || relay_to(before, peer) != relay_to(view, peer) {
                link.interrupt(None);
            }
        }
    }
}

/// The listener's side, and what both do.
impl Links {
    /// Finds the data link that this hello continues, or else makes a new one. Its last connection is closed.
    pub(super) fn link_for(&self, hello: &Hello) -> Result<(Arc<Link>, Resumption), Refusal> {
        let id = hello.stream.map(|stream| stream.id);
        let seen = hello.stream.and_then(|stream| stream.seen);
        let is_it = |link: &&Arc<Link>| id.is_some() && link.stream == id;
        let known = lock(&self.open).dialled_by(hello.id).find(is_it).cloned();
        let link = match known {
            Some(link) => link,
            None if seen.is_some() => return Err(link_ended()),
            None => self.open_incoming(self.connection(hello, false)),
        };
        let writes_from = seen.unwrap_or(0);
        if !link.buffer.can_resume_at(writes_from) {
            // This is a hello that the peer has given up long ago, or the peer is at fault.
            return Err(link_ended());
        }
        let generation = link.interrupt(None).ok_or_else(link_ended)?;
        link.set_next_hop(self.next_hop_of(hello));
        if let Some(sent_at) = hello.sent_at {
            link.send_times.on_hello(Time::from_micros(sent_at), self.now());
        }
        let reads_from = link.inflow.received();
        Ok((link, Resumption { generation, writes_from, reads_from }))
    }

    /// The nest from which the connection of this hello has come.
    pub(super) fn next_hop_of(&self, hello: &Hello) -> NestName {
        let view = self.view.load();
        let relay =
            if let Some(Relay::By(relay)) = hello.relay { view.member(relay) } else { None };
        relay.map_or(&hello.nest, |relay| &relay.name).clone()
    }

    /// Handles the end of the connection with this number.
    pub(super) fn on_break(&self, link: &Arc<Link>, generation: u64) {
        if link.interrupt(Some(generation)).is_none() {
            return;
        }
        let is_resumed = link.kind == LinkKind::Data && (link.dialled || link.stream.is_some());
        if !is_resumed || (!link.dialled && self.is_gone(link.peer.id)) {
            self.on_end(link);
        }
    }

    /// Whether a nest is no member, and has no control link either, as a nest has that is about to become one.
    pub(super) fn is_gone(&self, peer: NestId) -> bool {
        self.view.load().member(peer).is_none() && !lock(&self.open).control.contains_key(&peer)
    }

    /// Ends the links that their peers have dialled, and won't resume any more.
    pub(super) fn end_abandoned(&self) {
        let is_waiting = |link: &&Arc<Link>| link.serves_calls() && !link.buffer.is_connected();
        let waiting: Vec<_> = lock(&self.open).others.iter().filter(is_waiting).cloned().collect();
        for link in waiting {
            // The dialler gives up first.
            let is_gone = self.is_gone(link.peer.id);
            let patience =
                if is_gone { self.config.handshake } else { self.config.resume_within * 2 };
            if self.now() > *link.interrupted.borrow() + patience {
                self.on_end(&link);
            }
        }
    }
}

fn link_ended() -> Refusal {
    Refusal::new(Reason::LINK_ENDED, "this link has ended")
}
