//! What a program can find out about birds and nests.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use actix_rt::ArbiterHandle;
use flock_proto::{BirdName, Cause, NameError, Nest, NestName, NestState};

use crate::api::recent_wakes;
use crate::base::collections::sort_by;
use crate::base::error::RequestError;
use crate::cluster::control::events::Events;
use crate::cluster::control::nest_actor::NestActor;
use crate::cluster::delivery::DataPlane;
use crate::engine::flock::Flock;

/// What this nest knows about a bird. Returned by [`Flock::birds`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BirdInfo {
    /// The bird's name.
    pub name: BirdName,
    /// The nest that owns the bird; `None` while no nest has the required species and labels.
    pub nest: Option<NestName>,
    /// The wire name of the bird's species; `None` if this nest doesn't know the species.
    pub species: Option<String>,
    /// The reason for the last crash, if the bird is crash-looping (*grounded*).
    pub grounded: Option<String>,
}

/// Where a bird is, and whether it is grounded or can't hatch. Returned by [`Flock::whereis`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Whereabouts {
    /// The nest that owns the bird; `None` while no nest has the required species and labels.
    pub nest: Option<NestName>,
    /// The wire name of the bird's species; `None` if this nest doesn't know the species.
    pub species: Option<String>,
    /// The bird's creation id. A later bird of the same name has a different id.
    pub birth: flock_proto::Dot,
    /// The reason for the last crash, if the bird is crash-looping (*grounded*).
    pub grounded: Option<String>,
    /// Why the last attempt to hatch failed, while the nest is still retrying. Only the bird's own
    /// nest knows the reason; other nests report `None`.
    pub retrying: Option<String>,
    /// The nest labels that were required when the bird was started.
    pub labels: Vec<String>,
}

/// What this nest knows about a live nest of the flock. Returned by [`Flock::nests`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct NestInfo {
    /// The nest's name.
    pub name: NestName,
    /// The address that the nest listens on, as `host:port`.
    pub address: String,
    /// Whether the nest is joining, up or leaving, as the nest itself reports.
    pub state: NestState,
    /// Whether the failure detector suspects that the nest is dead. A suspected nest is declared dead unless it replies
    /// within a few seconds.
    pub suspected: bool,
    /// The nest's [weight](crate::Builder::weight), which determines its share of the birds. This
    /// is 0 while the nest is still waiting to take its share.
    pub weight: u32,
    /// The nest's pending weight, which takes effect when the nest takes its share of the birds
    /// (see [`Rebalancing`](crate::nests::Rebalancing)). Once the nest has its share, this is 0.
    pub due: u32,
    /// How many birds the nest owns.
    pub birds: usize,
    /// The fraction of all birds that the nest owns, from 0 to 1.
    pub share: f64,
    /// Whether this is the nest on which [`Flock::nests`] was called.
    pub me: bool,
    /// The nest's [labels](crate::Builder::label).
    pub labels: Vec<String>,
    /// The nest's [zone](crate::Builder::zone).
    pub zone: Option<String>,
}

/// Counters of a nest. Returned by [`Flock::counters`]. `pending_calls`, `recipients`, `group_members`,
/// `copies` and `copy_bytes` are current values. The rest are totals since the nest started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Frames from other nests that were invalid or couldn't be decoded.
    pub bad_frames: u64,
    /// Frames of a kind that this version doesn't know. They were skipped.
    pub unknown_frames: u64,
    /// Handshakes that this nest refused.
    pub refused: u64,
    /// Incoming connections that were closed because too many other handshakes were in progress.
    pub crowded: u64,
    /// Casts that this nest has dropped: their bird didn't exist or had ended, they couldn't be encoded or decoded, or
    /// a limit of memory or time was exceeded. Casts to a nest that has died count too, unless that nest had reported
    /// them as handled.
    pub lost_casts: u64,
    /// Replies that couldn't be sent to other nests, because the link was closed, or because the waiting messages had used
    /// up their memory. Their calls time out. Replies to nests that are no longer members don't count.
    pub lost_answers: u64,
    /// Calls made on this nest that are still waiting for a reply. While this nest
    /// [follows](crate::BirdRef::follow) birds of another nest, one call waits for their events.
    pub pending_calls: u64,
    /// The [recipients](crate::recipient) that this nest has sent or received. One counts until its actor has ended, and
    /// this process has dropped it.
    pub recipients: u64,
    /// The memberships of this nest's actors and birds in [groups](crate::groups).
    pub group_members: u64,
    /// Birds that hatched on this nest. Restarts after a crash don't count.
    pub hatches: u64,
    /// Birds that ended on this nest because they were [idle](crate::Builder::idle_after).
    pub idle_ends: u64,
    /// Birds that this nest handed over to other nests.
    pub moves: u64,
    /// How many times this nest's registry (the replicated list of all birds) was repaired. A
    /// repair is needed when two replicas have received the same operations but still differ.
    pub repairs: u64,
    /// Standby checkpoints that this nest holds at the moment for birds on other nests (see
    /// [`Standby`](crate::in_memory::Standby)).
    pub copies: u64,
    /// The total size in bytes of the checkpoints that this nest holds for birds on other nests.
    pub copy_bytes: u64,
    /// The number of socket writes on the links that carry calls, casts and replies. Under load,
    /// one write carries many messages.
    pub call_writes: u64,
    /// How many bytes were written to links that carry calls, casts and replies.
    pub call_bytes: u64,
    /// How often this nest has suspected a peer that had missed a ping.
    pub suspicions: u64,
    /// The longest time for which this nest's control thread was busy without a break, and so ignored pings.
    pub longest_step: Duration,
}

