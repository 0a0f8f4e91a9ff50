//! How these tests bear a busy machine.

use std::time::Duration;

/// Time limit for a wait whose length doesn't matter. A nest must answer a command within 40 s.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

const ATTEMPTS: usize = 5;

/// Repeats a scenario that says something only if it runs in time, until it does.
///
/// `attempt` returns an error if it was too slow. A busy machine causes that now and then, and a
/// slow nest each time. For anything else that is wrong, it panics, and isn't repeated.
#[track_caller]
pub(crate) fn once_in_time(mut attempt: impl FnMut() -> Result<(), String>) {
    for _ in 0..ATTEMPTS {
        match attempt() {
            Ok(()) => return,
            Err(late) => println!("too slow: {late}"),
        }
    }
    panic!("each of {ATTEMPTS} attempts was too slow");
}

pub(crate) fn within(limit: Duration, took: Duration, what: &str) -> Result<(), String> {
    println!("{what} took {took:?}");
    if took < limit { Ok(()) } else { Err(format!("{what} may take only {limit:?}")) }
}
