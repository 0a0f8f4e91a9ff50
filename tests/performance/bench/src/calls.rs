//! What the benches `users` and `peers` share: calls between two processes over loopback, and two
//! baselines that use plain TCP without Flock.
//!
//! - `raw`: the baselines. In `loop`, frames go back and forth over one connection. In `chan`, many
//!   callers share one connection, and each waits for its own answer.
//! - `birds`: the same number of calls to birds.
//! - `casts`: casts to those birds.
//! - `echo`: the bird that is called, and its process.
//! - `meter`: measures rates, latencies, CPU time and memory.

pub(super) mod birds;
pub(super) mod casts;
pub(super) mod echo;
pub(super) mod meter;
pub(super) mod raw;

use std::time::Duration;

/// The subcommand that makes this program run as the nest that receives the calls.
pub(super) const AS_CALLEE: &str = "callee-under-test";

/// The first argument that makes this program echo frames.
pub(super) const AS_ECHO: &str = "echo-under-test";

/// Duration of the warm-up before each measurement. It lets both processes adapt their batch sizes.
pub(super) const WARM: Duration = Duration::from_millis(100);

/// The number of birds that the calls are spread over.
pub(super) const BIRDS: usize = 1024;

/// Runs this program as the called nest or as the TCP echo server, until the bench ends. `word`,
/// the program's first argument, selects which. Returns `None` for any other `word`.
pub(super) fn play(word: &str) -> Option<anyhow::Result<()>> {
    let serve = match word {
        AS_CALLEE => echo::serve,
        AS_ECHO => raw::serve,
        _ => return None,
    };
    Some(echo::end_with_the_parent().and_then(|()| serve()))
}
