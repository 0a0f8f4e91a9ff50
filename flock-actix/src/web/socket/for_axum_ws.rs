//! Serves a [`Socket`] with axum.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade};
use axum_core::extract::FromRequestParts;
use axum_core::response::{IntoResponse, Response};
use futures_core::Stream;
use futures_sink::Sink;
use http::HeaderValue;
use http::request::Parts;

use crate::web::socket::admission::Origins;
use crate::web::socket::connection::{Incoming, Outgoing, Transport, serve};
use crate::web::socket::protocol::{Close, MAX_MESSAGE};
use crate::web::socket::{ClientScript, Socket};

/// Each socket keeps its buffers, which have 128 KiB by default.
const READ_BUFFER: usize = 2 << 10;
const WRITE_BUFFER: usize = 16 << 10;

/// An argument of a handler of axum, which serves a [`Socket`]. Needs the feature `axum-ws`.
///
/// Route the handler with `any`, not `get`: over HTTP/2, a handshake has the method `CONNECT`.
#[derive(Debug)]
pub struct AxumUpgrade {
    origins: Origins,
    upgrade: Option<WebSocketUpgrade>,
}

impl<S: Send + Sync> FromRequestParts<S> for AxumUpgrade {
    type Rejection = Infallible;

    async fn from_request_parts(request: &mut Parts, state: &S) -> Result<Self, Infallible> {
        // HTTP/2 has the host in the URI.
        let authority = request.uri.authority().map(|authority| authority.as_str().as_bytes());
        let origins = Origins::read(|name| {
            let header = request.headers.get(name).map(HeaderValue::as_bytes);
            header.or(authority.filter(|_| name == "host"))
        });
        Ok(Self {
            origins,
            upgrade: WebSocketUpgrade::from_request_parts(request, state).await.ok(),
        })
    }
}

impl AxumUpgrade {
    /// Returns the response that opens the socket. A page of another origin gets 403, and a request that is no
    /// WebSocket's handshake gets 426, or 421 if its referrer has another origin.
    pub fn serve<B>(self, socket: Socket<B>) -> Response {
        let no_handshake = || self.origins.no_handshake(&socket);
        let upgrade =
            self.origins.check(&socket).and_then(|()| self.upgrade.ok_or_else(no_handshake));
        let config = socket.config;
        let upgrade = upgrade.map(|upgrade| {
            upgrade
                .max_frame_size(MAX_MESSAGE)
                .max_message_size(MAX_MESSAGE)
                .read_buffer_size(READ_BUFFER)
                .write_buffer_size(WRITE_BUFFER)
                .on_upgrade(|socket| serve(config, Box::new(socket)))
        });
        upgrade.into_response()
    }
}

impl Transport for Box<WebSocket> {
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<Incoming, Close>> {
        Poll::Ready(match ready!(Pin::new(&mut **self).poll_next(cx)) {
            Some(Ok(Message::Text(text))) => Ok(Incoming::Text(text.into())),
            Some(Ok(Message::Ping(_))) => Ok(Incoming::Other),
            Some(Ok(Message::Pong(payload))) => Ok(Incoming::Pong(payload)),
            Some(Ok(Message::Close(frame))) => Err(Close::by_client(frame.map(|frame| frame.code))),
            None => Err(Close::CLIENT_LEFT),
            Some(Ok(Message::Binary(_)) | Err(_)) => Err(Close::UNREADABLE),
        })
    }

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Close>> {
        Pin::new(&mut **self).poll_ready(cx).map_err(|_| Close::CLIENT_LEFT)
    }

    fn write(&mut self, frame: Outgoing) -> Result<(), Close> {
        let message = match frame {
            Outgoing::Text(text) => Message::Text(text.try_into().map_err(|_| Close::FAILURE)?),
            Outgoing::Ping(payload) => Message::Ping(payload),
            Outgoing::Pong(payload) => Message::Pong(payload),
            Outgoing::Close(why) => Message::Close(Some(CloseFrame {
                code: why.code as u16,
                reason: why.reason().into(),
            })),
        };
        Pin::new(&mut **self).start_send(message).map_err(|_| Close::CLIENT_LEFT)
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Close>> {
        Pin::new(&mut **self).poll_flush(cx).map_err(|_| Close::CLIENT_LEFT)
    }
}

impl IntoResponse for ClientScript {
    fn into_response(self) -> Response {
        (Self::HEADERS, Self::SOURCE).into_response()
    }
}
