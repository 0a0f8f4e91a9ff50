//! Links that peers dial: accepting connections, and the listener's side of the handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use flock_proto::{Event, NestName};

use crate::base::runtime::sockets::{Listener, Stream};
use crate::cluster::security::handshake_error::HandshakeError;
use crate::cluster::security::noise_messages::SecurityFrame;
use crate::cluster::transport::count;
use crate::cluster::transport::frame::MAX_HELLO;
use crate::cluster::transport::half_open::HalfOpen;
use crate::cluster::transport::handshake::NewConnection;
use crate::cluster::transport::hello::{
    Greeting, HandshakeFrame, Hello, LinkKind, Reason, Refusal, Relay, StreamPosition,
};
use crate::cluster::transport::links::Links;
use crate::cluster::transport::log_limiter::LogLimiter;

/// How long a refused peer has to read the reason before the connection is closed.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(250);

/// How a peer has introduced itself.
enum Opening {
    Hello(Hello),
    OtherVersion(Greeting),
}

impl Opening {
    fn decode(frame: &[u8]) -> Result<Self, HandshakeError> {
        if let Some(greeting) = Greeting::of_other_version(frame) {
            return Ok(Self::OtherVersion(greeting));
        }
        match HandshakeFrame::decode(frame)? {
            HandshakeFrame::Hello(hello) => Ok(Self::Hello(hello)),
            HandshakeFrame::Welcome(_) | HandshakeFrame::Refusal(_) => {
                let why = "it sent an answer, but this nest had sent no hello";
                Err(HandshakeError::Other(why.into()))
            }
        }
    }
}

impl Links {
    pub(crate) fn accept(self: &Arc<Self>, listener: Listener) {
        self.spawn(self.clone().send_acks());
        let links = self.clone();
        self.spawn(async move {
            let mut half_open = HalfOpen::new(links.config.half_open, links.config.half_open_each);
            let errors = LogLimiter::with(links.now(), 1, Duration::from_secs(60));
            loop {
                let (stream, from) = match listener.accept().await {
                    Ok(accepted) => accepted,
                    Err(e) => {
                        // The process has probably run out of file descriptors. Keep retrying,
                        // because some will be freed.
                        if let Some(why) = errors.report(links.now(), e.to_string()) {
                            tracing::warn!(
                                "can't accept connections from other nests, retrying: {why}; if \
                                 too many files are open, raise the limit (`ulimit -n`)"
                            );
                        }
                        tokio::time::sleep(Duration::from_millis(50)).await;
                        continue;
                    }
                };
                let task = links.spawn(links.clone().answer(stream, from));
                if half_open.add(from.ip(), task) {
                    count(&links.counts.too_many_handshakes);
                }
            }
        });
    }

    /// Performs the handshake on a new connection, and opens the link.
    async fn answer(self: Arc<Self>, stream: Stream, from: SocketAddr) {
        let mut connection = NewConnection::new(stream);
        let hello = self.receive_hello(&mut connection);
        let hello = tokio::time::timeout(self.config.handshake, hello).await;
        let hello = match hello.unwrap_or(Err(HandshakeError::TimedOut)) {
            Ok(Opening::Hello(hello)) => hello,
            Ok(Opening::OtherVersion(peer)) => {
                let refusal = HandshakeFrame::Refusal(self.refuse_version(&peer));
                return close(connection, &refusal.encode()).await;
            }
            Err(HandshakeError::Silent) => {
                // This is harmless, so log it only at debug level. The peer may be a health check,
                // a port scanner or a nest that has just exited.
                tracing::debug!(
                    "{from} connected and closed the connection without sending anything"
                );
                return;
            }
            Err(e) => {
                if e.is_violation() {
                    count(&self.counts.bad);
                }
                let reason = match e {
                    HandshakeError::Mismatch(_) | HandshakeError::Distrusted(_) => "credentials",
                    _ => "handshake",
                };
                self.refused(reason, from.to_string(), e.to_string());
                let answer = match e {
                    HandshakeError::Mismatch(mismatch) => {
                        SecurityFrame::Refusal(mismatch.mirrored()).encode()
                    }
                    _ => BytesMut::new(),
                };
                return close(connection, &answer).await;
            }
        };
        if self.partition.is_cut(self.next_hop_of(&hello).as_str()) {
            return;
        }
        let named = connection.incoming.check_name(&hello.nest);
        let named = named.map_err(|why| Refusal::new(Reason::OTHER_NAME, why));
        let admitted = match named {
            Ok(()) => self.check_hello(&hello).await,
            refused => refused,
        };
        if let Err(refusal) = admitted {
            if refusal.code == Reason::CLOCK && has_hung_up(&mut connection).await {
                // Don't report clock skew if the peer has already hung up. This process was
                // probably suspended while the hello waited in the socket's buffer. That makes the
                // hello's timestamp look old even if the peer's clock is correct.
                return;
            }
            self.report_refused(&hello, &refusal);
            return close(connection, &HandshakeFrame::Refusal(refusal).encode()).await;
        }
        match (hello.link, hello.relay) {
            (LinkKind::Control, _) => {
                if self.welcome(&connection, &hello, None).await {
                    self.open_control(&self.connection(&hello, false), None, connection);
                }
            }
            (LinkKind::Data, Some(Relay::To(member))) => match self
                .open_far_end(&hello, member)
                .await
            {
                Ok(far) if self.welcome(&connection, &hello, None).await => {
                    self.run_tunnel(connection, far)
                }
                Ok(_) => {}
                Err(refusal) => close(connection, &HandshakeFrame::Refusal(refusal).encode()).await,
            },
            (LinkKind::Data, _) => self.answer_for_data(connection, hello).await,
        }
    }

