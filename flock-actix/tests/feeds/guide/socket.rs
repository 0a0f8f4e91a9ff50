//! A WebSocket, as `docs/build/feeds.md` shows it.

use super::board::{Board, BoardCalls, Cards};

use std::time::{Duration, Instant};

use actix_web::http::header::ORIGIN;
use actix_web::web::{Data, Path, Payload};
use actix_web::{HttpRequest, HttpResponse, error, get, rt};
use actix_ws::AggregatedMessage::{Close, Ping, Text};
use flock_actix::Flock;
use flock_actix::web::HttpError;

#[get("/boards/{id}/socket")]
pub async fn socket(
    flock: Data<Flock>,
    id: Path<u64>,
    request: HttpRequest,
    body: Payload,
) -> actix_web::Result<HttpResponse> {
    // A page of any site can open a WebSocket, with the user's cookies.
    let own = format!("://{}", request.connection_info().host());
    if request.headers().get(ORIGIN).is_some_and(|it| !it.as_bytes().ends_with(own.as_bytes())) {
        return Err(error::ErrorForbidden("the page comes from another site"));
    }
    let (response, mut session, browser) = actix_ws::handle(&request, body)?;
    let mut browser = browser.aggregate_continuations().max_continuation_size(64 * 1024);
    let board = flock.by_id::<Board>(*id).map_err(HttpError::from)?;
    let mut items = board.follow(Cards {}).await?;
    let (mut pings, mut heard) = (rt::time::interval(Duration::from_secs(15)), Instant::now());
    rt::spawn(async move {
        while heard.elapsed() < Duration::from_secs(60) {
            tokio::select! {
                item = items.next() => match item {
                    Some(item) => session.text(serde_json::to_string(&item)?).await?,
                    None => break,
                },
                message = browser.recv() => match message {
                    Some(Ok(Text(card))) => board.add_card(card.to_string()).await?,
                    Some(Ok(Ping(bytes))) => session.pong(&bytes).await?,
                    Some(Ok(Close(_)) | Err(_)) | None => break,
                    Some(Ok(_)) => heard = Instant::now(), // browsers answer each ping
                },
                _ = pings.tick() => session.ping(b"").await?,
            }
        }
        anyhow::Ok(session.close(None).await?)
    });
    Ok(response)
}
