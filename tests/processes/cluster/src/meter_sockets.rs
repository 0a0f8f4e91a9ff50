//! Serves the sockets of `MeterBird`s with actix-web, from version 0.1.5 on. This code runs in the nest under test.

use std::net::SocketAddr;

use actix_web::web::{Data, Path, get};
use actix_web::{App, HttpResponse, HttpServer};
use flock_actix::Flock;
use flock_actix::web::{ActixUpgrade, Command, HttpError, HttpResult};

use crate::meter_bird::{Length, MeterBird, MeterBirdCalls as _};

/// Serves `/METER/USER` until the process ends.
pub(crate) fn serve(flock: &Flock) -> SocketAddr {
    let flock = Data::new(flock.clone());
    let app = move || App::new().app_data(flock.clone()).route("/{id}/{user}", get().to(open));
    let server = HttpServer::new(app).workers(1).disable_signals();
    let server = server.bind("127.0.0.1:0").expect("a port is free");
    let address = server.addrs()[0];
    tokio::spawn(server.run());
    address
}

async fn open(
    flock: Data<Flock>,
    path: Path<(u32, String)>,
    upgrade: ActixUpgrade,
) -> HttpResult<HttpResponse> {
    let (id, user) = path.into_inner();
    let follower = flock.by_id::<MeterBird>(id)?.follow(Length {}).present_as(&user, ());
    let socket = follower.socket(&user).commands(note).signals::<String>();
    Ok(upgrade.serve(socket.log("readings", |_: &i64, _| true)))
}

async fn note(Command { bird, body, key, .. }: Command<MeterBird, i64>) -> HttpResult<()> {
    bird.note(body).once(key).await?.map_err(|why| HttpError::new(422, why.to_string()))
}
