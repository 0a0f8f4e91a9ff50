//! What a nest knows about each species that it can run.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use flock_proto::{MessageId, SpeciesId, Time};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::base::collections::SortedSet;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::types::Types;
use crate::cluster::delivery::field_rules::FieldRules;
use crate::cluster::delivery::handled::Handled;
use crate::cluster::delivery::reminders::declared::DeclaredSchedule;
use crate::cluster::delivery::save_limit::SaveLimit;

/// A gap of more than this starts a new `Outage`. The gap is the time since a bird was last added
/// to the outage. Without this rule, one bird that can never hatch would keep its outage open
/// forever, and hide all later outages of its species.
const NEW_AFTER: Duration = Duration::from_secs(60);

/// Derives the encoded arguments of an on-demand bird from its name. Returns `None` if the species
/// rejects the name.
pub(crate) type ArgsOfName = fn(&str) -> Option<Result<bytes::Bytes, String>>;

pub(crate) type SpeciesTable = BTreeMap<SpeciesId, Species>;

#[derive(Debug)]
pub(crate) struct Species {
    /// The name of the species on the wire and in the store. It stays the same if the species is renamed.
    pub(crate) name: &'static str,
    /// The name that the species has now, for operators.
    pub(crate) shown_as: &'static str,
    /// Further names under which builds have stored its birds.
    pub(crate) also_stored_as: &'static [&'static str],
    /// What precedes the id in a bird's name.
    pub(crate) prefix: Option<&'static str>,
    pub(crate) is_built_in: bool,
    pub(crate) fenced: bool,
    /// Whether a bird hatches again whenever another instance of it may have run.
    pub(crate) rehatches: bool,
    /// Whether a bird hatches again once this nest knows that another instance has run. False if it `rehatches`.
    pub(crate) yields_to_rivals: bool,
    pub(crate) fields: FieldRules,
    pub(crate) types: Types,
    /// Whether a method handles any of its messages, so that turns can be undone in place.
    pub(crate) has_methods: bool,
    /// Whether the inbox may call any of its methods.
    pub(crate) has_inbox: bool,
    /// The schedules that the species declares. If there are any, the bird that is named after the species always
    /// runs, and executes them.
    pub(crate) schedules: Vec<&'static DeclaredSchedule>,
    pub(crate) needs: crate::store::Capabilities,
    pub(crate) args_of_name: Option<ArgsOfName>,
    /// The message id of `Reminder`, if the species handles reminders.
    pub(crate) reminder: Option<MessageId>,
    pub(crate) message_of_type: fn(TypeId) -> Option<&'static str>,
    /// The wire name and the aliases of a message.
    pub(crate) names_of_type: fn(TypeId) -> Vec<&'static str>,
    pub(crate) rules: flock_proto::SpeciesRules,
    pub(crate) sleep: Sleep,
    /// Whether a bird may end when it is idle. If the species migrates, that depends on whether it saves its state,
    /// which only its first idle bird shows.
    pub(crate) may_end_idle: OnceLock<bool>,
    /// How many birds have woken from the store on this nest.
    pub(crate) wakes: AtomicU64,
    /// Whether this species uses checkpoints (copies of a bird's state that another nest holds).
    pub(crate) has_checkpoints: bool,
    /// Returns the wire name of a message that the species accepts.
    pub(crate) message: fn(MessageId) -> Option<&'static str>,
    /// Set once a bird on demand has found a row with labels, or of another species. From then on,
    /// rows are looked up before their birds are asked for.
    pub(crate) needs_look_ups: AtomicBool,
    pub(crate) handled: Handled,
    pub(crate) hatch_limit: HatchLimit,
    pub(crate) save_limit: SaveLimit,
    pub(crate) outage: Outage,
    /// How many times birds of this species were restarted on this nest, indexed by [`Restart`].
    pub(crate) restarts: [AtomicU64; 5],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sleep {
    /// After the idle time that was set, or never if there is none.
    AsSet,
    /// After the default time of durable birds on demand.
    AfterDefaultTime,
    WhenMemoryIsShort,
}

/// Why a bird hatches again.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Restart {
    Panic,
    HatchFailed,
    NestLost,
    Revived,
    /// A supervised actor has stopped itself, and starts again without a hatch.
    Stopped,
}

pub(crate) fn shown(plane: &DataPlane, wire_name: &'static str) -> &'static str {
    plane.species(SpeciesId::of(wire_name)).map_or(wire_name, |species| species.shown_as)
}

#[cfg(feature = "http")]
pub(crate) fn wire_name<'a>(plane: &DataPlane, name: &'a str) -> &'a str {
    plane
        .all_species()
        .find(|species| species.shown_as == name)
        .map_or(name, |species| species.name)
}

impl Species {
    /// All names that the species has or had.
    pub(crate) fn names(&self) -> SortedSet<&'static str> {
        [self.name, self.shown_as].iter().chain(self.also_stored_as).copied().collect()
    }

    pub(crate) fn count_restart(&self, cause: Restart) {
        self.restarts[cause as usize].fetch_add(1, Ordering::Relaxed);
    }
}

