//! A load balancer for one browser. A restarted server has a new port, but a page keeps its address.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

/// Forwards TCP connections to a server that can change.
#[derive(Debug)]
pub struct Balancer {
    /// The URL for the browser, without a path.
    pub url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    target: String,
    connections: Vec<TcpStream>,
    loses_replies: Arc<AtomicBool>,
}

impl Balancer {
    /// Takes a free port. It closes all connections until it [leads to](Self::lead_to) a server.
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<State>>::default();
        let shared = state.clone();
        thread::spawn(move || {
            for browser in listener.incoming().flatten() {
                let mut state = shared.lock().unwrap();
                // If there is no server, dropping the connection tells the browser.
                if let Ok(server) = TcpStream::connect(&state.target) {
                    forward(&browser, &server, Arc::default());
                    forward(&server, &browser, state.loses_replies.clone());
                    state.connections.extend([browser, server]);
                }
            }
        });
        Self { url, state }
    }

    /// Sends new connections to the server with this URL, or closes them.
    pub fn lead_to(&self, url: Option<&str>) {
        self.state.lock().unwrap().target = url.unwrap_or_default().replace("http://", "");
    }

    /// Until the next [cut](Self::cut), requests reach the server, but its replies are lost.
    pub fn lose_replies(&self) {
        self.state.lock().unwrap().loses_replies.store(true, Ordering::SeqCst);
    }

    /// Takes the browser offline: closes the open connections, and all new ones.
    pub fn cut(&self) {
        self.lead_to(None);
        let mut state = self.state.lock().unwrap();
        state.loses_replies = Arc::default();
        for connection in state.connections.drain(..) {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }
}

fn forward(from: &TcpStream, to: &TcpStream, is_lossy: Arc<AtomicBool>) {
    let mut from = from.try_clone().unwrap();
    let mut to = to.try_clone().unwrap();
    thread::spawn(move || {
        let mut bytes = [0; 8192];
        while let Ok(count @ 1..) = from.read(&mut bytes) {
            if !is_lossy.load(Ordering::SeqCst) && to.write_all(&bytes[..count]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
