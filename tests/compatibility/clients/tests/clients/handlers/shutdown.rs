//! The graceful shutdown that the manual describes.

use axum::Router;
use flock_actix::Flock;
use tokio::net::TcpListener;

pub(super) async fn serve(flock: Flock, listener: TcpListener, app: Router) -> anyhow::Result<()> {
    axum::serve(listener, app).with_graceful_shutdown(flock.shutdown_signal()).await?;
    flock.leave().await?; // hands the birds over
    Ok(())
}
