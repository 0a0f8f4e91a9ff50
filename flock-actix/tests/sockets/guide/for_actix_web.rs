use super::socket::socket;
use super::user_of;

use actix_web::web::{Data, Path, ServiceConfig, get};
use actix_web::{HttpRequest, HttpResponse};
use flock_actix::Flock;
use flock_actix::web::{ActixUpgrade, HttpResult, client_script};

pub fn routes(app: &mut ServiceConfig) {
    app.route("/flock.js", get().to(client_script)).route("/rooms/{id}", get().to(room));
}

async fn room(
    flock: Data<Flock>,
    id: Path<u64>,
    request: HttpRequest,
    upgrade: ActixUpgrade,
) -> HttpResult<HttpResponse> {
    let user = user_of(request.headers().get("cookie").map(|it| it.as_bytes()))?; // your login
    Ok(upgrade.serve(socket(&flock.by_id(*id)?, &user)))
}
