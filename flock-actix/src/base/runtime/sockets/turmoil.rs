//! The network of a simulated host: connections that behave like TCP, on top of turmoil's
//! datagrams.
//!
//! turmoil's own TCP streams differ from real TCP in ways that would make tests misleading:
//!
//! - A lost segment is never sent again. After one loss the stream stays silent for ever, whereas
//!   TCP only delays the data.
//! - A lost connection request counts as refused, whereas with TCP the request just times out.
//!   Nests take a refusal as proof that the process at that address is dead.
//! - If a host crashes, its streams are closed properly, whereas a real host would just become
//!   silent.
//!
//! The test `turmoils_own_streams_would_mislead` in `tests/exploration/simulator` shows these differences.
//!
//! - `standalone`: a host that needs no turmoil simulation.
//! - `conn`: one end of a connection.
//! - `segment`: the messages between the two ends.

mod conn;
mod segment;
mod standalone;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::turmoil::net::UdpSocket;
use bytes::BytesMut;
use flock_proto::Rng;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::base::runtime::lock;
use crate::base::runtime::sockets::turmoil::conn::{Conn, ConnPhase};
use crate::base::runtime::sockets::turmoil::segment::{Key, MAX_DATAGRAM, Segment, SegmentKind};
use crate::base::runtime::sockets::turmoil::standalone::Standalone;

/// Each host binds this one UDP port, which carries the segments for all of its simulated TCP
/// ports.
const PORT: u16 = 6;

/// How often connections are checked for segments that must be retransmitted.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The first port to assign when a listener binds to port 0.
const FIRST_FREE_PORT: u16 = 49_152;

/// A simulated host: its network, and the source of randomness for the nests on it.
///
/// The network works until turmoil crashes the host. Dropping a nest is like killing a process on
/// the host: the nest's connections are closed, and its port refuses new connections.
#[derive(Clone)]
pub struct Host(Arc<Inner>);

struct Inner {
    state: Mutex<State>,
    /// Notified when there are segments to send.
    wake: Notify,
    /// `None` in a turmoil simulation.
    standalone: Option<Standalone>,
}

struct State {
    rng: Rng,
    accept_queues: BTreeMap<u16, AcceptQueue>,
    /// Port 0 never gets a port twice, because nests go on dialling a peer that has ended.
    next_port: u16,
    conns: BTreeMap<Key, Conn>,
    /// Connections that a simulated firewall no longer tracks. All of their segments are dropped.
    forgotten: BTreeSet<Key>,
    outbox: VecDeque<(SocketAddr, Segment)>,
    /// A deliberate bug that simulations should find:
    /// [`expect_acks_within`](WriteHalf::expect_acks_within) is ignored, so dead connections stay
    /// open for minutes.
    ignores_ack_timeout: bool,
    /// Until this time, the actors of the host's nests don't run.
    frozen_until: Instant,
    traffic: Traffic,
}

/// Connections to a port that haven't been accepted yet.
#[derive(Default)]
struct AcceptQueue {
    keys: VecDeque<Key>,
    arrived: Arc<Notify>,
}

/// What a host has sent so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// The number of datagrams.
    pub sent: u64,
    /// How many of the datagrams were retransmissions.
    pub again: u64,
    /// A hash of all datagrams, with their times and receivers. Matching hashes show that two
    /// simulation runs were identical.
    pub digest: u64,
}

impl Host {
    /// Starts the network of the current turmoil host. Call this exactly once each time the host
    /// starts or restarts. The nests on the host take all of their randomness from `seed`.
    ///
    /// # Errors
    /// The host's UDP socket can't be opened, for example because this was already called.
    pub async fn boot(seed: u64) -> io::Result<Self> {
        let socket = UdpSocket::bind(("0.0.0.0", PORT)).await?;
        let host = Self::new(seed, None);
        // Only these two tasks hold the socket. When turmoil crashes the host, it drops the tasks,
        // so the socket closes even if clones of this `Host` remain.
        let socket = Arc::new(socket);
        tokio::spawn(host.clone().receive_segments(socket.clone()));
        tokio::spawn(host.clone().send_segments(socket));
        Ok(host)
    }

