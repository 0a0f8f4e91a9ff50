//! The service that jobs call. It records each request, has one effect for each key, and often fails
//! before or after that.
//!
//! A request is a key. The answer is a receipt, [`DECLINED`], or empty.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use crate::purchases::Seen;

pub const DECLINED: &str = "declined";

/// The longest time before an answer. So each fault of a nest meets attempts that run.
const SLOWEST_MS: u64 = 400;

pub type Answer<'a> = Pin<Box<dyn Future<Output = io::Result<String>> + Send + 'a>>;

/// The way from a nest to the provider.
pub trait Provider: Send + Sync + 'static {
    fn request<'a>(&'a self, key: &'a str) -> Answer<'a>;
}

/// What the provider has seen of each key.
#[derive(Default)]
pub struct Records(pub BTreeMap<String, Seen>);

impl Records {
    /// Handles a request as the random number `dice` says. Returns the answer, and how long it takes.
    pub fn serve(&mut self, key: &str, dice: u64) -> (String, Duration) {
        let seen = self.0.entry(key.into()).or_default();
        seen.requests += 1;
        let answer = match dice % 5 {
            // The key decides, so that no other request with it has an effect.
            _ if key.starts_with('0') => DECLINED.into(),
            0 => String::new(),
            1 => {
                seen.receipt.get_or_insert(dice);
                String::new()
            }
            _ => seen.receipt.get_or_insert(dice).to_string(),
        };
        (answer, Duration::from_millis(dice / 5 % SLOWEST_MS))
    }
}
