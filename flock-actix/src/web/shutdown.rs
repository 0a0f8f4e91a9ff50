//! Ends server-sent events and sockets when the web server shuts down.

use std::future::pending;
use std::time::Duration;

use tokio::time::timeout;

use crate::base::runtime::signals::Signals;
use crate::engine::feeds::Feeds;
use crate::engine::flock::Flock;

const LAST_COMMANDS_WITHIN: Duration = Duration::from_secs(5);

/// # Shutting down a web server
impl Flock {
    /// Returns a future for a web server's graceful shutdown. After SIGTERM or SIGINT, it
    /// [ends this nest's streams](Self::end_streams) and resolves. The server then only waits for ordinary
    /// requests. A second signal ends the process.
    ///
    /// Before it resolves, it waits up to 5 s for the commands that sockets have received, because their
    /// clients may not return.
    ///
    /// ```ignore
    /// HttpServer::new(app).shutdown_signal(flock.shutdown_signal()).bind(address)?.run().await?;
    /// // or: axum::serve(listener, app).with_graceful_shutdown(flock.shutdown_signal()).await?;
    /// flock.leave().await?;
    /// ```
    ///
    /// # Panics
    /// Outside a runtime of tokio.
    pub fn shutdown_signal(&self) -> impl Future<Output = ()> + Send + use<> {
        // Listen now, because a signal may come before the server first polls the future.
        let signals = Signals::listen();
        let streams = Feeds::of(self.plane()).streams.clone();
        async move {
            match signals {
                Ok(mut signals) => {
                    let signal = signals.next().await;
                    tracing::info!("{signal}: ending streams and sockets, and finishing requests");
                    // Dropping the listener would let this same signal end the process, if its handlers
                    // are still running on another thread.
                    tokio::spawn(async move {
                        let signal = signals.next().await;
                        tracing::warn!("{signal} again: ending the process");
                        std::process::exit(1);
                    });
                }
                Err(error) => {
                    tracing::error!(
                        "a signal will end the process at once, as it can't listen: {error}"
                    );
                    pending::<()>().await;
                }
            }
            streams.end();
            let last_commands = async {
                streams.open_sockets.until_none().await;
                streams.finishing_sockets.until_none().await;
            };
            let _ = timeout(LAST_COMMANDS_WITHIN, last_commands).await;
        }
    }

    /// Ends all server-sent events and sockets of this nest, also those that begin later. Their clients
    /// connect again. Call it when your web server begins to shut down, unless you use
    /// [`shutdown_signal`](Self::shutdown_signal). Calls and other followers go on. A socket first gets up to 2 s
    /// to answer its commands.
    pub fn end_streams(&self) {
        Feeds::of(self.plane()).streams.end();
    }
}
