//! A load balancer for one browser. A restarted nest has a new port, but a page keeps its address.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

pub(crate) struct Balancer {
    pub(crate) url: String,
    target: Arc<Mutex<String>>,
}

impl Balancer {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let target = Arc::new(Mutex::new(String::new()));
        let current = target.clone();
        thread::spawn(move || {
            for browser in listener.incoming().flatten() {
                // If there is no nest, dropping the connection tells the browser.
                if let Ok(nest) = TcpStream::connect(&*current.lock().unwrap()) {
                    forward(&browser, &nest);
                    forward(&nest, &browser);
                }
            }
        });
        Self { url, target }
    }

    /// Sends new connections to the server with this URL, or closes them.
    pub(crate) fn lead_to(&self, url: Option<&str>) {
        *self.target.lock().unwrap() = url.unwrap_or_default().replace("http://", "");
    }
}

fn forward(from: &TcpStream, to: &TcpStream) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
}
