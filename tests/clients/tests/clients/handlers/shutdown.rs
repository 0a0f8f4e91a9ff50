//! The graceful shutdown that the manual shows.

use std::time::Duration;

use axum::Router;
use flock_actix::Flock;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::timeout;

pub(super) async fn serve(flock: Flock, listener: TcpListener, app: Router) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let (stop, stopped) = oneshot::channel::<()>();
    let server = axum::serve(listener, app).with_graceful_shutdown(async { _ = stopped.await });
    let server = tokio::spawn(server.into_future());

    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    drop(stop); // the server accepts no more connections
    _ = timeout(Duration::from_secs(5), server).await; // requests finish, but streams stay open
    flock.leave().await?; // hands the birds over, and ends the streams
    Ok(())
}