    async fn answer_for_data(self: Arc<Self>, mut connection: NewConnection, hello: Hello) {
        let (link, resumes) = match self.link_for(&hello) {
            Ok(found) => found,
            Err(refusal) => {
                let refusal = Refusal { above: self.id(), ..refusal };
                return close(connection, &HandshakeFrame::Refusal(refusal).encode()).await;
            }
        };
        // The peer sends calls as soon as it is welcomed, so a leave must wait for a busy thread to open the link.
        let arriving = self.arriving.clone();
        let stream = hello.stream.map(|it| StreamPosition { seen: Some(resumes.reads_from), ..it });
        if !self.welcome(&connection, &hello, stream).await {
            return self.on_break(&link, resumes.generation);
        }
        connection.resumes = resumes;
        // Move the connection off the control thread, where reading calls would delay membership
        // traffic. `hello.worker` selects the new thread: either the worker that runs the called
        // birds, or the data thread.
        self.executors.clone().at(hello.worker).spawn(async move {
            connection.move_here();
            self.run(&link, connection);
            drop(arriving);
        });
    }

    /// Returns whether the welcome was sent, and still names this nest.
    async fn welcome(
        &self,
        to: &NewConnection,
        hello: &Hello,
        stream: Option<StreamPosition>,
    ) -> bool {
        let welcome = Hello { stream, ..self.hello(hello.link, hello.nonce) };
        let me = welcome.id;
        to.outgoing.write_all(&HandshakeFrame::Welcome(welcome).encode()).await.is_ok()
            && self.id() == me
    }

    async fn receive_hello(
        &self,
        connection: &mut NewConnection,
    ) -> Result<Opening, HandshakeError> {
        self.secure(connection, false).await?;
        let opening = connection.read_frame(Opening::decode).await;
        if let Err(e) = &opening
            && e.is_violation()
        {
            // Send the refusal on a best-effort basis. A peer that sends garbage might never read
            // it.
            let refusal = Refusal::new(Reason::UNREADABLE, e.to_string());
            let _ = connection.outgoing.write_all(&HandshakeFrame::Refusal(refusal).encode()).await;
        }
        let opening = opening?;
        self.config.user_check.check(connection, false)?;
        Ok(opening)
    }

    fn report_refused(&self, hello: &Hello, refusal: &Refusal) {
        match refusal.code {
            // These refusals are part of normal operation, so they aren't reported.
            Reason::MYSELF | Reason::BUSY | Reason::OUTDATED | Reason::UNPROVEN => {}
            // The name may be free soon, for example because the previous nest of this name is
            // leaving. The peer will ask again, so there is nothing to report yet.
            Reason::NAME_TAKEN if refusal.soon_free => {}
            Reason::NAME_TAKEN => self.report_name_taken(&hello.nest),
            Reason::CLOCK => {
                self.counts.count_refusal(refusal.code.label());
                // A joining nest doesn't report the peer's clock skew, because its own clock may be
                // at fault.
                if !self.is_joining() {
                    let ahead_ms = self.skew(hello).unwrap_or_default();
                    self.control.event(Event::ClockSkew { nest: hello.nest.clone(), ahead_ms });
                }
            }
            _ => self.refused(
                refusal.code.label(),
                format!("{} at {}", hello.nest, hello.address),
                refusal.why.clone(),
            ),
        }
    }

    pub(crate) fn report_name_taken(&self, name: &NestName) {
        self.counts.count_refusal(Reason::NAME_TAKEN.label());
        self.control.event(Event::NameTaken(name.clone()));
    }

    pub(super) fn refused(&self, reason: &'static str, peer: String, why: String) {
        self.counts.count_refusal(reason);
        if let Some(why) = self.refused_peers.report(self.now(), why) {
            self.control.event(Event::Refused { peer, why });
        }
    }
}

/// Whether the peer has closed the connection instead of waiting for the answer to its hello.
async fn has_hung_up(connection: &mut NewConnection) -> bool {
    // The runtime may not have looked at the socket since the hello was read.
    let _ = tokio::time::timeout(Duration::from_millis(1), connection.incoming.readable()).await;
    match connection.incoming.try_read(connection.frames.room()) {
        Ok(n) => n == 0,
        Err(e) => e.kind() != io::ErrorKind::WouldBlock,
    }
}

/// Sends the answer to a refused peer, and waits until the peer closes the connection. Until then,
/// received data is read and discarded: closing a connection with unread data sends a reset, and
/// the peer might never see the answer.
async fn close(NewConnection { mut incoming, outgoing, .. }: NewConnection, answer: &[u8]) {
    let closed = async {
        let written = outgoing.write_all(answer).await;
        drop(outgoing);
        let (mut some, mut total) = (BytesMut::new(), 0);
        while written.is_ok() && total < 16 * MAX_HELLO {
            some.clear();
            some.reserve(MAX_HELLO);
            match incoming.read(&mut some, false).await {
                Ok(n) => total += n,
                Err(_) => return,
            }
        }
    };
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, closed).await;
}
