//! A nest with an actix-web server. Both have one thread for each core, as in the starter.
//!
//! `/free` calls no bird, `/echo/BIRDS` calls one of that many in turn, and `/work/STEPS` makes one
//! of them compute.

use std::cell::Cell;

use actix_web::error::{ErrorBadRequest, ErrorServiceUnavailable};
use actix_web::{App, HttpServer, get, web};
use flock_actix::{BirdRef, Flock};

use super::BYTES;
use crate::calls::BIRDS;
use crate::calls::birds::{STRIDE, start_birds};
use crate::calls::echo::{self, Echo, FLOCK, Ping, Work};

/// The subcommand that makes this program run as the server.
pub(super) const AS_SERVER: &str = "server-under-test";

/// The environment variable with the address of the nest that runs the birds. Without it, the
/// server runs them itself.
pub(super) const SEED: &str = "FLOCK_BENCH_SEED";

pub(crate) fn play(word: &str) -> Option<anyhow::Result<()>> {
    let serve = || actix_web::rt::System::new().block_on(serve());
    (word == AS_SERVER).then(|| echo::end_with_the_parent().and_then(|()| serve()))
}

async fn serve() -> anyhow::Result<()> {
    let mut nest = flock_tests::builder(FLOCK)?.name("server").species::<Echo>().worker_per_core();
    if let Ok(seed) = std::env::var(SEED) {
        nest = nest.seeds([seed]).weight(0).join_only();
    }
    let flock = nest.join().await?;
    let birds = start_birds(&flock, 10 * BIRDS).await?;
    let names = birds.iter().map(|bird| bird.name().to_string()).collect::<Vec<_>>();
    let app = move || {
        let birds = Birds { flock: flock.clone(), names: names.clone(), next: Cell::new(0) };
        App::new().app_data(web::Data::new(birds)).service((free, ping, work))
    };
    let server = HttpServer::new(app).bind("127.0.0.1:0")?;
    server.addrs().iter().for_each(|address| println!("{address}"));
    Ok(server.run().await?)
}

/// The birds, for one thread of the server.
struct Birds {
    flock: Flock,
    names: Vec<String>,
    next: Cell<usize>,
}

impl Birds {
    /// Looks up the next of the first `among` birds by its name.
    fn next(&self, among: usize) -> actix_web::Result<BirdRef<Echo>> {
        self.next.set((self.next.get() + STRIDE) % among.clamp(1, self.names.len()));
        self.flock.bird(&self.names[self.next.get()]).map_err(ErrorBadRequest)
    }
}

#[get("/free/{_}")]
async fn free(_: web::Data<Birds>, _: web::Path<usize>) -> Vec<u8> {
    vec![7; BYTES]
}

#[get("/echo/{birds}")]
async fn ping(birds: web::Data<Birds>, among: web::Path<usize>) -> actix_web::Result<Vec<u8>> {
    let pong = birds.next(*among)?.send(Ping { n: 1, data: vec![7; BYTES] }).await;
    Ok(pong.map_err(ErrorServiceUnavailable)?.data)
}

#[get("/work/{steps}")]
async fn work(birds: web::Data<Birds>, steps: web::Path<u32>) -> actix_web::Result<String> {
    let result = birds.next(BIRDS)?.send(Work(*steps)).await;
    Ok(result.map_err(ErrorServiceUnavailable)?.to_string())
}
