//! Tools for the tests of web pages: the live page, and the pages of the examples. All functions
//! panic if they fail.
//!
//! - `browser`: drives headless Chromium.
//! - `balancer`: gives a browser one address for changing servers.
//! - `http`: an HTTP client.
//! - `nginx`: a reverse proxy. `node`: Node.js.
//! - `program`: finds and runs external programs.

mod balancer;
mod browser;
mod http;
mod nginx;
mod node;
mod program;

use std::time::{Duration, Instant};

pub use balancer::Balancer;
pub use browser::{Browser, SITE};
pub use http::{JSON, fetch, open};
pub use nginx::Nginx;
pub use node::node;
pub use program::{Server, is_available, is_installed, succeeds};

/// Time limit for every wait.
const PATIENCE: Duration = Duration::from_secs(30);

/// Repeats `read` until its result is `wanted`.
#[track_caller]
pub fn poll<T: std::fmt::Debug>(mut read: impl FnMut() -> T, wanted: impl Fn(&T) -> bool) -> T {
    let begun = Instant::now();
    loop {
        let seen = read();
        if wanted(&seen) {
            return seen;
        }
        assert!(begun.elapsed() < PATIENCE, "still {seen:#?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}
