//! Serves a [`Socket`] with actix-web.

use std::cell::Cell;
use std::convert::Infallible;
use std::fmt;
use std::future::{Ready, ready};
use std::mem::take;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{self, Context, Poll};

use actix_web::body::BoxBody;
use actix_web::dev::Payload;
use actix_web::error::PayloadError;
use actix_web::http::header::HeaderValue;
use actix_web::{FromRequest, HttpRequest, HttpResponse, Responder, ResponseError as _, web};
use actix_ws::{CloseReason, Item, Message, MessageStream, ProtocolError, Session};
use bytes::Bytes;
use futures_core::Stream;
use futures_sink::Sink;

use crate::web::socket::admission::Origins;
use crate::web::socket::connection::{Incoming, Outgoing, Transport, serve};
use crate::web::socket::protocol::{Close, MAX_MESSAGE};
use crate::web::socket::{ClientScript, Socket};

/// How many bytes may arrive without completing a frame. One read may bring many frames, so this is more
/// than [`MAX_MESSAGE`].
const MAX_UNPARSED: usize = 1 << 20;

/// An argument of a handler of actix-web, which serves a [`Socket`]. Needs the feature `actix-ws`.
pub struct ActixUpgrade {
    request: HttpRequest,
    payload: Payload,
}

impl FromRequest for ActixUpgrade {
    type Error = Infallible;
    type Future = Ready<Result<Self, Infallible>>;

    fn from_request(request: &HttpRequest, payload: &mut Payload) -> Self::Future {
        ready(Ok(Self { request: request.clone(), payload: payload.take() }))
    }
}

impl ActixUpgrade {
    /// Returns the response that opens the socket. A page of another origin gets 403, and a request that is no
    /// WebSocket's handshake gets 426, or 421 if its referrer has another origin.
    pub fn serve<B>(self, socket: Socket<B>) -> HttpResponse {
        let Self { request, payload } = self;
        let origins = Origins::read(|name| request.headers().get(name).map(HeaderValue::as_bytes));
        if let Err(refusal) = origins.check(&socket) {
            return refusal.error_response();
        }
        let unparsed = Rc::<Cell<usize>>::default();
        let mut payload: Payload = Payload::Stream {
            payload: Box::pin(LimitedPayload { payload, unparsed: unparsed.clone() }),
        };
        let payload = web::Payload::from_request(&request, &mut payload).into_inner();
        let Ok((response, session, messages)) =
            payload.and_then(|payload| actix_ws::handle(&request, payload))
        else {
            return origins.no_handshake(&socket).error_response();
        };
        let messages = messages.max_frame_size(MAX_MESSAGE);
        let transport = ActixSocket { session, messages, unparsed, fragments: Vec::new() };
        actix_web::rt::spawn(serve(socket.config, Box::new(transport)));
        response
    }
}

impl fmt::Debug for ActixUpgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActixUpgrade").finish_non_exhaustive()
    }
}

/// actix-http buffers a whole frame before it checks the frame's size, even if that is a gigabyte.
struct LimitedPayload {
    payload: Payload,
    unparsed: Rc<Cell<usize>>,
}

impl Stream for LimitedPayload {
    type Item = Result<Bytes, PayloadError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.unparsed.get() > MAX_UNPARSED {
            return Poll::Ready(Some(Err(PayloadError::Overflow)));
        }
        let read = task::ready!(Pin::new(&mut self.payload).poll_next(cx));
        if let Some(Ok(bytes)) = &read {
            self.unparsed.update(|unparsed| unparsed + bytes.len());
        }
        // actix-ws would report a lost connection before the frames that have come with it.
        Poll::Ready(read.filter(Result::is_ok))
    }
}

struct ActixSocket {
    session: Session,
    messages: MessageStream,
    unparsed: Rc<Cell<usize>>,
    /// A copy of the unfinished text. actix-ws can join fragments too, but each keeps a whole buffer alive.
    fragments: Vec<u8>,
}

impl ActixSocket {
    fn on_fragment(&mut self, fragment: &[u8], is_last: bool) -> Result<Incoming, Close> {
        if self.fragments.len() + fragment.len() > MAX_MESSAGE {
            return Err(Close::UNREADABLE);
        }
        self.fragments.extend_from_slice(fragment);
        Ok(if is_last { Incoming::Text(take(&mut self.fragments).into()) } else { Incoming::Other })
    }
}

impl Transport for Box<ActixSocket> {
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<Incoming, Close>> {
        let message = task::ready!(Pin::new(&mut self.messages).poll_next(cx));
        let is_too_large = self.unparsed.replace(0) > MAX_UNPARSED;
        Poll::Ready(match message {
            Some(Ok(Message::Text(text))) => Ok(Incoming::Text(text.into_bytes())),
            Some(Ok(Message::Continuation(Item::FirstText(part) | Item::Continue(part)))) => {
                self.on_fragment(&part, false)
            }
            Some(Ok(Message::Continuation(Item::Last(part)))) => self.on_fragment(&part, true),
            Some(Ok(Message::Ping(payload))) => Ok(Incoming::Ping(payload)),
            Some(Ok(Message::Pong(payload))) => Ok(Incoming::Pong(payload)),
            Some(Ok(Message::Close(frame))) => {
                Err(Close::by_client(frame.map(|frame| frame.code.into())))
            }
            None => Err(Close::CLIENT_LEFT),
            // A proxy may have closed only this direction, and would pass a final close code on.
            Some(Err(ProtocolError::Io(_))) if !is_too_large => Err(Close::CLIENT_LEFT),
            Some(_) => Err(Close::UNREADABLE),
        })
    }

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Close>> {
        Pin::new(&mut self.session).poll_ready(cx).map_err(|_| Close::CLIENT_LEFT)
    }

    fn write(&mut self, frame: Outgoing) -> Result<(), Close> {
        let message = match frame {
            Outgoing::Text(text) => Message::Text(text.try_into().map_err(|_| Close::FAILURE)?),
            Outgoing::Ping(payload) => Message::Ping(payload),
            Outgoing::Pong(payload) => Message::Pong(payload),
            Outgoing::Close(why) => Message::Close(Some(CloseReason {
                code: (why.code as u16).into(),
                description: Some(why.reason().into()),
            })),
        };
        Pin::new(&mut self.session).start_send(message).map_err(|_| Close::CLIENT_LEFT)
    }

    /// The connection's own task writes the frames.
    fn poll_flush(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Close>> {
        Poll::Ready(Ok(()))
    }
}

impl Responder for ClientScript {
    type Body = BoxBody;

    fn respond_to(self, _: &HttpRequest) -> HttpResponse {
        let [kind, caching] = Self::HEADERS;
        HttpResponse::Ok().insert_header(kind).insert_header(caching).body(Self::SOURCE)
    }
}
