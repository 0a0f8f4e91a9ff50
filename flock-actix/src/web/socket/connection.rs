//! The loop of one socket. It knows no web server.
//!
//! Each part has its own `poll`, and none waits for another. So a command that takes long holds up no event,
//! and a client that reads slowly holds up no command.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Shown;
use tokio::time::{Sleep, sleep, timeout};

use crate::base::error::FollowError;
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::DataPlane;
use crate::engine::feeds::Feeds;
use crate::engine::feeds::follower::{self, Reader};
use crate::engine::feeds::streams::{SocketGuard, StreamEnd};
use crate::engine::flock::Flock;
use crate::web::socket::acks::Acks;
use crate::web::socket::commands::{Commands, Run};
use crate::web::socket::downstream::{Downstream, FeedTypes};
use crate::web::socket::flow_control::{Heartbeat, RateLimiter};
use crate::web::socket::history::{History, LogSource};
use crate::web::socket::last_commands::{self, FINISH_WITHIN};
use crate::web::socket::parts::Parts;
use crate::web::socket::protocol::{Close, Code, Hello, MAX_PENDING, Message, Request};
use crate::web::socket::signals::{Rewrite, Signals};

/// How many messages one poll sends before the other tasks of the thread have their turn.
const BATCH: usize = 64;

const HELLO_WITHIN: Duration = Duration::from_secs(10);

/// The time limit for each step of closing.
const CLOSE_WITHIN: Duration = Duration::from_secs(2);

/// How many frames are still read from a connection that takes no more.
const MAX_LAST_FRAMES: usize = 1000;

/// One server's WebSocket. After an error, the connection is lost.
pub(super) trait Transport {
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<Incoming, Close>>;
    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Close>>;
    /// Only after `poll_ready`.
    fn write(&mut self, frame: Outgoing) -> Result<(), Close>;
    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Close>>;
}

pub(super) enum Incoming {
    Text(Bytes),
    #[cfg_attr(not(feature = "actix-ws"), expect(dead_code, reason = "axum answers by itself"))]
    Ping(Bytes),
    Pong(Bytes),
    /// A part of a text, or a ping that the transport has answered by itself.
    Other,
}

pub(super) enum Outgoing {
    Text(Bytes),
    Ping(Bytes),
    Pong(Bytes),
    Close(Box<Close>),
}

/// What the user's handler has configured, with its types erased.
pub(super) struct SocketConfig {
    pub(super) user: Arc<str>,
    pub(super) follower: Result<(Arc<DataPlane>, follower::Request), FollowError>,
    pub(super) types: FeedTypes,
    pub(super) log: Option<Arc<dyn LogSource>>,
    pub(super) commands: Option<Run>,
    pub(super) signals: Option<Rewrite>,
}

struct Connection {
    feed: Downstream,
    commands: Commands,
    acks: Acks,
    signals: Signals,
    heartbeat: Heartbeat,
    rate: RateLimiter,
    parts: Parts,
    end: StreamEnd,
    /// The time that pending commands get to finish. Set once the web server shuts down.
    grace: Option<Pin<Box<Sleep>>>,
    open_guard: SocketGuard,
    /// The frame for which the transport had no room.
    unsent: Option<Outgoing>,
    pong: Option<Bytes>,
    problem: Option<String>,
}

/// Serves a socket until it is closed.
pub(super) async fn serve(config: Box<SocketConfig>, mut transport: impl Transport) {
    // The steps before and after the loop are boxed, so that an idle socket doesn't pay for their futures.
    let mut connection = match Box::pin(Connection::open(config, &mut transport)).await {
        Ok(connection) => connection,
        Err(why) => return Box::pin(close(transport, Vec::new(), why)).await,
    };
    let why = poll_fn(|cx| match caught(|| connection.drive(&mut transport, cx)) {
        Ok(Ok(())) => Poll::Pending,
        Ok(Err(why)) => Poll::Ready(why),
        Err(panic) => {
            tracing::warn!("a socket is closed, because its code has {}", Shown(&panic));
            Poll::Ready(Close::FAILURE)
        }
    });
    let why = why.await;
    Box::pin(connection.finish(transport, why)).await;
}