impl fmt::Display for NestInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = if self.share > 0.0 { (self.birds as f64 / self.share).round() } else { 0.0 };
        let (name, percent, birds) = (&self.name, self.share * 100.0, self.birds);
        if birds == 0 {
            return write!(f, "{name} has none of the load");
        }
        write!(f, "{name} has {percent:.1} % of the load, {birds} of {all}")
    }
}

/// # Finding birds
impl Flock {
    /// Whether a bird of this name is in this nest's copy of the registry.
    ///
    /// A sleeping durable bird is only in the store, so this returns `false` for it, although a call would wake it.
    /// [`Flock::stored_birds`] lists sleeping birds, too.
    ///
    /// # Errors
    /// The text isn't a valid name.
    pub async fn alive(&self, name: &str) -> Result<bool, NameError> {
        Ok(self.whereis(name).await?.is_some())
    }

    /// Returns where a bird is, as far as this nest knows. `None` if no bird of this name exists,
    /// if it is durable and sleeps, or if this nest is shut down.
    ///
    /// A durable bird may just have woken elsewhere. So if this nest has durable species and doesn't know the name, it
    /// asks the nest that owns the name, and waits for up to 250 ms.
    ///
    /// # Errors
    /// The text isn't a valid name.
    pub async fn whereis(&self, name: &str) -> Result<Option<Whereabouts>, NameError> {
        let name = BirdName::new(name)?;
        let mut found = self.whereabouts(name.clone()).await;
        if found.is_none() && recent_wakes::catch_up(self, &name).await {
            found = self.whereabouts(name).await;
        }
        Ok(found)
    }

    async fn whereabouts(&self, name: BirdName) -> Option<Whereabouts> {
        let plane = self.plane().clone();
        let retrying = self.plane().why_retrying(&name);
        let read = move |nest: &Nest| {
            nest.find(&name).map(|bird| Whereabouts {
                retrying,
                nest: owner(nest, &bird),
                species: plane.species(bird.species).map(|species| species.name.into()),
                birth: bird.birth,
                labels: bird.labels,
                grounded: bird.grounded,
            })
        };
        self.inspect(read).await.flatten()
    }

    /// Returns one page of the flock's birds: those that follow the bird named `after`. A page has
    /// at most `limit` birds, and never more than 10,000. Durable birds that sleep aren't listed.
    ///
    /// Begin with `None`, and continue with the last name of each page until a page is empty. All
    /// nests use the same order.
    pub async fn birds(&self, after: Option<&str>, limit: usize) -> Vec<BirdInfo> {
        // Return an empty page if `after` is an invalid name, because no bird can have that name.
        let Ok(after) = after.map(BirdName::new).transpose() else { return Vec::new() };
        let plane = self.plane().clone();
        let read = move |nest: &Nest| {
            let page = nest.page(after.as_ref(), limit.min(10_000));
            page.into_iter().map(|bird| info(nest, &plane, bird)).collect()
        };
        self.inspect(read).await.unwrap_or_default()
    }

    /// Returns how many birds exist in the flock, as far as this nest knows. Durable birds that sleep
    /// aren't counted.
    pub async fn count(&self) -> usize {
        self.inspect(Nest::count).await.unwrap_or_default()
    }

    /// Returns the birds that run on this nest.
    pub async fn local_birds(&self) -> Vec<BirdName> {
        self.plane().local_birds()
    }

    /// Waits until the bird ends for good or [goes idle](Cause::Idle), and returns the cause. To learn of
    /// crashes, too, use [`losses`](Self::losses).
    ///
    /// This watches the name. If both sides of a partition have started it, the heal drops one of the two
    /// birds, and the watch goes on with the other. `losses` reports the heal.
    ///
    /// # Errors
    /// - [`NoSuchBird`](RequestError::NoSuchBird): no bird of this name exists, as far as this nest
    ///   knows.
    /// - [`Closed`](RequestError::Closed): this nest is shut down.
    /// - [`BadName`](RequestError::BadName): the text isn't a valid name.
    pub async fn watch(&self, name: &str) -> Result<Cause, RequestError> {
        let name = BirdName::new(name)?;
        let begin = |name| self.core().run_in_driver(|actor| actor.watch(name));
        let mut watch = begin(name.clone()).await.ok_or(RequestError::Closed)?;
        if watch.is_none() && recent_wakes::catch_up(self, &name).await {
            watch = begin(name).await.ok_or(RequestError::Closed)?;
        }
        watch.ok_or(RequestError::NoSuchBird)?.await.map_err(|_| RequestError::Closed)
    }
}

