//! The bird: one token bucket for each API key.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use actix::prelude::*;
use flock_actix::bird;
use flock_actix::birds::{Bird, Hatching, OnDemand};
use flock_actix::in_memory::{Migrate, SnapshotError};
use serde::{Deserialize, Serialize};

/// A bucket holds up to `requests` tokens and refills at a steady rate. `per` is the time it takes
/// to refill an empty bucket.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Limit {
    pub(crate) requests: NonZeroU32,
    pub(crate) per: Duration,
}

/// Takes one token. The message contains the limit, so a new limit applies to existing birds, too.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "Verdict")]
pub(crate) struct Take(pub(crate) Limit);

#[derive(MessageResponse, Serialize, Deserialize)]
pub(crate) enum Verdict {
    Allowed,
    RetryAfter(Duration),
}

pub(crate) struct Bucket {
    /// When the bucket will be full again. Storing a time instead of a token count avoids the need
    /// for a refill timer.
    full_at: Instant,
}

bird!(Bucket as "bucket", migrates { Take });

impl Actor for Bucket {
    type Context = Context<Self>;
}

impl Bird for Bucket {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { full_at: Instant::now() })
    }

    /// An idle bucket is full, so there is nothing to save. Without this method, Flock would keep
    /// the bird awake to protect its state.
    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        Box::pin(async { Ok(()) })
    }
}

impl OnDemand for Bucket {
    fn args(_key: &str) -> Option<()> {
        Some(())
    }
}

impl Handler<Take> for Bucket {
    type Result = Verdict;

    fn handle(&mut self, Take(limit): Take, _: &mut Context<Self>) -> Verdict {
        let now = Instant::now();
        let refill = self.full_at.saturating_duration_since(now) + limit.per / limit.requests.get();
        if refill > limit.per {
            return Verdict::RetryAfter(refill - limit.per);
        }
        self.full_at = now + refill;
        Verdict::Allowed
    }
}

impl Migrate for Bucket {
    /// The time left until the bucket is full. An `Instant` would be meaningless on another
    /// machine.
    type Snapshot = Duration;

    fn snapshot(&mut self) -> Duration {
        self.full_at.saturating_duration_since(Instant::now())
    }

    fn restore(
        (): (),
        refill: Result<Duration, SnapshotError>,
        _: &Hatching,
    ) -> anyhow::Result<Self> {
        Ok(Self { full_at: Instant::now() + refill.unwrap_or_default() })
    }

    fn merge(&mut self, refill: Duration) {
        self.full_at = self.full_at.max(Instant::now() + refill);
    }
}
