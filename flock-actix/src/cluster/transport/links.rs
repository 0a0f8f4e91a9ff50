//! All links of this nest: opening, replacing and closing them.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use flock_proto::{Input, NestId, Peer, Time, View};
use tokio::task::AbortHandle;

use crate::base::collections::{SortedMap, SortedSet};
use crate::base::runtime::lock;
use crate::base::runtime::threads::Executors;
use crate::cluster::transport::LinkCounts;
use crate::cluster::transport::acks::DueAcks;
use crate::cluster::transport::admission::ClockOffsets;
use crate::cluster::transport::config::LinkConfig;
use crate::cluster::transport::handshake::NewConnection;
use crate::cluster::transport::hello::{Hello, Identity, LinkKind};
use crate::cluster::transport::interface::{ControlSink, DataLink, DataSink, LinkError, LinkId};
use crate::cluster::transport::link::Link;
use crate::cluster::transport::link_table::LinkTable;
use crate::cluster::transport::log_limiter::LogLimiter;
use crate::cluster::transport::partition::Partition;
use crate::cluster::transport::send_buffer::{SendBuffer, WriteCounts};
use crate::cluster::transport::store_check::StoreProofs;

/// A leaving nest shuts down only after the conditions of `wait_to_leave` have held continuously
/// for this many milliseconds. The delay gives peers time to finish opening a link.
const QUIET_MS: u32 = 20;

pub(crate) struct Links {
    pub(super) me: Mutex<Identity>,
    pub(super) config: LinkConfig,
    pub(super) executors: Executors,
    /// Network partitions for tests.
    pub(crate) partition: Arc<Partition>,
    pub(super) control: Arc<dyn ControlSink>,
    pub(super) data: Arc<dyn DataSink>,
    pub(super) view: ArcSwap<View>,
    /// Data links for this nest's own calls. Every call reads this table without a lock. Opening or
    /// closing a link replaces the whole table.
    pub(super) outgoing: ArcSwap<LinkTable>,
    pub(super) open: Mutex<OpenLinks>,
    /// Counts the incoming links that were sent a welcome but aren't in `open` yet. Each holds a clone.
    pub(super) arriving: Arc<()>,
    /// Counts the connections that this nest relays, in the same way.
    pub(super) tunnels: Arc<()>,
    pub(super) due_acks: DueAcks,
    pub(super) clock: Mutex<ClockOffsets>,
    pub(super) proofs: Mutex<StoreProofs>,
    pub(crate) counts: LinkCounts,
    /// Counts the writes to data links, and their bytes.
    pub(crate) written: Arc<WriteCounts>,
    /// Rate limits for reports of failed handshakes: one for peers that this nest refused, and one
    /// for peers that refused this nest.
    pub(super) refused_peers: LogLimiter,
    pub(super) refused_by_peers: LogLimiter,
    next: AtomicU64,
    pub(super) this: Weak<Self>,
}

#[derive(Default)]
pub(super) struct OpenLinks {
    pub(super) control: SortedMap<NestId, Arc<Link>>,
    /// Incoming data links, and links that are flushing their last frames before closing.
    pub(super) others: Vec<Arc<Link>>,
    pub(super) dialling: BTreeSet<String>,
    /// Peers that have left but are still in the published view. These peers must not be dialled. A
    /// new link would break when the peer exits, and its pending calls would fail even if the peer
    /// had already forwarded them to other nests.
    pub(super) departed: SortedSet<NestId>,
    /// Addresses at which this nest was refused because of its clock. Each address is reported
    /// once.
    pub(super) refused_for_clock: BTreeSet<String>,
    /// The incarnations that the protocol core has excluded, each with the reason.
    pub(super) excluded: SortedMap<NestId, String>,
    tasks: Vec<AbortHandle>,
    pub(super) closed: bool,
}

impl OpenLinks {
    /// The number of open links, not counting the data links that this nest dialled.
    pub(super) fn count(&self) -> usize {
        self.control.len() + self.others.len()
    }

    /// The data links that this peer dialled for its calls, the oldest first.
    pub(super) fn dialled_by(&self, peer: NestId) -> impl Iterator<Item = &Arc<Link>> {
        self.others.iter().filter(move |link| link.serves_calls() && link.peer.id == peer)
    }
}

