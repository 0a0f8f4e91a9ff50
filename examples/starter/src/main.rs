//! An actix-web service with one durable bird per room. README.md lists the environment variables.

mod room;

use std::env;

use actix_web::error::{ErrorBadRequest, ErrorNotFound, ErrorServiceUnavailable};
use actix_web::{App, HttpServer, post, web};
use anyhow::Context;
use flock_actix::{Builder, CallError, ClusterKey, Flock};
use tracing_subscriber::EnvFilter;

use crate::room::{Join, Room};

/// Warnings from all crates, and also the events of Flock and of this crate.
const LOG_FILTER: &str = concat!("warn,flock_actix=info,", env!("CARGO_CRATE_NAME"), "=info");

#[post("/rooms/{id}/{user}")]
async fn join(
    flock: web::Data<Flock>,
    path: web::Path<(u64, String)>,
) -> actix_web::Result<String> {
    let (id, user) = path.into_inner();
    let room = flock.by_id::<Room>(id).map_err(ErrorBadRequest)?;
    match room.send(Join(user)).await {
        Ok(users) => Ok(users.join(", ") + "\n"),
        Err(error @ CallError::NoSuchBird) => Err(ErrorNotFound(error)),
        Err(error) => {
            tracing::warn!(room = id, %error, "a join has failed");
            Err(ErrorServiceUnavailable(error))
        }
    }
}

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(setting("RUST_LOG", LOG_FILTER)))
        .init();

    let flock = nest()?.species::<Room>().join().await?;

    let (data, address) = (web::Data::new(flock.clone()), setting("WEB", "127.0.0.1:8081"));
    let server = HttpServer::new(move || App::new().app_data(data.clone()).service(join));
    let served = async {
        let server =
            server.bind(&address).with_context(|| format!("can't listen on WEB={address}"))?;
        println!("try: curl -X POST http://{address}/rooms/7/ada");
        // Returns after SIGTERM or Ctrl-C.
        anyhow::Ok(server.shutdown_timeout(5).run().await?)
    };
    let outcome = served.await;
    // Hands this nest's birds over to the other nests.
    flock.leave().await?;
    outcome
}

/// Configures this process's nest from the environment.
fn nest() -> anyhow::Result<Builder> {
    let mut nest = Flock::builder("starter")
        // Nests that share a store find each other through it.
        .store(setting("FLOCK_STORE", "sqlite:starter.db"))
        .bind(setting("FLOCK_BIND", "127.0.0.1:7101"))
        .seeds(setting("FLOCK_SEEDS", "").split([',', ' ']).filter(|seed| !seed.is_empty()))
        .http(setting("FLOCK_PAGE", "127.0.0.1:9101"));
    if let Ok(name) = env::var("FLOCK_NEST") {
        nest = nest.name(name);
    }
    if let Ok(token) = env::var("FLOCK_TOKEN") {
        nest = nest.http_token(token);
    }
    if env::var_os("FLOCK_KEY").is_some() {
        nest = nest.key(ClusterKey::from_env("FLOCK_KEY")?);
    }
    Ok(nest)
}

fn setting(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.into())
}