/// A period in which birds of a species can't hatch on this nest. It causes one warning, however
/// many birds it affects.
#[derive(Debug, Default)]
pub(crate) struct Outage(Mutex<Affected>);

#[derive(Debug, Default)]
struct Affected {
    /// How many birds can't hatch at the moment.
    birds: usize,
    /// When the most recent bird was added to the outage.
    last: Time,
}

impl Outage {
    /// How many birds can't hatch at the moment.
    pub(crate) fn birds(&self) -> usize {
        lock(&self.0).birds
    }

    /// Adds a bird that can't hatch. Returns `true` if a new outage begins with this bird.
    pub(crate) fn join(&self, now: Time) -> bool {
        let mut affected = lock(&self.0);
        let is_new = affected.birds == 0 || now.since(affected.last) > NEW_AFTER;
        *affected = Affected { birds: affected.birds + 1, last: now };
        is_new
    }

    /// Removes a bird that has hatched or is no longer retrying. Returns `true` if it was the last
    /// one, which ends the outage.
    pub(crate) fn leave(&self) -> bool {
        let mut affected = lock(&self.0);
        affected.birds = affected.birds.saturating_sub(1);
        affected.birds == 0
    }
}

/// The maximum number of concurrent hatches per species. Each hatch needs one permit.
const PERMITS: usize = 256;

/// The longest time that a hatch may hold its permit. A hatch may hang, or wait for another bird to
/// hatch. Without this limit, such hatches could block all others.
const HELD_FOR: Duration = Duration::from_millis(250);

/// Limits how many birds of one species hatch at the same time on this nest. When a nest has died,
/// thousands of its birds may have to hatch at once. Without a limit, all of them would query the
/// same database together.
#[derive(Debug)]
pub(crate) struct HatchLimit {
    /// Whether the limit is on. It is turned on the first time that a hatch of this species has to
    /// wait (returns `Pending`). Hatches that finish in one poll need no limit, because they run
    /// one after the other anyway.
    applies: AtomicBool,
    permits: Arc<Semaphore>,
}

impl Default for HatchLimit {
    fn default() -> Self {
        Self { applies: AtomicBool::new(false), permits: Arc::new(Semaphore::new(PERMITS)) }
    }
}

impl HatchLimit {
    pub(crate) fn applies(&self) -> bool {
        self.applies.load(Ordering::Relaxed)
    }

    /// Turns the limit on, because a hatch of this species had to wait for something.
    pub(crate) fn apply(&self) {
        self.applies.store(true, Ordering::Relaxed);
    }

    /// Waits until one more hatch may start.
    pub(crate) async fn permit(&self) -> Permit {
        // The semaphore is never closed.
        Permit(self.permits.clone().acquire_owned().await.ok())
    }
}

/// Allows one hatch to start.
pub(crate) struct Permit(Option<OwnedSemaphorePermit>);

impl Permit {
    /// Runs the hatch. The permit is returned when the hatch is over or has taken `HELD_FOR`.
    pub(crate) async fn run<T>(self, mut hatch: impl Future<Output = T> + Unpin) -> T {
        if self.0.is_some()
            && let Ok(hatched) = tokio::time::timeout(HELD_FOR, &mut hatch).await
        {
            return hatched;
        }
        drop(self);
        hatch.await
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use crate::cluster::delivery::species::*;

    #[test]
    fn an_outage_is_new_once_for_all_birds_until_the_last_has_hatched() {
        let owl = Outage::default();
        let now = Time::from_micros(1 << 40);
        assert!(owl.join(now));
        assert!(!owl.join(now + Duration::from_secs(50)));
        assert!(!owl.leave());
        assert!(owl.leave());
        assert!(owl.join(now));
    }

    #[test]
    fn a_bird_that_never_hatches_hides_no_later_outage() {
        let owl = Outage::default();
        let now = Time::from_micros(1 << 40);
        assert!(owl.join(now));
        assert!(owl.join(now + Duration::from_secs(3600)));
        assert!(!owl.join(now + Duration::from_secs(3601)));
    }

    async fn is_full(limit: &HatchLimit) -> bool {
        tokio::time::timeout(Duration::ZERO, limit.permit()).await.is_err()
    }

    #[actix::test]
    async fn a_hatch_above_the_limit_waits_until_another_one_ends_or_takes_long() {
        let limit = HatchLimit::default();
        let mut permits = Vec::new();
        for _ in 0..PERMITS {
            permits.push(limit.permit().await);
        }
        assert!(is_full(&limit).await);
        let first = permits.pop().expect("a permit");
        first.run(ready(())).await;
        let next = limit.permit().await;
        assert!(is_full(&limit).await);
        let hangs = actix_rt::spawn(next.run(pending::<()>()));
        limit.permit().await;
        assert!(!hangs.is_finished());
    }
}
