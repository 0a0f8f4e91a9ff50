//! A slow link to PostgreSQL.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use harness::Postgres;

pub(crate) struct Link {
    pub(crate) url: String,
    bytes: Arc<AtomicUsize>,
}

impl Link {
    /// Each connection gets this rate in each direction. Changes the server's own URL.
    pub(crate) fn to(server: &mut Postgres, megabits: u64) -> Self {
        let (port, listener) =
            (server.listen().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
        let url = format!("postgres://postgres@{}/postgres", listener.local_addr().unwrap());
        let link = Self { url, bytes: Arc::default() };
        let bytes = link.bytes.clone();
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(("127.0.0.1", port)) else { return };
                let back = (far.try_clone().unwrap(), near.try_clone().unwrap());
                for (from, to) in [(near, far), back] {
                    let bytes = bytes.clone();
                    thread::spawn(move || pass(from, to, megabits, &bytes));
                }
            }
        });
        link
    }

    /// How many bytes have passed, in both directions.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

fn pass(mut from: TcpStream, mut to: TcpStream, megabits: u64, bytes: &AtomicUsize) {
    let mut buffer = vec![0; 1 << 16];
    to.set_nodelay(true).unwrap();
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        thread::sleep(Duration::from_micros(length as u64 * 8 / megabits));
        bytes.fetch_add(length, Ordering::Relaxed);
        if to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
