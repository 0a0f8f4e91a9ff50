//! Tests of WebSockets. Most run in virtual time, with axum and a client that talk through memory.
//!
//! - `desk`: their bird. `bench`: their servers. `client`: speaks the protocol.
//! - `commands`: order, keys and acknowledgements. `repeats`: commands that don't pass their key on. `history`: logs.
//! - `owners`: a client stays with its user. `leaving`: its last commands. `purchases`: transactions and their errors.
//! - `privacy`: private events and revocations. `signals`: cursors and transient events.
//! - `limits`: clients that are too slow, too fast or wrong.
//! - `released`: the frames of version 1 of the protocol.
//! - `scenarios`: all of that together, under random faults.
//! - `servers`: actix-web and axum as processes. `adapters`: what each of them must do itself.
//! - `site`: those servers behind nginx. `proxy`: the manual's configuration of nginx.
//! - `browsers`, `node`: the client in Chromium and in Node.js. `package`: the same through npm, Vite, React and Vue.
//! - `figures`: sockets on the live page. `guide`: the code that the manual quotes.

#[cfg(unix)]
mod adapters;
mod bench;
#[cfg(unix)]
mod browsers;
mod client;
mod commands;
mod desk;
mod figures;
mod guide;
mod history;
mod leaving;
mod limits;
#[path = "../common/log.rs"]
mod log;
#[cfg(unix)]
mod node;
mod owners;
#[cfg(unix)]
mod package;
mod privacy;
#[cfg(unix)]
mod proxy;
mod purchases;
mod released;
mod repeats;
mod scenarios;
#[cfg(unix)]
mod servers;
mod signals;
#[cfg(unix)]
mod site;

use std::sync::OnceLock;

use harness::PATIENCE;

use crate::log::Log;

/// The warnings that this thread has logged since the first call.
fn warnings() -> String {
    static LOG: OnceLock<Log> = OnceLock::new();
    let log = LOG
        .get_or_init(|| Log::of(|metadata| *metadata.level() <= tracing::Level::WARN).installed());
    log.lines_of_this_thread().join("\n")
}
