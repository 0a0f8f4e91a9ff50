//! A TCP proxy that delays all data to and from a nest. It can also simulate a network partition, and break connections.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// A proxy in front of a nest. The nest advertises the proxy's address as its own. Data and
/// disconnects are delayed, but connecting is not.
#[derive(Debug)]
pub struct LatencyProxy {
    address: String,
    listener: TcpListener,
    delay: Duration,
    carried: Arc<AtomicU64>,
    closed: Arc<AtomicBool>,
    cut: Arc<AtomicBool>,
    connections: Arc<Mutex<Vec<Weak<TcpStream>>>>,
}

impl LatencyProxy {
    /// Creates a proxy with this delay in each direction. Connections wait until [`Self::lead_to`]
    /// sets the target.
    ///
    /// # Panics
    /// If no port is free.
    #[track_caller]
    pub fn of(delay: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("no port is free");
        let address = listener.local_addr().expect("the socket has no address").to_string();
        let (carried, closed, cut, connections) = Default::default();
        Self { address, listener, delay, carried, closed, cut, connections }
    }

    /// The proxy's address, as `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Number of bytes forwarded so far.
    pub fn carried(&self) -> u64 {
        self.carried.load(Ordering::Relaxed)
    }

    /// Simulates a network partition: stops forwarding in both directions. Connections stay open.
    pub fn cut(&self) {
        self.cut.store(true, Ordering::Relaxed);
    }

    /// Resumes forwarding. Data held back during the partition is delivered now, as it would be
    /// with TCP.
    pub fn heal(&self) {
        self.cut.store(false, Ordering::Relaxed);
    }

    /// Closes all connections, and drops the data that they hold.
    pub fn break_connections(&self) {
        let streams = std::mem::take(&mut *self.connections.lock().expect("no panic"));
        streams
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|stream| _ = stream.shutdown(Shutdown::Both));
    }

    /// Forwards connections to this address.
    ///
    /// # Panics
    /// If the system has no more sockets.
    #[track_caller]
    pub fn lead_to(&self, target: &str) {
        let listener = self.listener.try_clone().expect("cannot clone the socket");
        let (target, delay) = (target.to_owned(), self.delay);
        let (carried, closed) = (Arc::clone(&self.carried), Arc::clone(&self.closed));
        let (cut, connections) = (Arc::clone(&self.cut), Arc::clone(&self.connections));
        thread::spawn(move || {
            for caller in listener.incoming().map_while(Result::ok) {
                if closed.load(Ordering::Relaxed) {
                    return;
                }
                // If the target refuses the connection, close the client's connection by dropping
                // it.
                if let Ok(nest) = TcpStream::connect(&target) {
                    let ends = [caller, nest].map(Arc::new);
                    connections.lock().expect("no panic").extend(ends.iter().map(Arc::downgrade));
                    let _ = join(&ends[0], &ends[1], delay, &carried, &cut);
                }
            }
        });
    }
}

impl Drop for LatencyProxy {
    fn drop(&mut self) {
        self.closed.store(true, Ordering::Relaxed);
        // Wake the accept thread so that it exits. The forwarding threads exit when their
        // connections close.
        let _ = TcpStream::connect(&self.address);
    }
}

/// A chunk of data in transit, with its delivery time. An empty chunk means EOF.
type Piece = (Instant, Vec<u8>);

fn join(
    one: &Arc<TcpStream>,
    other: &Arc<TcpStream>,
    delay: Duration,
    carried: &Arc<AtomicU64>,
    cut: &Arc<AtomicBool>,
) -> io::Result<()> {
    for (from, to) in [(one, other), (other, one)] {
        to.set_nodelay(true)?;
        let (from, to, carried) = (Arc::clone(from), Arc::clone(to), Arc::clone(carried));
        let cut = Arc::clone(cut);
        let (enter, leave) = channel();
        thread::spawn(move || read_data(&from, delay, &enter));
        thread::spawn(move || deliver(&to, &leave, &carried, &cut));
    }
    Ok(())
}

/// Reads from one end until it is closed, and queues the data for delivery after `delay`.
fn read_data(mut from: &TcpStream, delay: Duration, lane: &Sender<Piece>) {
    let mut bytes = vec![0; 64 * 1024];
    loop {
        // Treat an error as EOF, which is queued as an empty chunk.
        let read = from.read(&mut bytes).unwrap_or(0);
        let passed = lane.send((Instant::now() + delay, bytes[..read].to_vec()));
        if read == 0 || passed.is_err() {
            return;
        }
    }
}

/// Writes each queued chunk once its delivery time has come.
fn deliver(mut to: &TcpStream, lane: &Receiver<Piece>, carried: &AtomicU64, cut: &AtomicBool) {
    for (at, bytes) in lane {
        thread::sleep(at.saturating_duration_since(Instant::now()));
        while cut.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_millis(5));
        }
        if bytes.is_empty() {
            let _ = to.shutdown(Shutdown::Write);
            return;
        }
        if to.write_all(&bytes).is_err() {
            // Closes both directions, so that the sender notices the failure.
            let _ = to.shutdown(Shutdown::Both);
            return;
        }
        carried.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_and_the_end_of_a_connection_arrive_complete_and_late_in_both_directions() {
        let delay = Duration::from_millis(80);
        let echo = TcpListener::bind("127.0.0.1:0").expect("no port is free");
        let latency_proxy = LatencyProxy::of(delay);
        latency_proxy.lead_to(&echo.local_addr().expect("the socket has no address").to_string());
        thread::spawn(move || {
            let (mut from, _) = echo.accept().expect("cannot accept the connection");
            let mut to = from.try_clone().expect("cannot clone the socket");
            io::copy(&mut from, &mut to).expect("cannot echo the data");
            // Both handles are dropped here, which closes the connection.
        });
        let mut caller =
            TcpStream::connect(latency_proxy.address()).expect("cannot connect to the proxy");
        let sent: Vec<u8> = (0..200_000_u32).map(|n| (n % 251) as u8).collect();
        let begun = Instant::now();
        caller.write_all(&sent).expect("cannot send the data");
        caller.shutdown(Shutdown::Write).expect("cannot close the connection");
        let mut came = vec![0];
        caller.read_exact(&mut came).expect("no data came back");
        assert!(begun.elapsed() >= 2 * delay, "after {:?}", begun.elapsed());
        caller.read_to_end(&mut came).expect("the connection isn't closed properly");
        assert_eq!(came, sent);
        assert_eq!(latency_proxy.carried(), 2 * sent.len() as u64);
    }
}
