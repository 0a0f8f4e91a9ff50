//! [`Feed`], through which a bird publishes events to its followers, and sees who is present.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use actix::{Message, Recipient};
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::base::error::{CallError, PublishError};
use crate::cluster::delivery::DataPlane;
use crate::engine::bird::field_rules::decode_from_feed;
use crate::engine::bird::{Bird, Hatching};
use crate::engine::durability::{EngineHandle, EventTurns};
use crate::engine::feeds::Feeds;
use crate::engine::feeds::publisher::held::Precondition;
use crate::engine::feeds::publisher::{Limits, Publisher, Step};
use crate::engine::feeds::record::{Change, Content, LogItem, Record};
use crate::engine::feeds::wire::{MAX_EVENT, MAX_USER, encode_value};

/// A species whose birds can be [followed](crate::BirdRef::follow). Each bird needs a [`Feed`].
///
/// The types are the species' own, so publishing or expecting another one doesn't compile:
///
/// ```compile_fail,E0308
/// # use actix::prelude::*; use flock_actix::bird; use flock_actix::birds::{Bird, Hatching}; use flock_actix::feeds::{Feed, Publishes};
/// # struct Room { feed: Feed<Self> }
/// # impl Actor for Room { type Context = Context<Self>; }
/// # impl Bird for Room {
/// #     type Args = ();
/// #     async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> { Ok(Room { feed: bird.feed()? }) }
/// # }
/// # bird!(Room as "room" {});
/// impl Publishes for Room {
///     type Event = String;
///     type Presence = ();
/// }
/// fn count(room: &Room) {
///     room.feed.publish(&7_u64);
/// }
/// # fn main() {}
/// ```
#[diagnostic::on_unimplemented(
    message = "birds of the species `{Self}` have no feed",
    label = "this species doesn't implement `Publishes`",
    note = "write `impl Publishes for {Self} {{ type Event = …; type Presence = (); }}`"
)]
pub trait Publishes: Bird {
    /// What the birds publish. Use an enum for several kinds of event.
    type Event: Serialize + DeserializeOwned + Send + Sync + 'static;

    /// The value with which a follower is [present](crate::feeds::FollowRequest::present_as), or `()`.
    type Presence: Serialize + DeserializeOwned + Send + Sync + 'static;

    /// How many followers a bird may have on all nests together.
    const MAX_FOLLOWERS: usize = 1_000_000;

    /// Lets a species that isn't durable call [`Feed::recheck_followers`]. Its events then wait until their handler
    /// has returned, as those of a durable bird wait for their commit.
    const CHECKS_FOLLOWERS: bool = false;
}

/// The handle with which a bird publishes events. Get it from [`Hatching::feed`], and keep it in the
/// bird.
///
/// ```
/// use actix::prelude::*;
/// use flock_actix::bird;
/// use flock_actix::birds::{Bird, Hatching};
/// use flock_actix::feeds::{Feed, Follow, Publishes};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "()")] struct Add(u64);
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "u64")] struct Total;
///
/// struct Counter { total: u64, feed: Feed<Self> }
/// bird!(Counter as "counter" { Add, Total });
/// # impl Actor for Counter { type Context = Context<Self>; }
///
/// impl Publishes for Counter {
///     type Event = u64;
///     type Presence = ();
/// }
///
/// impl Bird for Counter {
///     type Args = u64;
///     async fn hatch(total: u64, bird: &Hatching) -> anyhow::Result<Self> {
///         Ok(Counter { total, feed: bird.feed()? })
///     }
/// }
///
/// impl Handler<Add> for Counter {
///     type Result = ();
///     fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) {
///         self.total += n;
///         self.feed.publish(&n);
///     }
/// }
/// # impl Handler<Total> for Counter {
/// #     type Result = u64;
/// #     fn handle(&mut self, _: Total, _: &mut Context<Self>) -> u64 { self.total }
/// # }
///
/// # #[actix::main]
/// # async fn main() -> anyhow::Result<()> {
/// # let flock = flock_actix::Flock::builder("zoo").species::<Counter>().local().await?;
/// let counter = flock.start::<Counter>("visits", 40).await?;
/// let mut visits = counter.follow(Total).await?;
/// counter.send(Add(2)).await?;
/// assert!(matches!(visits.next().await, Some(Follow::Start { snapshot: 40, .. })));
/// assert_eq!(visits.next().await, Some(Follow::Event(2.into())));
/// # Ok(())
/// # }
/// ```
pub struct Feed<B> {
    pub(crate) publisher: Arc<Publisher>,
    /// Set if the bird is durable.
    pub(crate) turns: Option<EventTurns>,
    bird: PhantomData<fn() -> B>,
}

/// A batch of changes to the list of those who are present.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresenceChange<V> {
    /// The names that are new or have a new value.
    pub joined: BTreeMap<String, V>,
    /// The names that are no longer present.
    pub left: BTreeSet<String>,
}

impl<V> Message for PresenceChange<V> {
    type Result = ();
}

