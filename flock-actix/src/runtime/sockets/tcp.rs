//! TCP sockets of this machine.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};

use crate::runtime::sockets::{ReadHalf, Stream, WriteHalf};

/// Listening sockets for all addresses that a host name resolves to.
#[derive(Debug)]
pub(crate) struct Listener {
    listeners: Vec<TcpListener>,
    /// Which listener is polled first. The listeners take turns, so that a busy one can't starve
    /// the others.
    next: AtomicUsize,
}

impl Listener {
    pub(super) async fn open(addresses: &[SocketAddr]) -> io::Result<Self> {
        let (mut listeners, mut failure, mut port) = (Vec::new(), None, 0);
        for &address in addresses {
            let mut at = address;
            if at.port() == 0 {
                // The system chose a free port for the first address. Use this port for the other
                // addresses, too.
                at.set_port(port);
            }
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
        Ok(Self { listeners, next: AtomicUsize::new(0) })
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
    let (read, write) = stream.into_split();
    (ReadHalf::Tcp(read), WriteHalf::Tcp(write))
}

/// Makes the connection fail if sent data stays unacknowledged for this long. The default is about
/// 15 minutes. Only Linux and Android have this option; elsewhere this does nothing.
#[cfg_attr(
    not(any(target_os = "linux", target_os = "android")),
    expect(unused_variables, reason = "other systems lack this option")
)]
pub(super) fn expect_acks_within(stream: &TcpStream, patience: Duration) {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    {
        let millis = u32::try_from(patience.as_millis()).unwrap_or(u32::MAX);
        if let Err(e) = rustix::net::sockopt::set_tcp_user_timeout(stream, millis) {
            tracing::debug!("can't set TCP_USER_TIMEOUT: {e}");
        }
    }
}
