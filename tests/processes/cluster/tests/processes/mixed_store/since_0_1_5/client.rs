//! A client of a meter's socket, which notes all that it reads.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::time::Instant;

use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::{self, Message, WebSocket};

use crate::mixed_store::pair::SOON;

#[derive(Debug)]
pub(super) struct Client {
    socket: WebSocket<TcpStream>,
    pub(super) items: Vec<i64>,
    pub(super) events: Vec<i64>,
    pub(super) present: BTreeSet<String>,
    /// The users whose signals have come.
    pub(super) signals: BTreeSet<String>,
}

impl Client {
    /// Connects, and waits for the snapshot.
    pub(super) fn open(address: &str, meter: u32, user: &str) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(SOON)).unwrap();
        let url = format!("ws://{address}/{meter}/{user}");
        let (socket, _) = tungstenite::client(url, stream).unwrap();
        let (items, events, present, signals) = Default::default();
        let mut client = Self { socket, items, events, present, signals };
        client.send(&json!({ "hello": { "version": 1 } }));
        client.read_until("start");
        client
    }

    pub(super) fn signal(&mut self) {
        self.send(&json!({ "signal": "here" }));
    }

    /// Has the meter note a reading, and returns the acknowledgement. The reading is also the command's id.
    pub(super) fn note(&mut self, reading: i64) -> Value {
        self.send(&json!({ "command": { "id": reading.to_string(), "age": 0, "body": reading } }));
        self.read_until("ack")
    }

    fn send(&mut self, message: &Value) {
        self.socket.send(Message::text(message.to_string())).unwrap();
    }

    fn read_until(&mut self, wanted: &str) -> Value {
        let begun = Instant::now();
        loop {
            assert!(begun.elapsed() < SOON, "no {wanted} comes: {self:?}");
            let Message::Text(text) = self.socket.read().unwrap() else { continue };
            let message: serde_json::Map<_, _> = serde_json::from_str(&text).unwrap();
            let (kind, content) = message.into_iter().next().unwrap();
            self.on_message(&kind, &content);
            if kind == wanted {
                return content;
            }
        }
    }

    fn on_message(&mut self, kind: &str, content: &Value) {
        let names = |field| Vec::from_iter(content[field].as_object().unwrap().keys().cloned());
        match kind {
            "start" => self.present = names("present").into_iter().collect(),
            "presence" => self.present.extend(names("joined")),
            "item" => self.items.push(content["value"].as_i64().unwrap()),
            "event" => self.events.push(content.as_i64().unwrap()),
            "signal" => {
                assert_eq!(content["value"], "here");
                self.signals.insert(content["user"].as_str().unwrap().into());
            }
            "close" | "problem" => panic!("{kind}: {content}"),
            _ => {}
        }
    }
}