impl Connection {
    async fn open(
        config: Box<SocketConfig>,
        transport: &mut impl Transport,
    ) -> Result<Box<Self>, Close> {
        let SocketConfig { user, follower, types, log, commands, signals } = *config;
        let (plane, mut request) = follower?;
        let flock = Flock::of(&plane).ok_or(Close::RESTART)?;
        let streams = &Feeds::of(&plane).streams;
        let mut end = StreamEnd::of(streams);
        let mut rate = RateLimiter::new();
        let hello = poll_fn(|cx| {
            if end.is_due(cx.waker()) {
                Poll::Ready(Err(Close::RESTART))
            } else {
                poll_hello(transport, &mut rate, cx)
            }
        });
        let hello = timeout(HELLO_WITHIN, hello).await.map_err(|_| Close::SILENT)??;
        // Before the bird is followed, so that the other user doesn't even become present.
        let tag =
            hello.owner.map(|owner| owner.confirm(&user).ok_or(Close::OTHER_USER)).transpose()?;
        let owner_message = tag.map(|tag| Message::<'_, ()>::Owner(tag).json()).transpose()?;
        if let Some(user) = &mut request.user {
            user.log = log.as_ref().map(|log| log.name().into());
            user.hears_signals = signals.is_some();
        }
        let history = log.map(|log| Box::new(History::new(log, hello.requested_start)));
        Ok(Box::new(Self {
            feed: Downstream::new(Reader::new(&plane, request), types, history),
            commands: Commands::new(commands, user.clone(), flock),
            acks: Acks::default(),
            signals: Signals::new(signals, user),
            heartbeat: Heartbeat::new(),
            rate,
            parts: Parts::new(hello.joins_parts),
            end,
            grace: None,
            open_guard: streams.open_sockets.enter(),
            unsent: owner_message.map(Outgoing::Text),
            pong: None,
            problem: None,
        }))
    }

    /// Does all that can be done now.
    fn drive(&mut self, transport: &mut impl Transport, cx: &mut Context<'_>) -> Result<(), Close> {
        self.read(transport, cx)?;
        self.heartbeat.tick(cx)?;
        // Until the first snapshot, the bird may yet refuse the user.
        if self.feed.has_started() {
            while let Poll::Ready(ack) = self.commands.poll(cx) {
                self.acks.push(ack);
            }
        }
        self.signals.drive(self.feed.reader(), cx);
        let snapshots = self.feed.snapshots();
        if let Err(why) = self.write(transport, cx) {
            if why.code == Code::ClientLeft {
                self.read_rest(transport, cx)?;
            }
            return Err(why);
        }
        if self.feed.snapshots() != snapshots {
            // Commands and signals don't begin without a snapshot, so poll them again now.
            cx.waker().wake_by_ref();
        }
        if self.must_restart(cx) { Err(Close::RESTART) } else { Ok(()) }
    }

    /// Whether to close the socket because the web server shuts down. The commands that have arrived first get
    /// [`CLOSE_WITHIN`] to finish, because their page may be closing, and would never send them again.
    fn must_restart(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.end.is_due(cx.waker()) {
            return false;
        }
        let grace = self.grace.get_or_insert_with(|| Box::pin(sleep(CLOSE_WITHIN)));
        self.commands.len() + self.acks.len() == 0 || grace.as_mut().poll(cx).is_ready()
    }

    fn read(&mut self, transport: &mut impl Transport, cx: &mut Context<'_>) -> Result<(), Close> {
        while self.rate.poll_allowed(cx).is_ready()
            && let Poll::Ready(incoming) = transport.poll_read(cx)
        {
            self.rate.count();
            match incoming? {
                Incoming::Text(text) => self.on_message(text)?,
                Incoming::Ping(payload) => self.pong = Some(payload),
                Incoming::Pong(payload) => self.heartbeat.on_pong(&payload),
                Incoming::Other => {}
            }
        }
        Ok(())
    }

    /// A write can fail while the client's last commands are still unread.
    fn read_rest(
        &mut self,
        transport: &mut impl Transport,
        cx: &mut Context<'_>,
    ) -> Result<(), Close> {
        for _ in 0..MAX_LAST_FRAMES {
            match transport.poll_read(cx)? {
                Poll::Ready(Incoming::Text(text)) => self.on_message(text)?,
                Poll::Ready(_) => {}
                Poll::Pending => break,
            }
        }
        Ok(())
    }

    fn on_message(&mut self, text: Bytes) -> Result<(), Close> {
        match Request::decode(&text)? {
            Request::Hello(_) => return Err(Close::violation("`hello` comes only once")),
            Request::Command { .. } if self.commands.len() + self.acks.len() >= MAX_PENDING => {
                return Err(Close::violation("at most 32 commands may be pending"));
            }
            Request::Command { id, age } => self.commands.push(id, age, &text),
            Request::Signal => {
                if let Err(error) = self.signals.set(&text) {
                    self.problem = Some(format!("a signal is dropped: {error}"));
                }
            }
        }
        Ok(())
    }

    fn write(&mut self, transport: &mut impl Transport, cx: &mut Context<'_>) -> Result<(), Close> {
        for sent in 1..=BATCH {
            let Poll::Ready(frame) = self.poll_frame(cx)? else { break };
            if transport.poll_ready(cx)?.is_pending() {
                self.unsent = Some(frame);
                break;
            }
            transport.write(frame)?;
            if sent == BATCH {
                cx.waker().wake_by_ref();
            }
        }
        let _ = transport.poll_flush(cx)?;
        Ok(())
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Outgoing, Close>> {
        let waiting = self.unsent.take().or_else(|| self.pong.take().map(Outgoing::Pong));
        if let Some(frame) = waiting.or_else(|| self.heartbeat.take_ping().map(Outgoing::Ping)) {
            return Poll::Ready(Ok(frame));
        }
        if self.heartbeat.is_client_behind() {
            self.feed.skip_waiting_signals();
            return Poll::Pending;
        }
        let text = match self.parts.next() {
            Some(part) => part?,
            None => {
                let message = ready!(self.poll_text(cx))?;
                self.parts.begin(message)?
            }
        };
        self.heartbeat.count(text.len());
        Poll::Ready(Ok(Outgoing::Text(text)))
    }

    fn poll_text(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, Close>> {
        if let Some(problem) = self.problem.take() {
            return Poll::Ready(Ok(Message::<'_, ()>::Problem(problem).json()?));
        }
        if self.heartbeat.take_beat() {
            self.feed.report_position()?;
            let alive: Message<'_> = Message::Alive {};
            return Poll::Ready(Ok(alive.json()?));
        }
        if let Poll::Ready(ack) = self.acks.poll(&self.feed, cx) {
            return Poll::Ready(Ok(ack));
        }
        match self.feed.poll(cx) {
            // The feed may have gone past records that weren't meant for this client.
            Poll::Pending => self.acks.poll(&self.feed, cx).map(Ok),
            text => text,
        }
    }

    async fn finish(self: Box<Self>, transport: impl Transport, why: Close) {
        let Self { feed, mut commands, mut acks, unsent, parts, open_guard, .. } = *self;
        let mut last = Vec::from_iter(unsent);
        // axum reports a lost connection in the same way as a broken frame.
        if matches!(why.code, Code::ClientLeft | Code::Violation) {
            let finishing = Feeds::of(feed.reader().plane()).streams.finishing_sockets.enter();
            drop(open_guard);
            let rest = last_commands::run(feed, commands, why.has_left_for_good);
            tokio::join!(rest, close(transport, last, why));
            drop(finishing);
            return;
        }
        drop((feed, open_guard));
        // A command may have caused the refusal, so its acknowledgement is still sent. After a refusal,
        // the client doesn't reconnect to ask for it. No further events come, so it is sent without waiting for them.
        if why.is_refusal() {
            let ack = timeout(CLOSE_WITHIN, commands.finish()).await;
            ack.ok().flatten().into_iter().for_each(|ack| acks.push(ack));
            last.extend(parts.flatten().chain(acks.into_all()).map(Outgoing::Text));
        }
        // A command that makes several calls isn't cut off between them.
        let _ =
            tokio::join!(close(transport, last, why), timeout(FINISH_WITHIN, commands.finish()));
    }
}

/// Other frames than texts may come first, and are ignored.
fn poll_hello(
    transport: &mut impl Transport,
    rate: &mut RateLimiter,
    cx: &mut Context<'_>,
) -> Poll<Result<Hello, Close>> {
    let text = loop {
        ready!(rate.poll_allowed(cx));
        let incoming = ready!(transport.poll_read(cx))?;
        rate.count();
        if let Incoming::Text(text) = incoming {
            break text;
        }
    };
    Poll::Ready(match Request::decode(&text)? {
        Request::Hello(hello) => Ok(hello),
        _ => Err(Close::violation("the first message is `hello`")),
    })
}

/// Sends the last frames and the reason, and waits for the client's answer. Closing a connection with unread
/// data would reset it, and the client might not learn the reason.
async fn close(mut transport: impl Transport, mut last: Vec<Outgoing>, why: Close) {
    let has_left = why.code == Code::ClientLeft;
    // A browser reports a close frame only when the connection has ended, which takes actix-web a second.
    let notice: Message<'_> = Message::Close { code: why.code as u16, reason: why.reason() };
    last.extend(notice.json().ok().filter(|_| !has_left).map(Outgoing::Text));
    last.push(Outgoing::Close(Box::new(why)));
    let closing = async {
        for frame in last {
            poll_fn(|cx| transport.poll_ready(cx)).await?;
            // After the client's close frame, axum takes no frame, but flushes its own answer.
            let _ = transport.write(frame);
        }
        poll_fn(|cx| transport.poll_flush(cx)).await?;
        while !has_left && poll_fn(|cx| transport.poll_read(cx)).await.is_ok() {
            tokio::task::yield_now().await;
        }
        Ok::<(), Close>(())
    };
    let _ = timeout(CLOSE_WITHIN, closing).await;
}
