//! TCP sockets of this machine.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncWrite as _, Interest};
use tokio::net::{TcpListener, TcpStream};

#[cfg(all(feature = "testing", target_os = "linux"))]
use crate::base::runtime::sockets::held_ports::HeldPorts;
use crate::base::runtime::sockets::owners::{self, PeerUser};
use crate::base::runtime::sockets::{ReadHalf, Stream, WriteHalf};

/// Listening sockets for all addresses that a host name resolves to.
#[derive(Debug)]
pub(crate) struct Listener {
    listeners: Vec<TcpListener>,
    /// Which listener is polled first. The listeners take turns, so that a busy one can't starve
    /// the others.
    next: AtomicUsize,
    #[cfg(all(feature = "testing", target_os = "linux"))]
    _held: Arc<HeldPorts>,
}

impl Listener {
    #[cfg_attr(
        not(all(feature = "testing", target_os = "linux")),
        expect(unused_variables, reason = "no ports are held")
    )]
    pub(super) async fn open(addresses: &[SocketAddr], seeds: &[String]) -> io::Result<Self> {
        #[cfg(all(feature = "testing", target_os = "linux"))]
        let held = HeldPorts::of(seeds);
        let (mut listeners, mut failure, mut port) = (Vec::new(), None, 0);
        for &address in addresses {
            let mut at = address;
            if at.port() == 0 {
                // The system chose a free port for the first address. Use this port for the other
                // addresses, too.
                at.set_port(port);
            }
            // If the address is at fault, `bind` reports that.
            #[cfg(all(feature = "testing", target_os = "linux"))]
            let at = held.choose(at).unwrap_or(at);
            match TcpListener::bind(at).await {
                Ok(listener) => {
                    port = listener.local_addr()?.port();
                    listeners.push(listener);
                }
                Err(e) => failure = failure.or(Some((at, e))),
            }
        }
        match failure {
            Some((_, e)) if listeners.is_empty() => return Err(e),
            // Don't warn about `AddrNotAvailable`: a host name may also resolve to other machines,
            // or to an IP version that is disabled here.
            Some((at, e)) if e.kind() != io::ErrorKind::AddrNotAvailable => {
                tracing::warn!(
                    "can't listen on {at}, but on other addresses of the same name: {e}"
                );
            }
            _ => {}
        }
        if listeners.is_empty() {
            return Err(io::Error::new(io::ErrorKind::AddrNotAvailable, "the name has no address"));
        }
        Ok(Self {
            listeners,
            next: AtomicUsize::new(0),
            #[cfg(all(feature = "testing", target_os = "linux"))]
            _held: held,
        })
    }

    pub(super) fn address(&self) -> io::Result<SocketAddr> {
        let first = self.listeners.first().ok_or(io::ErrorKind::NotConnected)?;
        first.local_addr()
    }

    pub(super) async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        let (stream, from) = poll_fn(|context| self.poll_accept(context)).await?;
        stream.set_nodelay(true)?;
        Ok((split(stream), from))
    }

    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        let first = self.next.fetch_add(1, Ordering::Relaxed);
        let in_turn = self.listeners.iter().cycle().skip(first % self.listeners.len().max(1));
        for listener in in_turn.take(self.listeners.len()) {
            if let Poll::Ready(accepted) = listener.poll_accept(context) {
                return Poll::Ready(accepted);
            }
        }
        Poll::Pending
    }
}

pub(super) async fn connect(at: SocketAddr) -> io::Result<Stream> {
    let stream = TcpStream::connect(at).await?;
    stream.set_nodelay(true)?;
    Ok(split(stream))
}

pub(crate) fn split(stream: TcpStream) -> Stream {
    let socket = Socket(Arc::new(RwLock::new(Some(stream))));
    (ReadHalf::Tcp(socket.clone()), WriteHalf::Tcp(socket))
}

/// A connection that can move between runtimes while it is in use. It holds `None` after a move has
/// failed. One task at a time may wait for each direction.
#[derive(Clone, Debug)]
pub(crate) struct Socket(Arc<RwLock<Option<TcpStream>>>);

impl Socket {
    /// Makes the current runtime watch the socket. Tasks that wait for it must be polled again. If
    /// the move fails, the connection is closed.
    pub(crate) fn move_here(&self) {
        let mut stream = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let moved = stream.take().map(|stream| stream.into_std().and_then(TcpStream::from_std));
        *stream = moved.and_then(|moved| {
            moved.inspect_err(|e| tracing::debug!("can't move a connection: {e}")).ok()
        });
    }

    /// Only for a connection within this machine. `dialled` says whether this process has opened it.
    pub(crate) fn peer_user(&self, dialled: bool) -> io::Result<PeerUser> {
        match self.with(|stream| (stream.local_addr(), stream.peer_addr()))? {
            (Ok(own), Ok(peer)) => owners::peer_user(own, peer, dialled),
            _ => Ok(PeerUser::Gone),
        }
    }

    fn with<R>(&self, operation: impl FnOnce(&TcpStream) -> R) -> io::Result<R> {
        let stream = self.0.read().unwrap_or_else(PoisonError::into_inner);
        stream.as_ref().map(operation).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    pub(super) async fn readable(&self) -> io::Result<()> {
        poll_fn(|cx| self.with(|stream| stream.poll_read_ready(cx))?).await
    }

    pub(super) async fn writable(&self) -> io::Result<()> {
        poll_fn(|cx| self.with(|stream| stream.poll_write_ready(cx))?).await
    }

    pub(super) fn try_read(&self, into: &mut BytesMut) -> io::Result<usize> {
        // With epoll and kqueue, a read that leaves room in the buffer has emptied the socket.
        // `WouldBlock` tells tokio so, which saves the system call that would find it empty.
        const IS_EDGE_TRIGGERED: bool = cfg!(any(target_os = "linux", target_os = "macos"));
        let (room, mut short) = (into.capacity() - into.len(), None);
        let read = self.with(|stream| {
            stream.try_io(Interest::READABLE, || match stream.try_read_buf(into)? {
                read if IS_EDGE_TRIGGERED && (1..room).contains(&read) => {
                    short = Some(read);
                    Err(io::ErrorKind::WouldBlock.into())
                }
                read => Ok(read),
            })
        });
        short.map_or(read?, Ok)
    }

    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.with(|stream| stream.try_write(bytes))?
    }

    /// Tells the peer that no more data will come.
    pub(super) fn finish(&self) {
        if let Some(stream) = &mut *self.0.write().unwrap_or_else(PoisonError::into_inner) {
            // This never waits, and fails only if the connection is broken already.
            let _ = Pin::new(stream).poll_shutdown(&mut Context::from_waker(Waker::noop()));
        }
    }

    /// Makes the connection fail if sent data stays unacknowledged for this long. The default is
    /// about 15 minutes. Only Linux and Android have this option; elsewhere this does nothing.
    #[cfg_attr(
        not(any(target_os = "linux", target_os = "android")),
        expect(unused_variables, reason = "other systems lack this option")
    )]
    pub(super) fn expect_acks_within(&self, time_limit: Duration) {
        #[cfg(any(target_os = "linux", target_os = "android"))]
        {
            use rustix::net::sockopt::set_tcp_user_timeout;

            let millis = u32::try_from(time_limit.as_millis()).unwrap_or(u32::MAX);
            if let Ok(Err(e)) = self.with(|stream| set_tcp_user_timeout(stream, millis)) {
                tracing::debug!("can't set TCP_USER_TIMEOUT: {e}");
            }
        }
    }
}
