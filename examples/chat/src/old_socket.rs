//! The route `/socket`, for pages that were loaded from version 0.1.4 or older. The present page doesn't use it.
//!
//! The browser sends [`Say`]s. It gets the items of the room's feed as they are, and [`Notice`]s.

use std::convert::Infallible;
use std::time::Duration;

use actix_web::http::header::ORIGIN;
use actix_web::{HttpRequest, HttpResponse, error, get, rt, web};
use actix_ws::{AggregatedMessage, AggregatedMessageStream, CloseCode, CloseReason, Session};
use flock_actix::{BirdRef, Flock};
use serde::Serialize;
use tokio::time::{interval, timeout};

use crate::room::{History, Room, RoomCalls};
use crate::socket::{Say, Visitor};

const MAX_MESSAGE_BYTES: usize = 8 * 1024;
const PING_EVERY: Duration = Duration::from_secs(10);
/// A browser that doesn't answer the pings for this long is gone.
const MAX_SILENCE: Duration = Duration::from_secs(30);

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Notice {
    /// Shows the page that the connection works, because scripts can't see pings.
    Alive {},
    Stored {
        id: String,
    },
    Refused {
        id: String,
        why: String,
    },
    /// The line may or may not be stored. The page sends it again.
    Failed {
        id: String,
    },
}

/// The result of a loop that serves a connection. The loop ends only with a reason to close it.
type Ended = Result<Infallible, CloseReason>;

#[get("/socket")]
pub(crate) async fn open(
    flock: web::Data<Flock>,
    visitor: web::Query<Visitor>,
    request: HttpRequest,
    body: web::Payload,
) -> actix_web::Result<HttpResponse> {
    if !is_own_page(&request) {
        return Err(error::ErrorForbidden("the page comes from another site"));
    }
    let (response, session, messages) = actix_ws::handle(&request, body)?;
    let messages = messages.max_frame_size(MAX_MESSAGE_BYTES).aggregate_continuations();
    let messages = messages.max_continuation_size(MAX_MESSAGE_BYTES);
    rt::spawn(async move {
        let Err(reason) = serve(&flock, &visitor, &session, messages).await;
        let _ = timeout(MAX_SILENCE, session.close(Some(reason))).await;
    });
    Ok(response)
}

/// Browsers let the pages of any site open a WebSocket, and only say which site it is.
fn is_own_page(request: &HttpRequest) -> bool {
    request.headers().get(ORIGIN).is_none_or(|origin| {
        let host = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
        host.is_some_and(|(_, host)| host == request.connection_info().host())
    })
}

async fn serve(
    flock: &Flock,
    visitor: &Visitor,
    session: &Session,
    messages: AggregatedMessageStream,
) -> Ended {
    let room = visitor.room(flock).map_err(|why| refusal(&why.to_string()))?;
    let name = &visitor.name;
    tokio::select! {
        ended = follow(&room, name, flock.name(), session.clone()) => ended,
        ended = listen(&room, name, messages, session.clone()) => ended,
        ended = ping(session.clone()) => ended,
    }
}

/// The person is present in the room for as long as this runs.
async fn follow(room: &BirdRef<Room>, name: &str, nest: &str, mut session: Session) -> Ended {
    let following = room.follow(History {}).present_as(name, nest.to_owned()).await;
    let mut following = following.map_err(|error| {
        tracing::warn!(room = %room.name(), %error, "can't follow the room");
        CloseCode::Again
    })?;
    while let Some(item) = following.next().await {
        send(&mut session, &item).await?;
    }
    Err(CloseCode::Again.into())
}

async fn listen(
    room: &BirdRef<Room>,
    name: &str,
    mut messages: AggregatedMessageStream,
    mut session: Session,
) -> Ended {
    let unreadable = || refusal("A message is JSON with an id and a text, of up to 8 KiB.");
    while let Ok(Some(message)) = timeout(MAX_SILENCE, messages.recv()).await {
        match message.map_err(|_| unreadable())? {
            AggregatedMessage::Text(json) => {
                let message = serde_json::from_str(&json).map_err(|_| unreadable())?;
                send(&mut session, &say(room, name, message).await).await?;
            }
            AggregatedMessage::Ping(bytes) => drop(session.pong(&bytes).await),
            AggregatedMessage::Pong(_) => {}
            AggregatedMessage::Binary(_) => return Err(unreadable()),
            AggregatedMessage::Close(_) => break,
        }
    }
    Err(CloseCode::Normal.into())
}

async fn say(room: &BirdRef<Room>, name: &str, Say { id, text }: Say) -> Notice {
    match room.say(id.clone(), name.into(), text).await {
        Ok(Ok(())) => Notice::Stored { id },
        Ok(Err(why)) => Notice::Refused { id, why: why.to_string() },
        Err(error) => {
            tracing::warn!(room = %room.name(), %error, "a line may not be stored");
            Notice::Failed { id }
        }
    }
}

async fn ping(mut session: Session) -> Ended {
    let mut ticks = interval(PING_EVERY);
    loop {
        ticks.tick().await;
        session.ping(b"").await.map_err(|_| CloseCode::Away)?;
        send(&mut session, &Notice::Alive {}).await?;
    }
}

async fn send(session: &mut Session, message: &impl Serialize) -> Result<(), CloseCode> {
    let json = serde_json::to_string(message).map_err(|_| CloseCode::Error)?;
    session.text(json).await.map_err(|_| CloseCode::Away)
}

/// The page shows this reason, and doesn't connect again.
fn refusal(why: &str) -> CloseReason {
    (CloseCode::Policy, why).into()
}
