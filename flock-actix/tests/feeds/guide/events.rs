//! Server-sent events, as `docs/build/feeds.md` shows them.

use super::board::{Board, Cards};

use actix_web::{App, HttpResponse, HttpServer, error, get, web};
use flock_actix::{Flock, feeds::FollowError};
use futures_util::StreamExt;

#[get("/boards/{id}/live/{user}")]
async fn live(
    flock: web::Data<Flock>,
    path: web::Path<(u64, String)>,
) -> actix_web::Result<HttpResponse> {
    let (id, user) = path.into_inner(); // a real service takes the user from its session
    let board = flock.by_id::<Board>(id).map_err(error::ErrorBadRequest)?;
    let items = board.follow(Cards {}).present_as(&user, ()).await.map_err(|why| match why {
        FollowError::BadPresence(_) => error::ErrorBadRequest(why),
        _ => error::ErrorServiceUnavailable("the board isn't available"),
    })?;
    let lines = items
        .map(|item| serde_json::to_string(&item).map(|json| format!("data: {json}\n\n").into()));
    Ok(HttpResponse::Ok().content_type("text/event-stream").streaming(lines))
}

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    let flock =
        Flock::builder("boards").store("sqlite:boards.db").species::<Board>().join().await?;
    let data = web::Data::new(flock.clone());
    HttpServer::new(move || App::new().app_data(data.clone()).service(live))
        .h1_allow_half_closed(false) // or a closed tab stays present until the next events
        .shutdown_timeout(1) // the streams never end by themselves
        .bind("127.0.0.1:8080")?
        .run()
        .await?;
    flock.leave().await?;
    Ok(())
}
