//! A rate limiter as actix-web middleware. All servers share one limit for each API key.
//!
//! - `bucket`: the bird.
//! - `middleware`: asks the bird before each request.
//! - `demo`: three servers, `kill -9` and a network partition.
//! - `bench`: measures the time that the middleware adds.

mod bench;
mod bucket;
mod demo;
mod middleware;

use std::num::NonZeroU32;
use std::rc::Rc;
use std::str::FromStr;
use std::time::Duration;

use actix_web::middleware::from_fn;
use actix_web::{App, HttpServer, web};
use anyhow::{Context as _, Result, bail};
use flock_actix::Flock;

use crate::bucket::{Bucket, Limit};
use crate::middleware::{Fail, Limiter};

fn main() -> Result<()> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => demo::run(),
        ["bench"] => bench::run(),
        ["serve", name, http, nest, ref seeds @ ..] => serve(name, http, nest, seeds),
        _ => bail!("usage: limiter [bench | serve NAME HTTP-ADDRESS NEST-ADDRESS [SEED]...]"),
    }
}

#[actix_web::main]
async fn serve(name: &str, http: &str, nest: &str, seeds: &[&str]) -> Result<()> {
    let per = Duration::from_secs(setting::<NonZeroU32>("LIMIT_SECONDS", "60")?.get().into());
    let limit = Limit { requests: setting("LIMIT_REQUESTS", "5")?, per };
    let deadline = Duration::from_millis(setting("LIMIT_DEADLINE_MS", "100")?);
    let nest = Flock::builder("limiter").name(name).bind(nest).seeds(seeds.iter().copied());
    // The idle timeout equals the refill time (`per`), so a bucket is full by the time it stops.
    // Stopping it sooner would give its API key extra tokens, because a new bucket starts full.
    let flock = nest.species::<Bucket>().idle_after::<Bucket>(per).join().await?;

    let shared = flock.clone();
    let app = move || {
        let limited = |fail| {
            let limiter = Rc::new(Limiter { flock: shared.clone(), limit, deadline, fail });
            from_fn(move |request, next| limiter.clone().handle(request, next))
        };
        App::new()
            .route("/free", web::get().to(hello))
            .route("/open", web::get().to(hello).wrap(limited(Fail::Open)))
            .route("/closed", web::get().to(hello).wrap(limited(Fail::Closed)))
    };
    let server = HttpServer::new(app).bind(http)?;
    println!("http://{}", server.addrs()[0]);
    harness::attach(&flock); // only for the demonstration

    server.run().await?;
    flock.leave().await?;
    Ok(())
}

async fn hello() -> &'static str {
    "hello\n"
}

fn setting<T: FromStr>(variable: &str, default: &str) -> Result<T> {
    let text = std::env::var(variable).unwrap_or_else(|_| default.into());
    text.parse().ok().with_context(|| format!("{variable} must be a positive integer, not {text}"))
}
