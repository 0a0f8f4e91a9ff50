//! Runs a test and all of its nests on one simulated host.

use std::pin::Pin;
use std::time::{Duration, SystemTime};

use actix::System;
use flock_proto::Time;
use tokio::runtime::Builder;
use tokio::time::{Instant, timeout};

use crate::base::runtime::clock::SystemClock;
use crate::base::runtime::sockets::turmoil::{Host, Traffic};

/// A test that takes longer in virtual time fails, because it probably hangs.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// The seed of each test, unless the variable `SEED` has another.
const DEFAULT_SEED: u64 = 1;

/// The outcome of [`simulate`]. Equal seeds give equal runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Run<T> {
    /// What the test has returned.
    pub output: T,
    /// How much virtual time has passed.
    pub elapsed: Duration,
    /// What the nests have sent to each other.
    pub traffic: Traffic,
}

/// Runs a test with [`simulate`]. `#[simulated::test]` calls this function.
///
/// The variable `SEED` replaces the fixed seed. With `FLOCK_TESTS_REAL_TIME=1`, nothing is simulated, as with
/// `#[actix::test]`. Only then can a test find races between threads.
///
/// # Panics
/// If `SEED` isn't a number, or as [`simulate`] does.
pub fn run_test<F: Future>(test: F) -> F::Output {
    run_boxed(Box::pin(test))
}

/// Takes a trait object, so that the runtime's code isn't compiled again for each test.
fn run_boxed<T>(test: Pin<Box<dyn Future<Output = T> + '_>>) -> T {
    if std::env::var_os("FLOCK_TESTS_REAL_TIME").is_some_and(|value| value == "1") {
        return System::new().block_on(test);
    }
    let seed = std::env::var("SEED").map_or(DEFAULT_SEED, |seed| seed.parse().expect("a number"));
    let Run { output, elapsed, traffic } = simulate(seed, test);
    println!("simulated {elapsed:?} with seed {seed}: {traffic:?}");
    output
}

/// Runs `test` in virtual time, on the calling thread. The nests that it starts share a simulated host, and
/// take their network, clocks and randomness from it. The speed of the machine has no effect on the run.
///
/// Time jumps ahead whenever all tasks wait. So the test can't wait for another thread, as it would with
/// SQLite or the HTTP server. It must take the time from tokio or from [`now`].
///
/// # Panics
/// If the test takes more than ten minutes of virtual time, or opens a socket of tokio.
pub fn simulate<F: Future>(seed: u64, test: F) -> Run<F::Output> {
    simulate_within(TIME_LIMIT, seed, test)
}

/// Like [`simulate`], with another limit for the virtual time.
///
/// # Panics
/// If the test takes longer, or opens a socket of tokio.
pub fn simulate_within<F: Future>(limit: Duration, seed: u64, test: F) -> Run<F::Output> {
    let runtime = || Builder::new_current_thread().enable_time().start_paused(true).build();
    let system = System::with_tokio_rt(|| runtime().expect("it needs no resources"));
    system.block_on(async {
        let host = Host::boot_standalone(seed);
        let _default = host.make_default();
        let begun = Instant::now();
        let Ok(output) = timeout(limit, host.taking_time(test)).await else {
            panic!("the test still runs after {limit:?} of virtual time");
        };
        Run { output, elapsed: begun.elapsed(), traffic: host.traffic() }
    })
}

/// Whether the caller runs within [`simulate`].
pub fn is_simulated() -> bool {
    Host::of_this_thread().is_some()
}

/// The system time: that of the simulated host within [`simulate`], and otherwise that of the machine.
pub fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + SystemClock::default().read().since(Time::default())
}
