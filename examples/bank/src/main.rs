//! A bank with one durable bird for each account.
//!
//! - `account`: the bird, which approves or declines transfers, and sends the money.
//! - `api`: the HTTP handlers.
//! - `demo`: transfers during partitions and `kill -9`, and an audit.

mod account;
mod api;
mod demo;

use actix_web::{App, HttpServer, web};
use anyhow::{Context as _, Result, bail};
use flock_actix::Flock;

use crate::account::Account;

const USAGE: &str =
    "usage: bank [bench TRANSFERS CUTS KILLS | serve NAME HTTP-ADDRESS NEST-ADDRESS [SEED]...]";

fn main() -> Result<()> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => demo::run(10_000, 1, 1).map(drop),
        ["bench", transfers, cuts, kills] => {
            let [transfers, cuts, kills] =
                [transfers, cuts, kills].map(|n| n.parse().context(USAGE));
            println!("{}", demo::run(transfers?, cuts?, kills?)?);
            Ok(())
        }
        ["serve", name, http, nest, ref seeds @ ..] => serve(name, http, nest, seeds),
        _ => bail!(USAGE),
    }
}

#[actix_web::main]
async fn serve(name: &str, http: &str, nest: &str, seeds: &[&str]) -> Result<()> {
    let store = std::env::var("DATABASE_URL").unwrap_or_else(|_| "sqlite:bank.db".into());
    let nest = Flock::builder("bank").name(name).bind(nest).seeds(seeds.iter().copied());
    let flock = nest.store(store).species::<Account>().join().await?;

    let data = web::Data::new(flock.clone());
    let app =
        move || App::new().app_data(data.clone()).service((api::put_transfer, api::get_account));
    let server = HttpServer::new(app).bind(http)?;
    println!("http://{}", server.addrs()[0]);
    harness::attach(&flock); // only for the demonstration

    server.run().await?;
    flock.leave().await?;
    Ok(())
}
