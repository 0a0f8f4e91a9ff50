//! Revives grounded birds after a pause.
//!
//! The nest that owns a bird revives it. Every nest notes when the bird was grounded, so the pause doesn't begin
//! again if the bird gets another owner. A new nest begins with the shortest pause, because its build may have a fix.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Input, Nest, Time};

use crate::cluster::control::core_handle::Core;
use crate::cluster::delivery::DataPlane;

/// The default pause after a bird's first grounding. A few bad requests then close a bird for about one call's deadline.
const FIRST_PAUSE: Duration = Duration::from_secs(5);

/// The default pause doubles up to this. It begins anew once the bird hasn't been grounded for as long.
const LONGEST_PAUSE: Duration = Duration::from_mins(5);

/// How often a nest checks for birds that are due. Also the deadline of each request, because the next check
/// repeats it.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How many birds one check revives.
const MAX_AT_ONCE: usize = 1024;

/// The pauses of the birds that are grounded, or were so recently.
pub(crate) struct Revivals {
    first_pause: Duration,
    longest_pause: Duration,
    birds: BTreeMap<BirdName, Grounding>,
}

/// A bird's latest grounding.
struct Grounding {
    since: Time,
    pause: Duration,
    last_seen: Time,
}

impl Revivals {
    /// Takes the setting `revive_after`. Returns `None` if that turns revivals off.
    pub(crate) fn new(fixed_pause: Option<Duration>) -> Option<Self> {
        (fixed_pause != Some(Duration::ZERO)).then(|| Self {
            first_pause: fixed_pause.unwrap_or(FIRST_PAUSE),
            longest_pause: fixed_pause.unwrap_or(LONGEST_PAUSE),
            birds: BTreeMap::new(),
        })
    }

    pub(crate) async fn run(mut self, core: Arc<Core>, plane: Arc<DataPlane>) {
        let grounded = |nest: &Nest| -> Vec<_> {
            nest.grounded().map(|(name, since)| (name.clone(), since)).collect()
        };
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let Some(grounded) = core.inspect(grounded).await else { return };
            let due = self.due(plane.now(), grounded);
            if due.is_empty() {
                continue;
            }
            for name in core.inspect(|nest| own_birds(nest, due)).await.unwrap_or_default() {
                let core = core.clone();
                let revive = move |req, deadline| Input::Revive { req, name, deadline };
                plane.spawn(async move { drop(core.ask(LOOK_EVERY, revive).await) });
            }
        }
    }

    /// Takes the birds that are grounded now, and returns those whose pause is over.
    fn due(&mut self, now: Time, grounded: Vec<(BirdName, Time)>) -> Vec<BirdName> {
        let mut due = Vec::new();
        for (name, since) in grounded {
            let pause = match self.birds.get(&name) {
                None => self.first_pause,
                Some(known) if known.since == since => known.pause,
                Some(earlier) => earlier.pause.saturating_mul(2).min(self.longest_pause),
            };
            due.extend((now.since(since) >= pause).then(|| name.clone()));
            self.birds.insert(name, Grounding { since, pause, last_seen: now });
        }
        self.birds.retain(|_, bird| now.since(bird.last_seen) < LONGEST_PAUSE);
        due
    }
}

/// Picks the birds that this nest owns and can run.
fn own_birds(nest: &Nest, birds: Vec<BirdName>) -> Vec<BirdName> {
    let is_own = |name: &BirdName| {
        nest.owner_of(name) == Some(nest.id()) && nest.find(name).is_some_and(|bird| !bird.unplaced)
    };
    birds.into_iter().filter(is_own).take(MAX_AT_ONCE).collect()
}

#[cfg(test)]
mod tests {
    use crate::cluster::control::revivals::*;

    /// Grounds a bird after each of these many seconds of health, and returns its pauses in seconds.
    fn pauses<const N: usize>(fixed: Option<Duration>, healthy_for: [u64; N]) -> [u64; N] {
        let (mut revivals, mut now) = (Revivals::new(fixed).expect("it is on"), Time::default());
        let name = BirdName::new("crow").expect("a name");
        healthy_for.map(|seconds| {
            now += Duration::from_secs(seconds);
            assert!(revivals.due(now, Vec::new()).is_empty());
            let since = now;
            while revivals.due(now, vec![(name.clone(), since)]).is_empty() {
                now += LOOK_EVERY;
            }
            now.since(since).as_secs()
        })
    }

    #[test]
    fn the_default_pause_doubles_up_to_five_minutes_and_begins_anew_after_a_recovery() {
        let healthy_for = [1, 1, 1, 1, 299, 1, 1, 1, 300, 1];
        assert_eq!(pauses(None, healthy_for), [5, 10, 20, 40, 80, 160, 300, 300, 5, 10]);
    }

    #[test]
    fn a_pause_that_is_set_stays_the_same() {
        assert_eq!(pauses(Some(Duration::from_secs(400)), [1; 3]), [400; 3]);
    }
}
