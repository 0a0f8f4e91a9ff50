//! The program of `docs/actors/tutorial.md`, which quotes it.

mod counter;

use actix::Addr;
use actix_web::{App, HttpServer, get, post, web};
use flock_actix::web::{HttpError, HttpResult};
use flock_actix::{BirdRef, Call, Cast, Flock, Router, nests::Settings};

use crate::programs::counter::counter::{Add, Counter};

struct Site {
    router: Addr<Router>,
    visits: BirdRef<Counter>,
}

#[post("/visits")]
async fn count(site: web::Data<Site>) -> &'static str {
    site.router.do_send(Cast::new(&site.visits, Add(1))); // waits for nothing
    "thanks\n"
}

#[get("/visits")]
async fn total(site: web::Data<Site>) -> HttpResult<String> {
    let answer = site.router.send(Call::new(&site.visits, Add(0))).await;
    let visits = answer.map_err(|_| HttpError::new(503, "shutting down"))??;
    Ok(format!("{visits}\n"))
}

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let nest = Flock::builder("site").species::<Counter>();
    let flock = nest.settings(Settings::from_env()?).join().await?; // the variables FLOCK_*
    let (visits, _) = flock.start_or_get::<Counter>("visits", 0).await?;

    let site = web::Data::new(Site { router: flock.router(), visits });
    let app = move || App::new().app_data(site.clone()).service(count).service(total);
    let address = std::env::var("WEB").unwrap_or("127.0.0.1:8081".into());
    let server = HttpServer::new(app).shutdown_timeout(5).bind(address)?;
    println!("listening on {}", server.addrs()[0]);
    server.run().await?; // until Ctrl-C or SIGTERM
    flock.leave().await?; // hands the birds over to the other nests
    Ok(())
}

#[cfg(test)]
mod guide;
