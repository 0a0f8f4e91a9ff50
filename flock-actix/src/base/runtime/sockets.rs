//! The network layer. All of a nest's socket I/O goes through this module.
//!
//! - `address`: checks addresses that users have written.
//! - `dns`: resolves host names. `tcp`: opens TCP sockets of this machine.
//! - `owners`: which user is at the other end of a connection within this machine.
//! - `held_ports` (feature `testing`): keeps the flocks of parallel tests apart.
//! - `turmoil` (feature): sockets of a simulated host.

pub(crate) mod address;
pub(crate) mod dns;
#[cfg(all(feature = "testing", target_os = "linux"))]
pub(crate) mod held_ports;
pub(crate) mod owners;
pub(crate) mod tcp;
#[cfg(feature = "turmoil")]
pub(crate) mod turmoil;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;

use crate::base::runtime::host::Host;

/// A connection. It belongs to the tokio runtime on which it was created, until it is
/// [moved](tcp::Socket::move_here).
pub(crate) type Stream = (ReadHalf, WriteHalf);

#[derive(Debug)]
pub(crate) enum ReadHalf {
    Tcp(tcp::Socket),
    #[cfg(feature = "turmoil")]
    Turmoil(turmoil::ReadHalf),
}

/// Dropping this half tells the peer that no more data will come.
#[derive(Debug)]
pub(crate) enum WriteHalf {
    Tcp(tcp::Socket),
    #[cfg(feature = "turmoil")]
    Turmoil(turmoil::WriteHalf),
}

#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(tcp::Listener),
    #[cfg(feature = "turmoil")]
    Turmoil(turmoil::Listener),
}

impl Listener {
    /// Listens on these addresses, and skips those that aren't available. Fails if none is available. In tests,
    /// `seeds` identify the flock that keeps the port reserved (see `held_ports`).
    pub(crate) async fn open(
        host: &Host,
        addresses: &[SocketAddr],
        seeds: &[String],
    ) -> io::Result<Self> {
        match host {
            Host::Machine(_) => tcp::Listener::open(addresses, seeds).await.map(Self::Tcp),
            #[cfg(feature = "turmoil")]
            Host::Turmoil(host) => turmoil::Listener::open(host, addresses).map(Self::Turmoil),
        }
    }

    pub(crate) fn address(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Tcp(listener) => listener.address(),
            #[cfg(feature = "turmoil")]
            Self::Turmoil(listener) => Ok(listener.address()),
        }
    }

    pub(crate) async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        match self {
            Self::Tcp(listener) => listener.accept().await,
            #[cfg(feature = "turmoil")]
            Self::Turmoil(listener) => {
                listener.accept().await.map(|(stream, from)| (simulated(stream), from))
            }
        }
    }
}

#[cfg(feature = "turmoil")]
fn simulated(turmoil::Stream(read, write): turmoil::Stream) -> Stream {
    (ReadHalf::Turmoil(read), WriteHalf::Turmoil(write))
}

/// Resolves `host:port` to its current addresses.
pub(crate) async fn resolve(
    host: &Host,
    address: &str,
    time_limit: Duration,
) -> io::Result<Vec<SocketAddr>> {
    match host {
        Host::Machine(names) => names.resolve(address, time_limit).await,
        #[cfg(feature = "turmoil")]
        Host::Turmoil(host) => turmoil::resolve(host, address),
    }
}

/// Resolves `host:port` to the addresses that may be dialled. The name is resolved for each dial,
/// because its addresses may change. `NotFound` means that the name didn't resolve.
pub(crate) async fn find(
    host: &Host,
    address: &str,
    loopback_only: bool,
    time_limit: Duration,
) -> io::Result<Vec<SocketAddr>> {
    let found = resolve(host, address, time_limit).await;
    let failed = |e| unresolved(format!("the address can't be resolved: {e}"));
    allowed(found.map_err(failed)?, loopback_only)
}

fn unresolved(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, why)
}

fn allowed(mut found: Vec<SocketAddr>, loopback_only: bool) -> io::Result<Vec<SocketAddr>> {
    let first = found.first().ok_or_else(|| unresolved("the name has no address".into()))?.ip();
    found.retain(|at| !loopback_only || at.ip().is_loopback());
    if found.is_empty() {
        return Err(io::Error::other(format!(
            "{first} is on another machine: to connect to it, this nest needs a key, certificates \
             or `.insecure()`"
        )));
    }
    Ok(found)
}

/// Connects to one address. `ConnectionRefused` means that no process listens on the port.
pub(crate) async fn dial(host: &Host, at: SocketAddr, time_limit: Duration) -> io::Result<Stream> {
    let connecting = async {
        match host {
            Host::Machine(_) => tcp::connect(at).await,
            #[cfg(feature = "turmoil")]
            Host::Turmoil(host) => turmoil::connect(host, at).await.map(simulated),
        }
    };
    let connected = tokio::time::timeout(time_limit, connecting).await;
    connected.unwrap_or_else(|_| Err(io::Error::other("connecting timed out")))
}

impl ReadHalf {
    /// The socket of both halves. `None` in a simulation, where a nest has a single thread.
    pub(crate) const fn socket(&self) -> Option<&tcp::Socket> {
        match self {
            Self::Tcp(socket) => Some(socket),
            #[cfg(feature = "turmoil")]
            Self::Turmoil(_) => None,
        }
    }

    pub(crate) async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => stream.readable().await,
            #[cfg(feature = "turmoil")]
            Self::Turmoil(stream) => stream.readable().await,
        }
    }

    /// Reads the available bytes without waiting. `Ok(0)` is the end of the stream, and
    /// `WouldBlock` means that nothing has arrived yet.
    pub(crate) fn try_read(&self, into: &mut BytesMut) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.try_read(into),
            #[cfg(feature = "turmoil")]
            Self::Turmoil(stream) => stream.try_read(into),
        }
    }
}

impl WriteHalf {
    pub(crate) async fn writable(&self) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => stream.writable().await,
            #[cfg(feature = "turmoil")]
            Self::Turmoil(stream) => stream.writable().await,
        }
    }

    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.try_write(bytes),
            #[cfg(feature = "turmoil")]
            Self::Turmoil(stream) => stream.try_write(bytes),
        }
    }

    /// Makes the connection fail if sent data stays unacknowledged for this long.
    pub(crate) fn expect_acks_within(&self, time_limit: Duration) {
        match self {
            Self::Tcp(stream) => stream.expect_acks_within(time_limit),
            #[cfg(feature = "turmoil")]
            Self::Turmoil(stream) => stream.expect_acks_within(time_limit),
        }
    }
}

impl Drop for WriteHalf {
    fn drop(&mut self) {
        match self {
            Self::Tcp(stream) => stream.finish(),
            #[cfg(feature = "turmoil")]
            Self::Turmoil(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::base::runtime::sockets::*;

    #[test]
    fn without_a_key_only_addresses_of_this_machine_are_dialled() {
        let found = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
        let mixed: Vec<SocketAddr> = found(&["192.0.2.1:7", "127.0.0.1:7", "[::1]:7"]);
        assert_eq!(allowed(mixed.clone(), false).unwrap(), mixed);
        assert_eq!(allowed(mixed.clone(), true).unwrap(), mixed[1..]);
        let error = allowed(found(&["192.0.2.1:7"]), true).unwrap_err();
        assert!(error.to_string().contains("a key"), "{error:?}");
        assert!(allowed(Vec::new(), true).is_err());
    }
}
