//! The nest's own HTTP server. It runs on separate threads, so it stays responsive when birds block
//! the workers.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use flock_proto::Shown;

use crate::base::runtime::tasks;
use crate::engine::flock::Flock;
use crate::ops::http::{ErrorKind, Site};

/// Limits HTTP connections, so that they can't use up the file descriptors needed for links between
/// nests.
const MAX_CONNECTIONS: usize = 256;

/// Starts the HTTP server on its own thread. The server runs until the nest is shut down.
pub(crate) fn start(flock: Flock, site: Arc<Site>, listener: TcpListener) -> io::Result<()> {
    let running = flock.parts().server.subscribe();
    let run = move || {
        if let Err(error) = actix_rt::System::new().block_on(serve(&flock, site, listener)) {
            tracing::error!(nest = flock.name(), "the HTTP server has failed: {error}");
        }
        drop(running);
    };
    std::thread::Builder::new().name("flock-http".into()).spawn(run).map(drop)
}

async fn serve(flock: &Flock, site: Arc<Site>, listener: TcpListener) -> io::Result<()> {
    tracing::info!(
        nest = flock.name(),
        "serving the live page, probes and metrics at http://{}/",
        listener.local_addr()?
    );
    let (served, served_site, watched) = (flock.clone(), site.clone(), flock.clone());
    let server = HttpServer::new(move || {
        let scope = served_site.clone().scope(served.clone(), "", false);
        App::new().service(scope).default_service(web::to(not_found))
    });
    let server = server.workers(1).max_connections(MAX_CONNECTIONS).disable_signals();
    // actix-web has a timeout only for the first request of a connection. With keep-alive, stalled
    // clients could occupy all connections and lock out the probes.
    let server = server.keep_alive(None).listen(listener)?.run();
    let handle = server.handle();
    tasks::spawn_local(async move {
        watched.core().closed().await;
        // Give the event streams a moment to finish, then stop the server forcibly. actix-web's
        // graceful shutdown would take a whole second.
        let has_streams = || Arc::strong_count(&site.streams) > 1;
        for _ in (0..10).take_while(|_| has_streams()) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        handle.stop(false).await;
    });
    server.await
}

async fn not_found(request: HttpRequest) -> HttpResponse {
    let why = format!(
        "nothing is at {}; the page is at /, so a proxy must remove its prefix (nginx: end \
         `proxy_pass` with a slash)",
        Shown(request.path())
    );
    ErrorKind::UnknownPath.response(StatusCode::NOT_FOUND, why)
}
