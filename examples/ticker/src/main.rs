//! Streams prices to each user as server-sent events. Clients can reconnect to any nest.
//!
//! - `ticker`: the bird.
//! - `store`: the positions in SQLite.
//! - `events`: the HTTP handler.
//! - `demo`: three servers, a client and `kill -9`.

mod demo;
mod events;
mod store;
mod ticker;

use actix_web::{App, HttpServer, web};
use anyhow::{Context as _, Result, bail};
use flock_actix::Flock;

use crate::store::Store;
use crate::ticker::{IDLE_AFTER, Ticker};

fn main() -> Result<()> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => demo::run(),
        ["serve", name, http, nest, ref seeds @ ..] => serve(name, http, nest, seeds),
        _ => bail!("usage: ticker [serve NAME HTTP-ADDRESS NEST-ADDRESS [SEED]...]"),
    }
}

#[actix_web::main]
async fn serve(name: &str, http: &str, nest: &str, seeds: &[&str]) -> Result<()> {
    let store =
        Store::open(&std::env::var("TICKER_DB").context("set TICKER_DB to the path of a file")?)?;
    let nest = Flock::builder("ticker").name(name).bind(nest).seeds(seeds.iter().copied());
    let flock =
        nest.species::<Ticker>().idle_after::<Ticker>(IDLE_AFTER).data(store).join().await?;

    let data = web::Data::new(flock.clone());
    let app = move || App::new().app_data(data.clone()).service(events::prices);
    let server = HttpServer::new(app).bind(http)?;
    println!("http://{}", server.addrs()[0]);
    harness::attach(&flock); // only for the demonstration

    server.shutdown_timeout(1).run().await?; // streams never end, so don't wait long for them
    flock.leave().await?;
    Ok(())
}