impl Links {
    pub(crate) fn new(
        me: Identity,
        config: LinkConfig,
        executors: Executors,
        control: Arc<dyn ControlSink>,
        data: Arc<dyn DataSink>,
    ) -> Arc<Self> {
        let now = config.clock.now();
        let nobody = Arc::new(View::new(me.id, Vec::new()));
        Arc::new_cyclic(|this| Self {
            me: Mutex::new(me),
            config,
            executors,
            partition: Arc::default(),
            control,
            data,
            view: ArcSwap::new(nobody),
            outgoing: ArcSwap::default(),
            open: Mutex::default(),
            arriving: Arc::default(),
            tunnels: Arc::default(),
            due_acks: DueAcks::default(),
            clock: Mutex::default(),
            proofs: Mutex::default(),
            counts: LinkCounts::default(),
            written: Arc::default(),
            refused_peers: LogLimiter::new(now),
            refused_by_peers: LogLimiter::new(now),
            next: AtomicU64::new(1),
            this: this.clone(),
        })
    }

    /// Queues a control frame. Without a link to the peer, the frame is dropped.
    pub(crate) fn send(&self, to: NestId, frame: &[u8]) {
        let link = lock(&self.open).control.get(&to).cloned();
        let Some(link) = link else { return };
        if link.append(frame, &[]) == Err(LinkError::Full) {
            // The protocol core assumes that an open link delivers every frame. So if a frame
            // doesn't fit into the buffer, the link is closed, and the core dials again.
            self.on_end(&link);
        }
    }

    /// Closes the control link to this peer. The protocol core requested this, so it receives no `LinkClosed`. The data
    /// links of a member only get new connections.
    pub(crate) fn disconnect(&self, peer: NestId) {
        let is_member = self.view.load().member(peer).is_some();
        for link in self.all(|link| link.peer.id == peer) {
            if is_member && link.kind == LinkKind::Data {
                link.interrupt(None);
            } else {
                self.close_link(&link);
            }
        }
    }

    /// Closes all links to this peer, without a `LinkClosed`.
    pub(super) fn close_links_to(&self, peer: NestId) {
        self.all(|link| link.peer.id == peer).iter().for_each(|link| _ = self.close_link(link));
    }

    /// Stops sending to a peer that has left, but keeps reading from the peer: it may still answer
    /// or forward calls that it received earlier.
    pub(crate) fn release(&self, peer: NestId) {
        let mut open = lock(&self.open);
        open.departed.insert(peer);
        let control = open.control.remove(&peer);
        open.others.extend(control.clone());
        drop(open);
        for link in control.into_iter().chain(self.outgoing.load().to(peer).iter().cloned()) {
            // Tell the data plane before calling `drain`. Once draining starts, another thread may
            // close the link at any moment.
            if link.kind == LinkKind::Data {
                self.data.on_peer_left(&(link.clone() as Arc<dyn DataLink>));
            }
            self.drain(link);
        }
    }

    /// Changes this nest's id, because the nest has a new incarnation. Closes all links that were
    /// opened under the old id.
    pub(crate) fn rename(&self, id: NestId) {
        lock(&self.me).id = id;
        let control = std::mem::take(&mut lock(&self.open).control);
        self.close_all(false);
        // The last frames may say that this nest was up, which makes its peers keep its name for it.
        for link in control.into_values() {
            lock(&self.open).others.push(link.clone());
            self.drain(link);
        }
    }

    /// Closes all links for good, and stops accepting connections.
    pub(crate) fn close(&self) {
        self.close_all(true);
    }

    /// Waits until a leaving nest can safely shut down, but for at most `within`. Shutting down is
    /// safe when all send buffers are empty, all control links and incoming data links are closed,
    /// and `busy` returns `false`.
    ///
    /// The wait ensures that the nest sends nothing after its goodbye message, and that it still
    /// forwards the calls that are on their way to it.
    pub(crate) async fn wait_to_leave(&self, within: Duration, busy: impl Fn() -> bool) {
        let end = self.now() + within;
        let mut quiet = 0;
        while quiet < QUIET_MS && self.now() < end {
            tokio::time::sleep(Duration::from_millis(1)).await;
            quiet = if self.may_leave() && !busy() { quiet + 1 } else { 0 };
        }
    }

