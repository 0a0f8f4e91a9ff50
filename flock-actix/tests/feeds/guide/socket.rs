//! A WebSocket, as `docs/build/feeds.md` shows it.

use super::board::{Board, BoardCalls, Cards};

use actix_web::{HttpRequest, HttpResponse, error, get, web};
use actix_ws::Message::{Close, Ping, Text};
use flock_actix::Flock;

#[get("/boards/{id}/socket")]
async fn socket(
    flock: web::Data<Flock>,
    id: web::Path<u64>,
    request: HttpRequest,
    body: web::Payload,
) -> actix_web::Result<HttpResponse> {
    let (response, mut session, mut browser) = actix_ws::handle(&request, body)?;
    let board = flock.by_id::<Board>(*id).map_err(error::ErrorBadRequest)?;
    let mut items = board.follow(Cards {}).await.map_err(error::ErrorServiceUnavailable)?;
    actix_web::rt::spawn(async move {
        loop {
            tokio::select! {
                item = items.next() => match item {
                    Some(item) => session.text(serde_json::to_string(&item)?).await?,
                    None => break,
                },
                message = browser.recv() => match message {
                    Some(Ok(Text(card))) => board.add_card(card.to_string()).await?,
                    Some(Ok(Ping(bytes))) => session.pong(&bytes).await?,
                    Some(Ok(Close(_)) | Err(_)) | None => break,
                    Some(Ok(_)) => {}
                },
            }
        }
        anyhow::Ok(session.close(None).await?)
    });
    Ok(response)
}
