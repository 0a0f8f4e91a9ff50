//! Corrects stored birds from a program: visits each bird of a species, and patches one.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use flock_proto::{Shown, Time};

use crate::base::documents::patches::Report;
use crate::base::error::{CallError, RequestError};
use crate::durable::calls::durable_call::DurableCall;
use crate::durable::patches::wire::Patch;
use crate::engine::bird::Durable;
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::flock::Flock;
use crate::store::ListedBird;

/// How many names are in memory at a time.
const PAGE: usize = 1024;

/// # Repairing stored birds
impl Flock {
    /// Visits the birds of a species that the store keeps, awake, asleep or stopped, in the order of their names.
    /// It wakes none of them. A bird that is created meanwhile may be among them.
    ///
    /// ```
    /// # use flock_actix::prelude::*;
    /// # #[derive(Hatch)] struct Plan { cents: Stored<u64> }
    /// # #[species("plan", id = u64)]
    /// # impl Plan { pub fn raise(&mut self, cents: u64) { *self.cents.write() += cents; } }
    /// async fn raise_prices(flock: &Flock) -> anyhow::Result<()> {
    ///     let mut plans = flock.each::<Plan>().per_second(100);
    ///     while let Some(plan) = plans.next().await? {
    ///         if let Err(error) = plan.raise(50).once("rise-2027").if_exists().await {
    ///             eprintln!("{}: {error}", plan.name());
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// # fn main() {}
    /// ```
    ///
    /// The idempotency key makes it safe to run this again, but only until
    /// [keys expire](crate::Builder::keep_keys_for). To resume later than that, save each name when its bird is done,
    /// and pass the last to [`after`](EachBird::after). The call to the next bird may have been under way, so check
    /// that bird yourself.
    pub fn each<B: Durable>(&self) -> EachBird<B> {
        EachBird {
            flock: self.without_shutdown_guard(),
            page: Vec::new().into_iter(),
            last: None,
            interval: Duration::ZERO,
            next_at: Time::default(),
            species: PhantomData,
        }
    }

    /// Merges JSON into the state of a bird, as `flockctl patch` does. Returns whether that has changed anything.
    ///
    /// An object changes only the fields that it names, and any other value replaces the old one. `null` sets a field's
    /// `Option` to `None`, or removes a key of a map, as in RFC 7396. To replace an enum variant that has fields, set
    /// the old variant to `null`. The JSON can have 64 KiB and 256 fields.
    ///
    /// A running bird first finishes its calls in progress, as before a [move](crate::birds::Ending::Move). Unlike a
    /// move, a patch doesn't wait for jobs: an attempt that has reported progress is interrupted, and the others
    /// continue.
    ///
    /// Tables change in the same commit, which also keeps a copy of the old state with the `reason`. The bird then
    /// hatches again, and its subscribers get a new snapshot. No method runs, so claims, reminders, jobs and logs stay
    /// as they are. A patch never creates a bird, and takes effect [once](crate::calls::Outgoing::once) for each
    /// idempotency `key`.
    ///
    /// # Errors
    /// - [`NotEncodable`](CallError::NotEncodable): the JSON or the reason is invalid, or the state can't be stored.
    /// - [`NotDecodable`](CallError::NotDecodable): a field is misspelt or has the wrong type, or the species
    ///   [hides its state](crate::Bird::SHOWS_STATE).
    /// - The errors of a call with an idempotency key and [`if_exists`](DurableCall::if_exists).
    pub async fn patch<B: Durable>(
        &self,
        bird: &BirdRef<B>,
        json: &str,
        reason: &str,
        key: impl AsRef<[u8]>,
    ) -> Result<bool, CallError> {
        let patch = Patch { changes: json.into(), reason: reason.into(), ..Patch::default() };
        let payload = patch.encode().map_err(CallError::NotEncodable)?;
        let bird = BirdRef::<B>::new(bird.name().clone(), Some(self.plane().clone()));
        let report = DurableCall::<Report>::of_patch(&bird, payload, key.as_ref()).await?;
        if let Some(copy) = &report.undo {
            let name = Shown(bird.name().as_str());
            let reason = Shown(reason);
            tracing::info!(
                target: "flock_actix::audit",
                "the program asked to patch {name} because of {reason}: done; copy {copy} undoes it"
            );
        }
        Ok(report.undo.is_some())
    }
}

/// The stored birds of a species, made by [`Flock::each`]. It holds one page of names at a time.
#[must_use = "it reads nothing until `next` is awaited"]
pub struct EachBird<B> {
    flock: Flock,
    page: std::vec::IntoIter<ListedBird>,
    /// The name after which the next page begins.
    last: Option<String>,
    interval: Duration,
    next_at: Time,
    species: PhantomData<fn() -> B>,
}

impl<B: Durable> EachBird<B> {
    /// Returns at most this many birds a second. By default there is no limit.
    ///
    /// # Panics
    /// If `birds` is 0.
    #[track_caller]
    pub fn per_second(self, birds: u32) -> Self {
        assert!(birds > 0, "the rate must be at least one bird a second");
        Self { interval: Duration::from_secs(1) / birds, ..self }
    }

    /// Begins after the bird of this name.
    pub fn after(self, name: &str) -> Self {
        Self { page: Vec::new().into_iter(), last: Some(name.into()), ..self }
    }

    /// Returns the next bird, or `None` after the last.
    ///
    /// # Errors
    /// Those of [`Flock::stored_birds`]. Another call goes on at the same bird.
    pub async fn next(&mut self) -> Result<Option<BirdRef<B>>, RequestError> {
        if self.page.as_slice().is_empty() {
            self.page = self.flock.stored_birds::<B>(self.last.as_deref(), PAGE).await?.into_iter();
        }
        let plane = self.flock.plane();
        let wait = self.next_at.since(plane.now());
        if wait.is_zero() {
            self.next_at = plane.now();
        } else {
            plane.side.pause(wait).await;
        }
        self.next_at += self.interval;
        Ok(self.page.next().map(|ListedBird { name, .. }| {
            self.last = Some(name.as_str().into());
            BirdRef::new(name, Some(plane.clone()))
        }))
    }
}

impl<B> fmt::Debug for EachBird<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EachBird").field("last", &self.last).finish_non_exhaustive()
    }
}