    pub(super) fn may_leave(&self) -> bool {
        if Arc::strong_count(&self.arriving) > 1 {
            return false;
        }
        let open = lock(&self.open);
        // Wait for the peers to close their data links to this nest. Each peer does so when it
        // learns that this nest has left.
        let is_in_use = |link: &Arc<Link>| link.serves_calls() && link.buffer.is_connected();
        if !open.control.is_empty() || open.others.iter().any(is_in_use) {
            return false;
        }
        let outgoing = self.outgoing.load();
        open.others
            .iter()
            .chain(outgoing.all())
            .all(|link| link.serves_calls() || link.buffer.is_idle())
    }

    /// Stores the membership view, from which data links learn the addresses of peers, and the ways to them. Ends the
    /// links to the nests that were declared dead.
    pub(crate) fn publish(&self, view: Arc<View>) {
        let mut open = lock(&self.open);
        let before = self.view.swap(view.clone());
        let is_dead = |id: &NestId| {
            view.member(*id).is_none()
                && !open.departed.contains(id)
                && !open.control.contains_key(id)
        };
        let dead: Vec<_> =
            before.members().iter().map(|member| member.id).filter(is_dead).collect();
        open.departed.retain(|peer| view.member(*peer).is_some());
        drop(open);
        dead.into_iter().for_each(|peer| self.close_links_to(peer));
        self.follow_ways(&before, &view);
    }

    /// Whether the peers have acknowledged all answers of this nest.
    pub(crate) fn are_answers_acknowledged(&self) -> bool {
        lock(&self.open).others.iter().all(|link| !link.serves_calls() || link.buffer.is_idle())
    }

    /// Counts the open links of one kind, and the bytes in their send buffers.
    #[cfg(feature = "metrics")]
    pub(crate) fn load(&self, kind: LinkKind) -> (usize, usize) {
        let (open, outgoing) = (lock(&self.open), self.outgoing.load());
        let all = open.control.values().chain(&open.others).chain(outgoing.all());
        let of_kind = all.filter(|link| link.kind == kind);
        of_kind.fold((0, 0), |(links, bytes), link| (links + 1, bytes + link.buffer.level()))
    }

    /// This nest's id. It identifies one incarnation of the nest.
    pub(super) fn id(&self) -> NestId {
        lock(&self.me).id
    }

    pub(super) fn hello(&self, link: LinkKind, nonce: u64) -> Hello {
        let clock = self.stamp(lock(&self.clock).ahead);
        let mut hello = lock(&self.me).hello(link, clock, nonce);
        hello.store = self.directory().map(|directory| directory.id());
        hello.accepted =
            self.directory().is_some_and(|directory| lock(&directory.acceptance).is_accepted());
        hello
    }