impl<V: Clone> PresenceChange<V> {
    /// Brings a list up to date.
    pub fn apply_to(&self, present: &mut BTreeMap<String, V>) {
        self.left.iter().for_each(|name| _ = present.remove(name));
        present.extend(self.joined.clone());
    }
}

impl<V: Serialize + DeserializeOwned> PresenceChange<V> {
    pub(crate) fn decode<B: Bird>(
        plane: &Arc<DataPlane>,
        change: &Change,
    ) -> Result<Self, CallError> {
        let joined = change
            .joined
            .iter()
            .map(|(name, value)| Ok((name.clone(), decode_from_feed::<B, _>(plane, value)?)));
        Ok(Self { joined: joined.collect::<Result<_, CallError>>()?, left: change.left.clone() })
    }
}

impl Hatching {
    /// Returns the bird's feed. If the species [migrates](crate::in_memory::Migrate), also call this in
    /// `restore`.
    ///
    /// # Errors
    /// `B` isn't the bird's species, or this instance has a feed already.
    pub fn feed<B: Publishes>(&self) -> anyhow::Result<Feed<B>> {
        let is_own = self.entry.species().is_some_and(|species| species.name == B::SPECIES);
        ensure!(is_own, "this bird isn't a {:?}; its feed has the type `Feed<Self>`", B::SPECIES);
        let turns = self.engine.as_ref().map(EngineHandle::event_turns);
        let turns = turns.map(|turns| turns.context("the feed is available only within `hatch`"));
        let turns = turns.transpose()?;
        let limits = Limits {
            max_followers: B::MAX_FOLLOWERS,
            check_value: |plane, value| decode_from_feed::<B, B::Presence>(plane, value).map(drop),
        };
        let publisher = Publisher::open(&self.entry, limits)
            .context("a bird has one feed; use an enum for several kinds of event")?;
        turns.iter().for_each(|turns| publish_items(turns, publisher.clone()));
        Ok(Feed { publisher, turns, bird: PhantomData })
    }
}

/// Publishes each item that the bird appends to a log, for the sockets that carry that log.
fn publish_items(turns: &EventTurns, publisher: Arc<Publisher>) {
    turns.listen(move |log, position, value, turns| {
        let value = value.filter(|value| value.len() <= MAX_EVENT);
        let item = Content::Item(LogItem { log: log.into(), position, value });
        publisher.take(Step::Publish(Record::new(item)), || until_committed(turns));
    });
}

fn until_committed(turns: &EventTurns) -> Option<Precondition> {
    let (turn, committed) = turns.committed()?;
    Some(Precondition { turn: Some(turn), should_apply: Box::pin(committed) })
}

impl<B: Publishes> Feed<B> {
    /// Sends an event to all followers. Never waits for them. The event of a
    /// [durable](crate::Stored) bird goes out once this turn is committed, and not if it is undone.
    ///
    /// If the event is larger than 1 MiB or can't be encoded, the nest logs a warning, and all
    /// followers get a new snapshot instead.
    pub fn publish(&self, event: &B::Event) {
        self.try_publish(event).unwrap_or_else(|error| self.restart(&error));
    }

    /// Like [`publish`](Self::publish), but only the followers of one user get the event: those that follow
    /// [`as_user`](crate::feeds::FollowRequest::as_user), and that user's sockets. It keeps its order among the
    /// other events.
    pub fn publish_to(&self, user: &str, event: &B::Event) {
        // No follower has a longer name.
        if user.len() <= MAX_USER {
            match self.encode(event) {
                Ok(event) => self.send(Content::Private { user: user.into(), event }),
                Err(error) => self.restart(&error),
            }
        }
    }

    /// Sends an event to all followers at once, without waiting for any commit. So it may overtake other
    /// events, and goes out even if this turn is undone. Use it for what only matters now, such as "Ada is
    /// typing". While a [recheck](Self::recheck_followers) waits for its commit, nobody gets it.
    ///
    /// If the event is larger than 1 MiB or can't be encoded, the nest logs a warning.
    pub fn publish_transient(&self, event: &B::Event) {
        match self.encode(event) {
            Ok(event) => self.publisher.publish_at_once(&Record::new(Content::Event(event))),
            Err(error) => {
                tracing::warn!(bird = %self.publisher.name(), "a transient event is dropped: {error}");
            }
        }
    }

    /// Like [`publish`](Self::publish), for a bird that can refuse its own caller in turn.
    ///
    /// # Errors
    /// The event is larger than 1 MiB or can't be encoded. The followers notice nothing.
    pub fn try_publish(&self, event: &B::Event) -> Result<(), PublishError> {
        self.send(Content::Event(self.encode(event)?));
        Ok(())
    }

    fn send(&self, content: Content) {
        self.publisher.take(Step::Publish(Record::new(content)), || self.end_of_turn());
    }

    fn restart(&self, error: &PublishError) {
        let bird = self.publisher.name();
        tracing::warn!(%bird, "the followers get a new snapshot in place of an event: {error}");
        self.publisher.take(Step::Restart, || self.end_of_turn());
    }

