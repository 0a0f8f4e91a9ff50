//! A load balancer for one browser. A restarted server has a new port, but a page keeps its address.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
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
                    forward(&browser, &server);
                    forward(&server, &browser);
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

    /// Takes the browser offline: closes the open connections, and all new ones.
    pub fn cut(&self) {
        self.lead_to(None);
        for connection in self.state.lock().unwrap().connections.drain(..) {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }
}

fn forward(from: &TcpStream, to: &TcpStream) {
    let mut from = from.try_clone().unwrap();
    let mut to = to.try_clone().unwrap();
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
}
