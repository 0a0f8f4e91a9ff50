//! Chat rooms with history, presence and an assistant. Browsers can connect to any nest.
//!
//! - `room`: the durable bird.
//! - `assistant`: the job that answers a question. `model`: the mock that it asks.
//! - `socket`: connects one browser's WebSocket to a room.
//! - `history`: serves older lines.
//! - `page`: serves the files in the folder `page`.

mod assistant;
mod history;
mod model;
mod page;
mod room;
mod socket;

use std::env;
use std::time::Duration;

use actix_web::{App, HttpServer, web};
use anyhow::{Context as _, Result, bail};
use flock_actix::Flock;
use flock_actix::nests::Settings;
use flock_actix::web::client_script;

use crate::room::Room;

#[actix_web::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).init();
    let args: Vec<_> = env::args().skip(1).collect();
    let (name, address) = match &args[..] {
        [] => ("nest-1", "127.0.0.1:8081"),
        [name, address] => (name.as_str(), address.as_str()),
        _ => bail!("usage: chat [NEST-NAME HTTP-ADDRESS]"),
    };
    let listener = std::net::TcpListener::bind(address)
        .with_context(|| format!("can't listen on {address}"))?;

    let flock = Flock::builder("chat")
        .species::<Room>()
        .name(name)
        .shed_after(Duration::from_millis(200))
        .store("sqlite:chat.db") // nests that share a store find each other through it
        .settings(Settings::from_env()?) // FLOCK_STORE and the other variables
        .join()
        .await?;
    println!("{name} serves http://{}", listener.local_addr()?);

    let data = web::Data::new(flock.clone());
    let app = move || {
        let app =
            App::new().app_data(data.clone()).route("/flock.js", web::get().to(client_script));
        app.service((socket::open, history::older, page::file))
    };
    // The signal ends the sockets of `/live`, and lets requests finish.
    let server = HttpServer::new(app).shutdown_signal(flock.shutdown_signal());
    server.listen(listener)?.run().await?;
    flock.leave().await?; // hands the rooms over to the other nests
    Ok(())
}
