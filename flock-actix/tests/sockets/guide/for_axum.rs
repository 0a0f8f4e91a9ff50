use super::socket::socket;
use super::user_of;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::{any, get};
use flock_actix::Flock;
use flock_actix::web::{AxumUpgrade, HttpResult, client_script};

pub fn routes() -> Router<Flock> {
    // `any`, because over HTTP/2 a handshake has the method CONNECT.
    Router::new().route("/flock.js", get(client_script)).route("/rooms/{id}", any(room))
}

async fn room(
    State(flock): State<Flock>,
    Path(id): Path<u64>,
    headers: HeaderMap,
    upgrade: AxumUpgrade,
) -> HttpResult<Response> {
    let user = user_of(headers.get("cookie").map(|it| it.as_bytes()))?; // your login
    Ok(upgrade.serve(socket(&flock.by_id(id)?, &user)))
}
