//! The kinds of requests, and callers that make them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::try_join_all;

/// The number of orders, and of accounts.
pub(super) const IDS: u64 = 20_000;
pub(super) const CALLERS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scene {
    /// Changes an order and its index, and starts a job whose result changes both again.
    Checkout,
    /// A checkout that creates its order.
    NewOrder,
    /// The same, and the order deletes itself later.
    BriefOrder,
    Transfer,
    /// Always pays the same account.
    HotTransfer,
}

#[derive(Clone)]
pub(super) struct Request {
    pub(super) key: String,
    pub(super) from: u64,
    pub(super) to: u64,
}

impl Scene {
    pub(super) fn draw(self) -> Request {
        self.draw_among(IDS)
    }

    /// A random key, and two different ids.
    pub(super) fn draw_among(self, ids: u64) -> Request {
        let mix = random();
        let from = 1 + (mix >> 8) % (ids - 1);
        let other = (from + 1 + (mix >> 36) % (ids - 1)) % ids;
        let to = if self == Self::HotTransfer { 0 } else { other };
        Request { key: format!("{mix:016x}{:016x}", !mix), from, to }
    }

    /// Like [`keep_calling`], with requests of this scene.
    pub(super) async fn repeat(
        self,
        callers: usize,
        span: Duration,
        make: impl AsyncFn(usize, Request) -> Result<()>,
    ) -> Result<u64> {
        keep_calling(callers, span, async |caller| make(caller, self.draw()).await).await
    }
}

/// The numbers never repeat, and are the same in each run.
pub(super) fn random() -> u64 {
    static DRAWN: AtomicU64 = AtomicU64::new(1);
    let mix = DRAWN.fetch_add(1, Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mix ^ mix >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

/// Lets each caller make one request after the other, and returns their number.
pub(super) async fn keep_calling(
    callers: usize,
    span: Duration,
    make: impl AsyncFn(usize) -> Result<()>,
) -> Result<u64> {
    let begun = Instant::now();
    let caller = async |number| -> Result<u64> {
        let mut count = 0;
        while begun.elapsed() < span {
            make(number).await?;
            count += 1;
        }
        Ok(count)
    };
    Ok(try_join_all((0..callers).map(caller)).await?.iter().sum())
}