    fn new(seed: u64, standalone: Option<Standalone>) -> Self {
        let state = State {
            rng: Rng::new(seed),
            accept_queues: BTreeMap::new(),
            next_port: FIRST_FREE_PORT,
            conns: BTreeMap::new(),
            forgotten: BTreeSet::new(),
            ignores_ack_timeout: false,
            frozen_until: Instant::now(),
            outbox: VecDeque::new(),
            traffic: Traffic { digest: 0xcbf2_9ce4_8422_2325, ..Traffic::default() },
        };
        Self(Arc::new(Inner { state: Mutex::new(state), wake: Notify::new(), standalone }))
    }

    /// What this host has sent so far.
    pub fn traffic(&self) -> Traffic {
        lock(&self.0.state).traffic
    }

    /// Stops the birds and the control thread of each nest on this host for a while. The clocks and
    /// the sockets go on. Call this on the host.
    pub fn freeze(&self, duration: Duration) {
        lock(&self.0.state).frozen_until = Instant::now() + duration;
    }

    /// Polls `future` only while this host isn't frozen.
    pub(crate) async fn unless_frozen<F: Future>(&self, future: F) -> F::Output {
        let (mut future, mut freeze_end) = (pin!(future), pin!(tokio::time::sleep(Duration::ZERO)));
        std::future::poll_fn(|task| {
            let until = lock(&self.0.state).frozen_until;
            if Instant::now() < until {
                freeze_end.as_mut().reset(until);
                std::task::ready!(freeze_end.as_mut().poll(task));
            }
            future.as_mut().poll(task)
        })
        .await
    }

    /// Simulates a firewall in front of this host that forgets one open connection, chosen at
    /// random. All later traffic over the connection is dropped, and neither end is notified.
    /// Returns `false` if there is no open connection.
    pub fn forget_connection(&self) -> bool {
        let mut state = lock(&self.0.state);
        let open = state
            .conns
            .iter()
            .filter(|(key, conn)| conn.phase == ConnPhase::Open && !state.forgotten.contains(key));
        let open: Vec<Key> = open.map(|(key, _)| *key).collect();
        let chosen = state.rng.pick(&open).copied();
        chosen.is_some_and(|key| state.forgotten.insert(key))
    }

    /// Adds a deliberate bug that simulations should find: this host's new connections take minutes
    /// to detect that they are dead.
    pub fn trust_dead_connections(&self) {
        lock(&self.0.state).ignores_ack_timeout = true;
    }

    pub(crate) fn draw(&self) -> u64 {
        lock(&self.0.state).rng.next_u64()
    }

    async fn receive_segments(self, socket: Arc<UdpSocket>) {
        let mut room = vec![0; MAX_DATAGRAM];
        while let Ok((length, from)) = socket.recv_from(&mut room).await {
            if let Some(segment) = room.get(..length).and_then(Segment::decode) {
                self.change(|state, out| state.on_segment(from, segment, out));
            }
        }
    }

    /// Sends the queued segments. This is the only task that sends, and turmoil drops this task
    /// when it crashes the host. So a crashed host can't even tell its peers that its connections
    /// are closed.
    async fn send_segments(self, socket: Arc<UdpSocket>) {
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        loop {
            // The timer comes first, or steady traffic would keep a dead connection alive.
            tokio::select! {
                biased;
                _ = checks.tick() => self.change(State::on_time),
                () = self.0.wake.notified() => {}
            }
            let outbox = std::mem::take(&mut lock(&self.0.state).outbox);
            for (to, segment) in outbox {
                let datagram = segment.encode();
                let now = ::turmoil::sim_elapsed().unwrap_or_default();
                lock(&self.0.state).traffic.note(now, to, &datagram);
                // A datagram that can't be sent counts as lost, and is sent again later.
                let _ = socket.try_send_to(&datagram, to);
            }
        }
    }

    /// Changes the host's state, and queues the segments that the change produces.
    fn change<R>(&self, change: impl FnOnce(&mut State, &mut Out) -> R) -> R {
        let mut out = Vec::new();
        let mut state = lock(&self.0.state);
        let result = change(&mut state, &mut out);
        state.outbox.extend(out);
        if !state.outbox.is_empty() {
            self.0.wake.notify_one();
        }
        result
    }

    /// Changes one connection, and queues the segments that the change produces. A connection that
    /// is done is removed. Returns `None` if there is no such connection.
    fn change_conn<R>(
        &self,
        key: Key,
        change: impl FnOnce(&mut Conn, Instant, &mut Vec<Segment>) -> R,
    ) -> Option<R> {
        self.change(|state, out| state.change_conn(key, out, change))
    }

