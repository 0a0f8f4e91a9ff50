//! A nest and an actix-web server in one process.
//!
//! ```sh
//! cargo run -p web-server -- 127.0.0.1:8080 127.0.0.1:7101                  # the first server
//! cargo run -p web-server -- 127.0.0.1:8081 127.0.0.1:7102 127.0.0.1:7101   # the second; its seed is the first
//! curl -X POST http://127.0.0.1:8080/visit                           # adds one to the count that both share
//! curl http://127.0.0.1:8080/live                                    # a response that never ends
//! ```
//!
//! To keep strangers out of the flock, give all servers the same key in the environment variable
//! `FLOCK_KEY`. You can generate one with `openssl rand -hex 32`. With a key, nests may also use
//! addresses that other machines can reach.
//!
//! Probes and metrics are at `/flock/ready` and `/flock/metrics`. With `FLOCK_TOKEN` set (`openssl
//! rand -hex 16`), the live page is at `/flock/`.
//!
//! SIGTERM shuts a server down without failing any request that it has accepted. The counter moves
//! to another server with its count.

use std::time::Duration;

use actix_web::{App, HttpResponse, HttpServer, web};
use anyhow::Context as _;
use flock_actix::Flock;
use futures_util::stream;
use web::{Bytes, Data};
use crate::programs::web_server_lib::{VISITS, Visit, Visits};

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    let mut words = std::env::args().skip(1);
    let usage = "usage: web-server HTTP-ADDRESS NEST-ADDRESS [SEED]...";
    let (address, nest) = words.next().zip(words.next()).context(usage)?;
    let flock = crate::programs::web_server_lib::builder()?.bind(nest).seeds(words).species::<Visits>().join().await?;
    flock.start_or_get::<Visits>(VISITS, ()).await?;
    let nest = flock.address().context("the nest has no address")?;

    let shared = Data::new(flock.clone());
    let app = move || {
        let app = App::new().app_data(shared.clone()).service(shared.http_scope("/flock"));
        app.route("/visit", web::post().to(visit)).route("/live", web::get().to(live))
    };
    let server = HttpServer::new(app).bind(address)?;
    println!(
        "nest {nest} http {}",
        server.addrs().first().context("the HTTP server has no address")?
    );

    server.shutdown_timeout(5).run().await?; // returns after SIGTERM, once accepted requests are answered
    flock.leave().await?;
    Ok(())
}

async fn visit(flock: Data<Flock>) -> actix_web::Result<String> {
    let visits =
        flock.bird::<Visits>(VISITS).map_err(actix_web::error::ErrorInternalServerError)?;
    let count = visits.send(Visit).await.map_err(actix_web::error::ErrorServiceUnavailable)?;
    Ok(count.to_string())
}

/// Sends an event every 100 ms until the client or the server closes the connection.
async fn live() -> HttpResponse {
    let ticks = stream::unfold((), async |()| {
        actix_web::rt::time::sleep(Duration::from_millis(100)).await;
        Some((Ok::<_, actix_web::Error>(Bytes::from_static(b"data: tick\n\n")), ()))
    });
    HttpResponse::Ok().content_type("text/event-stream").streaming(ticks)
}