/// # Inspecting nests
impl Flock {
    /// Returns the name of this nest, not that of the flock.
    pub fn name(&self) -> &str {
        self.plane().name.as_str()
    }

    /// Returns the address that this nest listens on. `None` if the nest is
    /// [local](crate::Builder::local).
    pub fn address(&self) -> Option<SocketAddr> {
        self.parts().address
    }

    /// Returns the nests that this nest considers alive, including this nest, sorted by name. The
    /// list is empty once this nest is shut down.
    ///
    /// This call counts the birds of each nest, so its cost grows with the number of birds.
    pub async fn nests(&self) -> Vec<NestInfo> {
        self.inspect(nests).await.unwrap_or_default()
    }

    /// Returns the counters of this nest. All counters are zero once the nest is shut down.
    pub async fn counters(&self) -> Counters {
        let read = |actor: &mut NestActor| {
            (actor.nest().counters(), actor.nest().copies(), actor.longest_step)
        };
        let Some((core, (copies, copy_bytes), longest_step)) =
            self.core().run_in_driver(read).await
        else {
            return Counters::default();
        };
        let links = self.links().map(|links| (links.counts.read(), links.written.read()));
        let ([skipped, bad, refused, crowded], [call_writes, call_bytes]) =
            links.unwrap_or_default();
        let plane = self.plane();
        Counters {
            bad_frames: bad + core.bad_frames + plane.losses.bad_frames(),
            unknown_frames: skipped + core.unknown_frames + plane.losses.unknown_frames(),
            refused,
            crowded,
            lost_casts: plane.losses.lost_casts(),
            lost_answers: plane.losses.lost_answers(),
            pending_calls: (plane.pending_calls().len() + plane.recipients.peers.open_calls())
                as u64,
            recipients: plane.recipients.registry.len() as u64,
            group_members: plane.recipients.memberships.len() as u64,
            hatches: core.hatches,
            idle_ends: core.idle_ends,
            moves: core.moves,
            repairs: core.repairs,
            copies: copies as u64,
            copy_bytes: copy_bytes as u64,
            call_writes,
            call_bytes,
            suspicions: core.suspicions,
            longest_step,
        }
    }

    /// Returns a receiver for the events that this nest sees from now on.
    pub fn events(&self) -> Events {
        self.core().events.listen()
    }

    /// Returns the threads that run the birds of this nest (see [`Builder::workers`](crate::Builder::workers)).
    /// They accept no tasks once the nest is shut down.
    ///
    /// Calls are faster from these threads, because each reply arrives directly on the calling
    /// thread. Don't block these threads, or you block the birds too.
    pub fn arbiters(&self) -> Vec<ArbiterHandle> {
        self.parts().threads.arbiters()
    }

    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Nest) -> T + Send + 'static,
    ) -> Option<T> {
        self.core().inspect(read).await
    }
}

fn owner(nest: &Nest, bird: &flock_proto::BirdInfo) -> Option<NestName> {
    bird.owner
        .filter(|_| !bird.unplaced)
        .and_then(|id| nest.view().member(id).map(|m| m.name.clone()))
}

fn info(nest: &Nest, plane: &DataPlane, bird: flock_proto::BirdInfo) -> BirdInfo {
    BirdInfo {
        nest: owner(nest, &bird),
        species: plane.species(bird.species).map(|species| species.name.into()),
        name: bird.name,
        grounded: bird.grounded,
    }
}

fn nests(nest: &Nest) -> Vec<NestInfo> {
    let (view, shares) = (nest.view(), nest.shares());
    let all: usize = shares.values().sum();
    let suspects: Vec<_> = nest.suspects().into_iter().map(|(id, _)| id).collect();
    let info = |member: &flock_proto::Member| {
        let birds = shares.get(&member.id).copied().unwrap_or_default();
        NestInfo {
            name: member.name.clone(),
            address: member.address.to_string(),
            state: member.state,
            suspected: suspects.contains(&member.id),
            weight: member.weight,
            due: member.due,
            birds,
            share: if all == 0 { 0.0 } else { birds as f64 / all as f64 },
            me: member.id == view.me(),
            labels: member.profile.labels.iter().cloned().collect(),
            zone: member.profile.zone.clone(),
        }
    };
    let mut nests: Vec<_> = view.members().iter().map(info).collect();
    sort_by(&mut nests, |a, b| a.name.cmp(&b.name));
    nests
}
