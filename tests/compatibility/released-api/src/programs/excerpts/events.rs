//! Server-sent events, as `docs/durable/feeds.md` shows them.

use super::board::{Board, Cards};

use actix_web::web::{Data, Path};
use actix_web::{App, HttpServer, get};
use flock_actix::Flock;
use flock_actix::web::{HttpResult, Sse};

#[get("/boards/{id}/live/{user}")]
pub async fn live(flock: Data<Flock>, path: Path<(u64, String)>) -> HttpResult<Sse> {
    let (id, user) = path.into_inner(); // a real service takes the user from its session
    Ok(flock.by_id::<Board>(id)?.follow(Cards {}).present_as(&user, ()).await?.sse())
}

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    let flock =
        Flock::builder("boards").store("sqlite:boards.db").species::<Board>().join().await?;
    let data = Data::new(flock.clone());
    HttpServer::new(move || App::new().app_data(data.clone()).service(live))
        .h1_allow_half_closed(false) // or a closed tab stays present for two heartbeats
        .shutdown_signal(flock.shutdown_signal()) // ends the streams, and lets requests finish
        .bind("127.0.0.1:8080")?
        .run()
        .await?;
    flock.leave().await?;
    Ok(())
}