    fn encode(&self, event: &B::Event) -> Result<Bytes, PublishError> {
        let counts = &Feeds::of(self.publisher.plane()).counts;
        let event = match encode_value(B::SPECIES, event) {
            Ok(event) if event.len() <= MAX_EVENT => Ok(event),
            Ok(event) => Err(PublishError::TooLarge { bytes: event.len(), most: MAX_EVENT }),
            Err(error) => Err(PublishError::NotEncodable(error.text().into())),
        };
        let event = event.inspect_err(|_| _ = counts.refused.fetch_add(1, Ordering::Relaxed))?;
        counts.published.fetch_add(1, Ordering::Relaxed);
        self.publisher.recent_events.fetch_add(1, Ordering::Relaxed);
        Ok(event)
    }

    /// Runs the snapshot method of each follower again. Call it when a permission is revoked.
    ///
    /// A follower whose snapshot is an `Err` ends with [`Refused`](crate::feeds::FollowError::Refused). It gets
    /// no event of this turn or a later one, and leaves the presence list at once. The others get a new
    /// [`Start`](crate::feeds::Follow::Start) in place of this turn's events.
    ///
    /// For a [durable](crate::Stored) bird, this happens once the turn is committed, and not if it is
    /// undone.
    ///
    /// For any other bird, it compiles only if the species sets [`CHECKS_FOLLOWERS`](Publishes::CHECKS_FOLLOWERS):
    ///
    /// ```compile_fail,E0080
    /// # use actix::prelude::*; use flock_actix::bird; use flock_actix::birds::{Bird, Hatching}; use flock_actix::feeds::{Feed, Publishes};
    /// # struct Room { feed: Feed<Self> }
    /// # impl Actor for Room { type Context = Context<Self>; }
    /// # impl Bird for Room {
    /// #     type Args = ();
    /// #     async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> { Ok(Room { feed: bird.feed()? }) }
    /// # }
    /// bird!(Room as "room" {});
    /// impl Publishes for Room {
    ///     type Event = String;
    ///     type Presence = ();
    /// }
    /// fn lock(room: &Room) {
    ///     room.feed.recheck_followers();
    /// }
    /// # fn main() { std::hint::black_box(lock as fn(&Room)); }
    /// ```
    ///
    /// A recheck costs one call for each follower.
    ///
    /// - A refused follower can still read the events of earlier turns that were on their way.
    /// - A recheck empties the presence list, also that of `feed.present()`. Each name comes back with the
    ///   batch after its follower was admitted. `report_presence` tells the bird only of the names that stay
    ///   away, 2 s after the last one has come back.
    /// - After a move or a crash, the next instance shows the names that the followers bring along, before it
    ///   has checked them. A name leaves when its follower is refused.
    /// - If the bird isn't durable, nothing undoes a recheck, and the new `Start` can also replace events of
    ///   the messages just before it.
    pub fn recheck_followers(&self) {
        const {
            assert!(
                B::DURABLE || B::CHECKS_FOLLOWERS,
                "this species isn't durable, so write `const CHECKS_FOLLOWERS: bool = true;` in `impl Publishes`"
            );
        }
        self.publisher.take(Step::Recheck, || self.end_of_turn());
    }

    fn end_of_turn(&self) -> Option<Precondition> {
        let Some(turns) = &self.turns else {
            // The events wait until the handler has returned, because it may yet ask for a recheck.
            let precondition = || Precondition {
                turn: None,
                should_apply: Box::pin(std::future::ready(Ok(true))),
            };
            return B::CHECKS_FOLLOWERS.then(precondition);
        };
        until_committed(turns)
    }

    /// Returns how many followers the bird has on all nests.
    pub fn followers(&self) -> usize {
        self.publisher.followers()
    }

    /// Returns who is present, as the followers see it. Decodes the whole list.
    pub fn present(&self) -> BTreeMap<String, B::Presence> {
        let list = self.publisher.present();
        let plane = self.publisher.plane();
        // Each value was decoded once before it was admitted.
        list.joined()
            .filter_map(|(name, value)| {
                Some((name.clone(), decode_from_feed::<B, _>(plane, value).ok()?))
            })
            .collect()
    }

    /// Sends each change of presence to this recipient, usually `ctx.address().recipient()` in the
    /// actor's `started`. Replaces an earlier recipient.
    ///
    /// Those who were present at the bird's previous instance aren't reported as having joined.
    /// They are in [`present`](Self::present), and are reported when they leave.
    ///
    /// A change is lost if the bird's nest dies. Where an absence must not be missed, use [`expect`](Self::expect).
    pub fn report_presence(&self, to: Recipient<PresenceChange<B::Presence>>) {
        let plane = self.publisher.plane().clone();
        let weak = to.downgrade();
        let tell = move |change: &_| {
            if let Some((to, change)) =
                weak.upgrade().zip(PresenceChange::decode::<B>(&plane, change).ok())
            {
                to.do_send(change);
            }
        };
        self.publisher.listen(Arc::new(tell), Box::new(to));
    }
}

impl<B> Drop for Feed<B> {
    fn drop(&mut self) {
        self.publisher.release();
    }
}

impl<B> fmt::Debug for Feed<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Feed({:?})", self.publisher.name().as_str())
    }
}
