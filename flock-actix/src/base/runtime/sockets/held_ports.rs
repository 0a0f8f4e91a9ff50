//! Keeps the flocks of parallel tests apart.
//!
//! Nests go on dialling a peer that has ended. If the system gave its port to a nest of another
//! test, and the two flocks had the same name, they would merge. So the nests of a process that
//! were seeded with each other hold their ports until the last of them has ended.
//!
//! A socket with `SO_REUSEADDR` that never listens holds a port. Linux then refuses connections,
//! and doesn't choose the port for port 0, but a listener that asks for it by number gets it.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};

use tokio::net::TcpSocket;

use crate::base::runtime::lock;

/// A flock holds only its newest ports, because each is an open file.
const MAX_PORTS: usize = 128;

static FLOCKS: Mutex<Vec<Weak<HeldPorts>>> = Mutex::new(Vec::new());

/// The ports that the system has chosen for the nests of one flock, newest first.
#[derive(Debug, Default)]
pub(crate) struct HeldPorts(Mutex<VecDeque<(u16, Arc<TcpSocket>)>>);

impl HeldPorts {
    /// Those of the flock that holds the port of one of these seeds, or else of a new flock.
    pub(super) fn of(seeds: &[String]) -> Arc<Self> {
        let ports: Vec<u16> =
            seeds.iter().filter_map(|seed| seed.rsplit_once(':')?.1.parse().ok()).collect();
        let has_seed = |flock: &Arc<Self>| ports.iter().any(|&port| flock.socket(port).is_some());
        let mut flocks = lock(&FLOCKS);
        flocks.retain(|flock| flock.strong_count() > 0);
        flocks.iter().filter_map(Weak::upgrade).find(has_seed).unwrap_or_else(|| {
            let new = Arc::default();
            flocks.push(Arc::downgrade(&new));
            new
        })
    }

    /// Replaces port 0 with a free port, and holds that. Leaves any other address as it is.
    pub(super) fn choose(&self, address: SocketAddr) -> io::Result<SocketAddr> {
        if address.port() != 0 {
            return Ok(address);
        }
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let chosen = socket.local_addr()?;
        self.hold(chosen.port(), socket.into());
        Ok(chosen)
    }

    /// Holds the port of a running nest here as well, so that it stays held after all nests of its
    /// flock have ended.
    pub(crate) fn share(&self, address: SocketAddr) {
        let port = address.port();
        let found = lock(&FLOCKS).iter().find_map(|flock| flock.upgrade()?.socket(port));
        if let Some(socket) = found {
            self.hold(port, socket);
        }
    }

    fn socket(&self, port: u16) -> Option<Arc<TcpSocket>> {
        lock(&self.0).iter().find(|(held, _)| *held == port).map(|(_, socket)| socket.clone())
    }

    fn hold(&self, port: u16, socket: Arc<TcpSocket>) {
        let mut held = lock(&self.0);
        held.push_front((port, socket));
        held.truncate(MAX_PORTS);
    }
}
