//! An actix-web service with one durable bird per room. README.md lists the environment variables.

mod room;

use std::env;
use std::process::ExitCode;
use std::time::Duration;

use actix_web::{App, HttpServer, post, web};
use anyhow::{Context, bail};
use flock_actix::nests::Settings;
use flock_actix::prelude::*;
use flock_actix::web::HttpResult;
use tracing_subscriber::EnvFilter;

use crate::programs::starter::room::{Room, RoomCalls};

/// Warnings from all crates, and also the events of Flock and of this crate.
const LOG_FILTER: &str = concat!("warn,flock_actix=info,", env!("CARGO_CRATE_NAME"), "=info");

#[post("/rooms/{id}/{user}")]
async fn join(flock: web::Data<Flock>, path: web::Path<(u64, String)>) -> HttpResult<String> {
    let (id, user) = path.into_inner();
    // `?` gives the client a status, such as 503, and the log the error's text.
    let users = flock.by_id::<Room>(id)?.join(user).await?;
    Ok(users.join(", ") + "\n")
}

#[actix_web::main]
async fn main() -> anyhow::Result<ExitCode> {
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(setting("RUST_LOG", LOG_FILTER)))
        .init();

    let nest = Flock::builder("starter")
        .species::<Room>()
        .app_version(env!("CARGO_PKG_VERSION"))
        .worker_per_core()
        // Rooms answer from memory until that is short, instead of sleeping after a minute.
        .stay_awake()
        // Under overload, the requests that can't be answered in time get 503 at once.
        .shed_after(Duration::from_millis(200))
        // Nests that share a store find each other through it.
        .store("sqlite:starter.db")
        .bind("127.0.0.1:7101")
        .http("127.0.0.1:9101")
        // FLOCK_STORE, FLOCK_BIND, FLOCK_PAGE and the other variables replace these defaults.
        .settings(Settings::from_env()?);

    match env::args().nth(1).as_deref() {
        None => serve(nest.join().await?).await.map(|()| ExitCode::SUCCESS),
        // Run this before each deploy. It only reads the store.
        Some("--check") => {
            let report = nest.check().await?;
            println!("{report}");
            Ok(report.exit_code())
        }
        Some(other) => bail!("unknown argument {other:?}; pass `--check`, or none"),
    }
}

async fn serve(flock: Flock) -> anyhow::Result<()> {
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

fn setting(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.into())
}