    /// Waits until `done` returns `Some` for the connection. Returns `None` if the connection
    /// doesn't exist or is removed.
    async fn until<R>(&self, key: Key, done: impl Fn(&Conn) -> Option<R>) -> Option<R> {
        let changed = lock(&self.0.state).conns.get(&key)?.changed.clone();
        loop {
            // Subscribe to changes before checking the connection, so that no change is missed.
            let change = changed.notified();
            let found = lock(&self.0.state).conns.get(&key).map(&done)?;
            if found.is_some() {
                return found;
            }
            change.await;
        }
    }
}

type Out = Vec<(SocketAddr, Segment)>;

impl State {
    fn change_conn<R>(
        &mut self,
        key: Key,
        out: &mut Out,
        change: impl FnOnce(&mut Conn, Instant, &mut Vec<Segment>) -> R,
    ) -> Option<R> {
        let conn = self.conns.get_mut(&key)?;
        let mut segments = Vec::new();
        let result = change(conn, Instant::now(), &mut segments);
        self.traffic.again += std::mem::take(&mut conn.retransmissions);
        if !self.forgotten.contains(&key) {
            out.extend(segments.into_iter().map(|segment| (conn.peer, segment)));
        }
        if conn.is_done() {
            self.conns.remove(&key);
        }
        Some(result)
    }

    fn on_segment(&mut self, from: SocketAddr, segment: Segment, out: &mut Out) {
        let key = segment.to;
        if self.forgotten.contains(&key) {
            return;
        }
        if self.conns.contains_key(&key) {
            self.change_conn(key, out, |conn, now, out| conn.on_segment(segment, now, out));
            return;
        }
        match segment.kind {
            SegmentKind::Reset => {}
            SegmentKind::Open { port } if self.accept_queues.contains_key(&port) => {
                let mut segments = Vec::new();
                self.conns.insert(key, Conn::answer(key, from, &mut segments));
                out.extend(segments.into_iter().map(|segment| (from, segment)));
                if let Some(accept_queue) = self.accept_queues.get_mut(&port) {
                    accept_queue.keys.push_back(key);
                    accept_queue.arrived.notify_one();
                }
            }
            _ => out
                .push((from, Segment { to: key.other_end(), acked: 0, kind: SegmentKind::Reset })),
        }
    }

    fn on_time(&mut self, out: &mut Out) {
        let keys: Vec<Key> = self.conns.keys().copied().collect();
        for key in keys {
            self.change_conn(key, out, Conn::on_time);
        }
    }
}