    /// Spawns a task on the control thread. The task is aborted when the links are closed.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let handle = self.executors.control.spawn(task).abort_handle();
        self.own(handle.clone());
        handle
    }

    /// Aborts the task when the links are closed.
    pub(super) fn own(&self, task: AbortHandle) {
        let mut open = lock(&self.open);
        if open.closed {
            task.abort();
        }
        open.tasks.retain(|t| !t.is_finished());
        open.tasks.push(task);
    }

    /// Builds the `Link` value for a peer whose handshake is complete.
    pub(super) fn connection(&self, hello: &Hello, dialled: bool) -> Arc<Link> {
        let peer = Peer { id: hello.id, name: hello.nest.clone(), address: hello.address.clone() };
        let link =
            self.connection_to(peer, hello.link, dialled, hello.stream.map(|stream| stream.id));
        link.workers.get_or_init(|| hello.workers);
        link
    }

    pub(super) fn connection_to(
        &self,
        peer: Peer,
        kind: LinkKind,
        dialled: bool,
        stream: Option<u64>,
    ) -> Arc<Link> {
        let buffer = match kind {
            LinkKind::Control => SendBuffer::for_control(self.config.control_limit),
            LinkKind::Data => SendBuffer::for_data(&self.config.messages, self.written.clone()),
        };
        let (id, partition) = (LinkId(self.fresh_number()), self.partition.clone());
        Link::new(id, peer, (kind, stream), dialled, buffer, partition, self.config.clock)
    }

    /// Returns a number that this nest hasn't used before, for link ids and nonces.
    pub(super) fn fresh_number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn now(&self) -> Time {
        self.config.clock.now()
    }

    /// Opens a control link whose handshake is done. An existing link to the same peer is closed
    /// after it has sent its buffered frames.
    ///
    /// If both nests dialled at the same time, the existing link may be the one to keep. In this
    /// case the new connection is dropped.
    pub(super) fn open_control(
        self: &Arc<Self>,
        link: &Arc<Link>,
        dialled: Option<String>,
        connection: NewConnection,
    ) {
        let me = self.id();
        let peer = &link.peer;
        let mut open = lock(&self.open);
        let stays = open.control.get(&peer.id).is_some_and(|old| {
            // Both nests may have dialled at the same time, and may see the two links in different
            // orders. If each nest kept the later link, both links might be closed. So both nests
            // keep the link dialled by the nest with the lower id.
            old.dialled != link.dialled
                && self.now().since(old.opened) < self.config.handshake
                && old.dialled == (me < peer.id)
        });
        if open.closed {
            return;
        }
        if stays {
            drop(open);
            // The protocol core can't tell which nest a host name leads to, and waits for the result.
            if let Some(address) = dialled {
                self.control.submit(Input::Reached { address, nest: peer.name.clone() });
            }
            return;
        }
        open.departed.remove(&peer.id);
        let replaced = open.control.insert(peer.id, link.clone());
        open.others.extend(replaced.clone());
        drop(open);
        self.control.submit(Input::LinkOpened { peer: peer.clone(), dialled });
        self.clone().run(link, connection);
        if let Some(replaced) = replaced {
            self.drain(replaced);
        }
    }

    /// Adds a data link that a peer has dialled. If the peer has too many, its oldest one is closed.
    pub(super) fn open_incoming(&self, link: Arc<Link>) -> Arc<Link> {
        let mut open = lock(&self.open);
        let is_full = open.dialled_by(link.peer.id).count() >= self.config.data_links_each;
        let oldest = open.dialled_by(link.peer.id).next().filter(|_| is_full);
        let ends = if open.closed { Some(link.clone()) } else { oldest.cloned() };
        open.others.push(link.clone());
        drop(open);
        ends.inspect(|link| self.on_end(link));
        link
    }

    /// Ends a link that has failed, and reports that to the protocol core or the data plane.
    pub(super) fn on_end(&self, link: &Arc<Link>) {
        if self.close_link(link) {
            self.control.submit(Input::LinkClosed { peer: link.peer.id });
        }
    }

    /// Ends a link, and returns whether it was the control link to its peer. The data plane gets the undelivered frames
    /// of a data link while that is still in the table.
    fn close_link(&self, link: &Arc<Link>) -> bool {
        let Some(undelivered) = link.end() else { return false };
        if link.kind == LinkKind::Data {
            self.data.on_closed(&(link.clone() as Arc<dyn DataLink>), &undelivered);
        }
        let is_it = |other: &Arc<Link>| Arc::ptr_eq(other, link);
        // The lock also makes sure that only one thread replaces the table of outgoing links.
        let mut open = lock(&self.open);
        open.others.retain(|other| !is_it(other));
        if link.kind == LinkKind::Data && link.dialled {
            let mut left = LinkTable::clone(&self.outgoing.load());
            left.remove(is_it);
            self.outgoing.store(Arc::new(left));
        }
        open.control.get(&link.peer.id).is_some_and(is_it)
            && open.control.remove(&link.peer.id).is_some()
    }

    fn close_all(&self, for_ever: bool) {
        let mut open = lock(&self.open);
        open.closed |= for_ever;
        open.dialling.clear();
        let tasks = if for_ever { std::mem::take(&mut open.tasks) } else { Vec::new() };
        drop(open);
        tasks.iter().for_each(AbortHandle::abort);
        self.all(|_| true).iter().for_each(|link| _ = self.close_link(link));
    }

    fn all(&self, which: impl Fn(&Link) -> bool) -> Vec<Arc<Link>> {
        let (open, outgoing) = (lock(&self.open), self.outgoing.load());
        let all = open.control.values().chain(&open.others).chain(outgoing.all());
        all.filter(|link| which(link)).cloned().collect()
    }

    /// Closes a link gracefully: its buffered frames are still sent, and incoming frames are still
    /// read for a grace period. The grace period is as long as the handshake timeout.
    fn drain(&self, link: Arc<Link>) {
        let is_waiting = link.kind == LinkKind::Data && !link.buffer.is_connected();
        if is_waiting {
            return self.on_end(&link);
        }
        link.buffer.finish();
        let Some(links) = self.this.upgrade() else { return };
        self.spawn(async move {
            tokio::time::sleep(links.config.handshake).await;
            links.on_end(&link);
        });
    }
}
