//! Durable counters over HTTP, for comparisons with other systems under a load generator.
//!
//! `durable-counter STORE` listens on 127.0.0.1:8080, or on the address in `WEB`.
//! `POST /counter/ID` adds one, and answers the new value once it is committed.

use actix::prelude::*;
use actix_web::error::{ErrorBadRequest, ErrorServiceUnavailable};
use actix_web::{App, HttpServer, post, web};
use anyhow::Context as _;
use flock_actix::birds::ById;
use flock_actix::{Bird, Flock, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Add;

struct Counter(Stored<u64>);

bird!(Counter as "counter", durable { Add });

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Bird for Counter {
    type Args = String;

    async fn hatch(_: String, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.state()?))
    }
}

impl ById for Counter {
    const PREFIX: &str = "counter-";
}

impl Handler<Add> for Counter {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        let mut count = self.0.write();
        *count += 1;
        *count
    }
}

#[post("/counter/{id}")]
async fn add(flock: web::Data<Flock>, id: web::Path<String>) -> actix_web::Result<String> {
    let counter = flock.by_id::<Counter>(id.as_str()).map_err(ErrorBadRequest)?;
    Ok(counter.send(Add).await.map_err(ErrorServiceUnavailable)?.to_string())
}

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    let store = std::env::args().nth(1).context("usage: durable-counter STORE")?;
    let flock = Flock::builder("counters").store(store).species::<Counter>().join().await?;
    let data = web::Data::new(flock.clone());
    let server = HttpServer::new(move || App::new().app_data(data.clone()).service(add))
        .bind(std::env::var("WEB").unwrap_or_else(|_| "127.0.0.1:8080".into()))?;
    server.addrs().iter().for_each(|address| println!("http://{address}"));
    server.run().await?;
    flock.leave().await?;
    Ok(())
}