impl Traffic {
    fn note(&mut self, at: Duration, to: SocketAddr, datagram: &[u8]) {
        self.sent += 1;
        let ip = match to.ip() {
            std::net::IpAddr::V4(ip) => ip.octets(),
            std::net::IpAddr::V6(_) => [0; 4],
        };
        // The hash is FNV-1a.
        for byte in at.as_micros().to_le_bytes().iter().chain(&ip).chain(datagram) {
            self.digest = (self.digest ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("traffic", &self.traffic()).finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(crate) struct Stream(pub(super) ReadHalf, pub(super) WriteHalf);

#[derive(Debug)]
pub(crate) struct ReadHalf(End);

#[derive(Debug)]
pub(crate) struct WriteHalf(End);

#[derive(Clone, Debug)]
struct End {
    host: Host,
    key: Key,
}

impl End {
    fn into_stream(self) -> Stream {
        Stream(ReadHalf(self.clone()), WriteHalf(self))
    }
}

#[derive(Debug)]
pub(crate) struct Listener {
    host: Host,
    address: SocketAddr,
}

impl Listener {
    pub(super) fn open(host: &Host, addresses: &[SocketAddr]) -> io::Result<Self> {
        let Some(&(mut address)) = addresses.first() else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        let mut state = lock(&host.0.state);
        if address.port() == 0 {
            let free =
                (state.next_port..u16::MAX).find(|port| !state.accept_queues.contains_key(port));
            address.set_port(free.ok_or(io::ErrorKind::AddrInUse)?);
            state.next_port = address.port() + 1;
        }
        if state.accept_queues.contains_key(&address.port()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        state.accept_queues.insert(address.port(), AcceptQueue::default());
        Ok(Self { host: host.clone(), address })
    }

    pub(super) const fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        loop {
            let arrived = {
                let mut state = lock(&self.host.0.state);
                let accept_queue = state.accept_queues.get_mut(&self.address.port());
                let accept_queue = accept_queue.ok_or(io::ErrorKind::NotConnected)?;
                let (key, arrived) = (accept_queue.keys.pop_front(), accept_queue.arrived.clone());
                if let Some(conn) = key.and_then(|key| state.conns.get(&key))
                    && let Some(key) = key
                {
                    let end = End { host: self.host.clone(), key };
                    return Ok((end.into_stream(), conn.peer));
                }
                arrived
            };
            arrived.notified().await;
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.host.change(|state, out| {
            let accept_queue = state.accept_queues.remove(&self.address.port()).unwrap_or_default();
            for key in accept_queue.keys {
                state.change_conn(key, out, |conn, _, out| conn.reset(out));
                state.conns.remove(&key);
            }
        });
    }
}

pub(super) fn resolve(host: &Host, address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let parts = address.rsplit_once(':').and_then(|(name, port)| Some((name, port.parse().ok()?)));
    let (name, port): (_, u16) = parts.ok_or(io::ErrorKind::InvalidInput)?;
    let ip = match name {
        _ if !host.is_standalone() => ::turmoil::lookup(name),
        "localhost" => Ipv4Addr::LOCALHOST.into(),
        _ => return Err(io::ErrorKind::NotFound.into()),
    };
    Ok(vec![SocketAddr::new(ip, port)])
}

pub(super) async fn connect(host: &Host, at: SocketAddr) -> io::Result<Stream> {
    let key = Key { id: host.draw(), dialled: true };
    let mut dialling = Dialling { end: End { host: host.clone(), key }, given_up: true };
    host.change(|state, out| {
        let (peer, mut segments) = (SocketAddr::new(at.ip(), PORT), Vec::new());
        let conn = Conn::dial(key, peer, at.port(), Instant::now(), &mut segments);
        out.extend(segments.into_iter().map(|segment| (peer, segment)));
        state.conns.insert(key, conn);
    });
    let phase = |conn: &Conn| match conn.phase {
        ConnPhase::Dialling { .. } => None,
        phase => Some(phase),
    };
    match host.until(key, phase).await {
        Some(ConnPhase::Open) => {
            dialling.given_up = false;
            Ok(dialling.end.clone().into_stream())
        }
        _ => Err(io::ErrorKind::ConnectionRefused.into()),
    }
}

/// A dial in progress. If it is dropped before it succeeds, its connection is removed.
struct Dialling {
    end: End,
    given_up: bool,
}

impl Drop for Dialling {
    fn drop(&mut self) {
        if self.given_up {
            lock(&self.end.host.0.state).conns.remove(&self.end.key);
        }
    }
}

impl ReadHalf {
    pub(super) async fn readable(&self) -> io::Result<()> {
        let can = |conn: &Conn| conn.can_read().then_some(());
        self.0.host.until(self.0.key, can).await.ok_or(io::ErrorKind::NotConnected.into())
    }

    pub(super) fn try_read(&self, into: &mut BytesMut) -> io::Result<usize> {
        let read = self.0.host.change_conn(self.0.key, |conn, _, _| conn.read(into));
        read.unwrap_or_else(|| Err(io::ErrorKind::NotConnected.into()))
    }
}

impl WriteHalf {
    pub(super) async fn writable(&self) -> io::Result<()> {
        let can = |conn: &Conn| conn.can_write().then_some(());
        self.0.host.until(self.0.key, can).await.ok_or(io::ErrorKind::NotConnected.into())
    }

    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let write = |conn: &mut Conn, now, out: &mut Vec<Segment>| conn.write(bytes, now, out);
        let written = self.0.host.change_conn(self.0.key, write);
        written.unwrap_or_else(|| Err(io::ErrorKind::NotConnected.into()))
    }

    pub(super) fn expect_acks_within(&self, ack_timeout: Duration) {
        if !lock(&self.0.host.0.state).ignores_ack_timeout {
            self.0.host.change_conn(self.0.key, |conn, _, _| conn.expect_acks_within(ack_timeout));
        }
    }
}

impl Drop for ReadHalf {
    fn drop(&mut self) {
        self.0.host.change_conn(self.0.key, |conn, _, out| conn.close_reader(out));
    }
}

impl Drop for WriteHalf {
    fn drop(&mut self) {
        self.0.host.change_conn(self.0.key, Conn::finish);
    }
}
