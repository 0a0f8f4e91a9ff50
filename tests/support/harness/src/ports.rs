//! Keeps ports from other tests, while nothing listens on them.
//!
//! A socket with `SO_REUSEADDR` that never listens holds the port. Linux then refuses connections,
//! and doesn't choose the port for port 0, but a server that asks for it by number gets it. Other
//! systems would refuse that server, so nothing is held there.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Mutex, PoisonError};

use tokio::net::TcpSocket;

/// A process holds only its newest ports, because it may be limited to 1,024 open files.
const MAX_HELD: usize = 256;

/// An address on 127.0.0.1 that refuses connections until the caller starts a server on it.
///
/// # Panics
/// If no port is free.
pub fn reserve_address() -> SocketAddr {
    hold((Ipv4Addr::LOCALHOST, 0).into()).expect("no port is free")
}

/// Holds the address of a nest whose process has ended. Its peers go on dialling it, and would
/// merge with another test's flock of the same name. Ignores an address that can't be bound, such
/// as one in another network namespace.
pub fn retire_address(address: &str) {
    if let Ok(address) = address.parse() {
        let _ = hold(address);
    }
}

fn hold(address: SocketAddr) -> io::Result<SocketAddr> {
    static HELD: Mutex<VecDeque<TcpSocket>> = Mutex::new(VecDeque::new());
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    let bound = socket.local_addr()?;
    if cfg!(target_os = "linux") {
        let mut held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
        held.push_front(socket);
        held.truncate(MAX_HELD);
    }
    Ok(bound)
}
