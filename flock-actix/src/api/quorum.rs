//! Waiting until enough nests are up, and removing dead nests from the quorum count.

use std::time::Duration;

use flock_proto::{Input, Nest, NestName, NestState};

use crate::base::error::RequestError;
use crate::cluster::control::DEADLINE;
use crate::engine::flock::Flock;

/// How long `ready` waits for an event. A quorum can return without one, when a dead nest is forgotten.
const RECHECK_AFTER: Duration = Duration::from_millis(250);

/// # Quorum
impl Flock {
    /// Waits until at least `nests` nests are up, as far as this nest knows, and the flock's
    /// [policy](crate::Builder::policy) allows birds to run here. The count includes this nest.
    ///
    /// # Errors
    /// - [`RequestError::TimedOut`]: after the time `within`, too few nests were up, or the policy
    ///   still didn't allow birds to run here.
    /// - [`RequestError::Closed`]: this nest is shut down.
    pub async fn ready(&self, nests: usize, within: Duration) -> Result<(), RequestError> {
        // Subscribed before the first check, so that no change is missed.
        let mut events = self.events();
        let enough = async {
            let is_ready = move |nest: &Nest| !nest.lacks_quorum() && count_up(nest) >= nests;
            while !self.inspect(is_ready).await.ok_or(RequestError::Closed)? {
                if let Ok(event) = tokio::time::timeout(RECHECK_AFTER, events.recv()).await {
                    event.ok_or(RequestError::Closed)?;
                }
            }
            Ok(())
        };
        tokio::time::timeout(within, enough).await.unwrap_or(Err(RequestError::TimedOut))
    }

    /// Declares a nest dead for good, so that [`Policy::Majority`](crate::nests::Policy::Majority) no
    /// longer counts it. This nest informs all nests that it can reach.
    ///
    /// Call this only if you *know* that the nest is dead. If it is merely unreachable, it keeps
    /// running, and has to join as a new nest when it reconnects.
    ///
    /// # Errors
    /// - [`RequestError::NoSuchNest`]: this nest knows no nest of this name.
    /// - [`RequestError::NestAlive`]: this nest is still in contact with the named nest.
    pub async fn forget(&self, nest: &str) -> Result<(), RequestError> {
        let nest = NestName::new(nest)?;
        self.request(DEADLINE, |req, _| Input::Forget { req, nest }).await
    }
}

fn count_up(nest: &Nest) -> usize {
    nest.view().members().iter().filter(|member| member.state == NestState::Up).count()
}
