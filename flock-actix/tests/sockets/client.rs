//! A client that speaks the protocol of sockets, and shows all that it gets.

use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{Error, Message};

const PATIENCE: Duration = Duration::from_secs(120);

pub(crate) trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// The socket, and the close code that the server has announced.
pub(crate) struct Client(pub(crate) WebSocketStream<Box<dyn Connection>>, Value);

impl Client {
    /// Makes the handshake with the host `flock.test`. The error is the status of a refusal.
    pub(crate) async fn handshake(
        connection: impl Connection + 'static,
        path: &str,
        headers: &[(&'static str, &str)],
    ) -> Result<Self, u16> {
        let mut request = format!("ws://flock.test{path}").into_client_request().unwrap();
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        let connection: Box<dyn Connection> = Box::new(connection);
        match tokio_tungstenite::client_async(request, connection).await {
            Ok((socket, _)) => Ok(Self(socket, Value::Null)),
            Err(Error::Http(response)) => Err(response.status().as_u16()),
            Err(error) => panic!("the handshake has failed: {error}"),
        }
    }

    pub(crate) async fn send(&mut self, message: Value) {
        self.0.send(Message::text(message.to_string())).await.unwrap();
    }

    pub(crate) async fn hello(&mut self) {
        self.send(json!({ "hello": { "version": 1 } })).await;
    }

    pub(crate) async fn command(&mut self, id: impl ToString, body: Value) {
        self.send(json!({ "command": { "id": id.to_string(), "age": 0, "body": body } })).await;
    }

    /// Returns the next message, or `{"closed": CODE}` once the socket is closed. The code is 1006 if no close frame came.
    pub(crate) async fn any(&mut self) -> Value {
        loop {
            match timeout(PATIENCE, self.0.next()).await.expect("the server is silent") {
                Some(Ok(Message::Text(text))) => {
                    let mut message: Value = serde_json::from_str(&text).unwrap();
                    let Some(close) = message.get_mut("close") else { return message };
                    self.1 = close["code"].take();
                }
                Some(Ok(Message::Close(Some(why)))) => {
                    assert_eq!(self.1, u16::from(why.code), "a message announces each close frame");
                    return closed(why.code.into());
                }
                Some(Ok(_)) => {}
                Some(Err(_)) | None => return closed(1006),
            }
        }
    }

    /// The next message that is neither a heartbeat nor about presence.
    pub(crate) async fn next(&mut self) -> Value {
        let next = async {
            loop {
                let mut message = self.any().await;
                if let Some(start) = message.get_mut("start") {
                    *start = start["snapshot"].take();
                }
                if message.get("alive").or(message.get("presence")).is_none() {
                    return message;
                }
            }
        };
        timeout(PATIENCE, next).await.expect("only heartbeats come")
    }

    pub(crate) async fn gets(&mut self, expected: &[Value]) {
        for (index, message) in expected.iter().enumerate() {
            assert_eq!(self.next().await, *message, "message {index} of {expected:?}");
        }
    }

    /// Only for virtual time.
    pub(crate) async fn gets_nothing_for(&mut self, time: Duration) {
        let message = timeout(time, self.next()).await;
        assert!(message.is_err(), "{message:?} has come");
    }
}

pub(crate) fn start(snapshot: &[&str]) -> Value {
    json!({ "start": snapshot })
}

pub(crate) fn event(text: &str) -> Value {
    json!({ "event": text })
}

pub(crate) fn ack(id: impl ToString, answer: impl serde::Serialize) -> Value {
    json!({ "ack": { "id": id.to_string(), "ok": answer } })
}

pub(crate) fn closed(code: u16) -> Value {
    json!({ "closed": code })
}
