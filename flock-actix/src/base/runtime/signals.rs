//! Listens for SIGTERM and SIGINT, so that `Flock::run_until_signal` in `api/leave.rs` can leave
//! the flock gracefully.
//!
//! tokio never removes its signal handler. So after the last listener is dropped, the process would
//! ignore SIGTERM and Ctrl-C. To prevent that, this module installs a handler of its own, which
//! ends the process if a signal arrives while there is no listener.

use std::io;

#[cfg(unix)]
pub(crate) use unix::Signals;

#[cfg(unix)]
mod unix {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Arc, Mutex};

    use signal_hook::consts::{SIGINT, SIGTERM};
    use signal_hook::flag::register_conditional_default;
    use tokio::signal::unix::{Signal, SignalKind, signal};

    use crate::base::runtime::lock;
    use crate::base::runtime::signals::io;

    /// How many [`Signals`] exist in this process.
    struct Listeners {
        count: usize,
        /// Whether a signal ends the process. `None` until the handlers are installed.
        ends: Option<Arc<AtomicBool>>,
    }

    static LISTENERS: Mutex<Listeners> = Mutex::new(Listeners { count: 0, ends: None });

    /// Receives SIGTERM and SIGINT. Once the last `Signals` is dropped, these signals end the
    /// process again.
    pub(crate) struct Signals {
        terminate: Signal,
        interrupt: Signal,
    }

    impl Signals {
        pub(crate) fn listen() -> io::Result<Self> {
            let terminate = signal(SignalKind::terminate())?;
            let interrupt = signal(SignalKind::interrupt())?;
            let mut listeners = lock(&LISTENERS);
            let ends = match listeners.ends.take() {
                Some(ends) => ends,
                None => {
                    let ends = Arc::new(AtomicBool::new(false));
                    register_conditional_default(SIGTERM, ends.clone())?;
                    register_conditional_default(SIGINT, ends.clone())?;
                    ends
                }
            };
            ends.store(false, Ordering::SeqCst);
            *listeners = Listeners { count: listeners.count + 1, ends: Some(ends) };
            Ok(Self { terminate, interrupt })
        }

        /// Waits for the next signal and returns its name.
        pub(crate) async fn next(&mut self) -> &'static str {
            tokio::select! {
                _ = self.terminate.recv() => "SIGTERM",
                _ = self.interrupt.recv() => "SIGINT",
            }
        }
    }

    impl Drop for Signals {
        fn drop(&mut self) {
            let mut listeners = lock(&LISTENERS);
            listeners.count -= 1;
            if let Some(ends) = &listeners.ends {
                ends.store(listeners.count == 0, Ordering::SeqCst);
            }
        }
    }
}

#[cfg(not(unix))]
pub(crate) struct Signals;

#[cfg(not(unix))]
impl Signals {
    pub(crate) fn listen() -> io::Result<Self> {
        Ok(Self)
    }

    pub(crate) async fn next(&mut self) -> &'static str {
        if tokio::signal::ctrl_c().await.is_err() {
            // This process can't receive Ctrl-C, so wait for ever.
            std::future::pending::<()>().await;
        }
        "Ctrl-C"
    }
}
