//! Read-only access to a nest's state, for users, monitoring and tests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[cfg(feature = "sim")]
use bytes::Bytes;

use crate::nest::Nest;
use crate::nest::instances::instance::{InstancePhase, Suspension};
use crate::nest::io::counters::Counters;
use crate::nest::io::peers::LostNest;
use crate::nest::io::timers::Timer;
use crate::nest::moves::Move;
use crate::registry::{Halt, Record};
use crate::wire::ReminderEntry;
use crate::{BirdName, Dot, Hlc, Location, NestId, NestName, NestState, SpeciesId, Time, View};

/// A bird as [`Nest::scan`] lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BirdSummary {
    /// The bird's name.
    pub name: BirdName,
    /// The bird's species.
    pub species: SpeciesId,
    /// Whether the bird was stopped after too many crashes.
    pub grounded: bool,
    /// The nest that owns the bird.
    pub owner: Option<NestId>,
    /// Whether this nest owns the bird, and the bird is asleep.
    pub asleep: bool,
    /// Whether this nest owns the bird but can't run it.
    pub unplaced: bool,
}

/// What a nest knows about a bird.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BirdInfo {
    /// The bird's name.
    pub name: BirdName,
    /// The bird's species.
    pub species: SpeciesId,
    /// The registry operation that started the bird.
    pub birth: Dot,
    /// The reason, if the bird was stopped after too many crashes.
    pub grounded: Option<String>,
    /// The nest that owns the bird. `None` if the hash ring is empty.
    pub owner: Option<NestId>,
    /// True if no nest has the species and labels that the bird needs.
    pub unplaced: bool,
    /// The labels that a nest needs to run this bird, as given in the start request.
    pub labels: Vec<String>,
    /// Whether the bird has asked for another build than the one on which the ring had placed it.
    pub is_diverted: bool,
}

impl Nest {
    /// This nest's incarnation: an id that identifies one run of the nest's process.
    pub const fn id(&self) -> NestId {
        self.io.id()
    }

    /// Whether this nest is joining, up or leaving.
    pub const fn state(&self) -> NestState {
        self.io.state()
    }

    /// The number of nest IDs in the registry's version vector, including those of dead nests that
    /// haven't been pruned yet. Each run of a nest has its own ID.
    pub fn incarnations(&self) -> usize {
        self.birds.registry().vector().len()
    }

    /// The number of nests whose metadata this nest stores, including dead nests that it may still
    /// dial.
    pub fn known_nests(&self) -> usize {
        self.io.peers().roster.cards().count()
    }

    /// The current view: the nests that are considered alive, and the ring that assigns names to
    /// them.
    pub fn view(&self) -> Arc<View> {
        self.io.view().clone()
    }

    /// The counters since the nest was started.
    pub const fn counters(&self) -> Counters {
        self.io.counters
    }

    /// The bird of this name, if there is one.
    pub fn find(&self, name: &BirdName) -> Option<BirdInfo> {
        self.birds.registry().winner(name).map(|record| self.info(record))
    }

    /// The registry, for the simulator's checks.
    #[cfg(feature = "sim")]
    pub(crate) const fn registry(&self) -> &crate::registry::Registry {
        self.birds.registry()
    }

    /// Up to `limit` birds, sorted by the hashes of their names, beginning after the bird `after`.
    pub fn page(&self, after: Option<&BirdName>, limit: usize) -> Vec<BirdInfo> {
        self.birds
            .registry()
            .page(after, limit)
            .into_iter()
            .map(|record| self.info(record))
            .collect()
    }

    /// Lists the next batch of about `limit` birds. `ranges` holds inclusive ranges of name hashes
    /// and serves as a cursor: each call removes the part that it has scanned. To list all birds,
    /// repeat the call until `ranges` is empty.
    pub fn scan(&self, ranges: &mut Vec<(u64, u64)>, limit: usize) -> Vec<BirdSummary> {
        let (mut birds, mut previous) = (Vec::new(), None);
        while let Some((from, to)) = ranges.pop() {
            for (name, species, grounded) in self.birds.registry().summaries_in(from..=to) {
                let hash = name.hash64();
                // Never end a batch between two names with the same hash. The next batch resumes
                // from a hash, and would list the first name again.
                if previous.replace(hash) != Some(hash) && birds.len() >= limit.max(1) {
                    ranges.push((hash, to));
                    return birds;
                }
                let (owner, unplaced) = (
                    self.birds.owner_at(&self.io, &name, hash),
                    self.birds.parts().unplaced.contains(&name),
                );
                let asleep = self.birds.parts().demand.is_asleep(&name);
                birds.push(BirdSummary { name, asleep, species, grounded, owner, unplaced });
            }
        }
        birds
    }

    /// The grounded birds of all nests, and when this nest learnt of each.
    pub fn grounded(&self) -> impl Iterator<Item = (&BirdName, Time)> {
        self.birds.parts().grounded.iter().map(|(name, since)| (name, *since))
    }

    /// Whether another nest has reported an instance of this bird, and not yet its end. Only the name's owner knows that.
    pub fn runs_elsewhere(&self, name: &BirdName) -> bool {
        self.birds.runs_elsewhere(name)
    }

    /// Where the instance of a bird is. Only the name's owner knows of instances on other nests.
    pub fn locate(&self, name: &BirdName) -> Location {
        self.birds.locate(&self.io, name)
    }

    /// How many operations the registry's log holds.
    pub fn log_length(&self) -> usize {
        self.birds.registry().log_length()
    }

    /// How many birds the flock has.
    pub fn count(&self) -> usize {
        self.birds.registry().len()
    }

    /// How many records the registry has. There can be more records than birds: if birds of the
    /// same name were started on several sides of a partition, the name has a record from each side
    /// at first.
    pub fn records(&self) -> usize {
        self.birds.registry().records()
    }

    /// How many birds each nest owns. Goes through all names, so it is slow in a large flock.
    pub fn shares(&self) -> BTreeMap<NestId, usize> {
        let mut shares: BTreeMap<_, _> = self.io.view().ids().map(|id| (id, 0)).collect();
        let birds = self.birds.registry().needs_in(0..=u64::MAX);
        for owner in birds.filter_map(|(hash, needs)| self.io.view().owner_for(hash, needs)) {
            *shares.entry(owner).or_default() += 1;
        }
        shares
    }

    /// Whether this nest has just started a bird although the name may already be taken. The name
    /// counts as possibly taken if a peer has reported a running bird of that name, but the
    /// operation that started that bird hasn't arrived here yet.
    #[cfg(feature = "sim")]
    pub(crate) fn has_started_taken_name(&self, name: &BirdName) -> bool {
        let just_now =
            |record: crate::registry::Record| record.dot == self.birds.registry().last_dot();
        let mut listed = self.birds.parts().elsewhere.listed(name);
        // Check this first: it is cheap, and nearly always false.
        listed.any(|(_, listed)| !self.birds.registry().covers(listed.birth))
            && self.birds.registry().winner(name).is_some_and(just_now)
    }

    /// Whether this nest may start and stop birds under every name that it owns. First, all other
    /// members must report which of those birds they are still running.
    pub fn is_settled_everywhere(&self) -> bool {
        self.birds.parts().agreement.is_complete()
    }

    /// Lists every bird instance on this nest: its name, the registry operation that started the
    /// bird, and its fencing token. Includes instances that are hatching, ending, or about to move.
    pub fn instances(&self) -> impl Iterator<Item = (&BirdName, Dot, crate::Fence)> {
        self.birds.parts().instances.birds().map(|(name, bird)| (name, bird.birth, bird.fence))
    }

    /// Birds that run here, as reported by the driver.
    pub fn running(&self) -> impl Iterator<Item = &BirdName> {
        self.birds
            .parts()
            .instances
            .birds()
            .filter(|(_, b)| b.phase == InstancePhase::Running)
            .map(|(name, _)| name)
    }

    /// Returns `(digest of the registry, number of names)`, for comparing nests in tests.
    pub fn registry_digest(&self) -> (u64, usize) {
        (self.birds.registry().digest(), self.birds.registry().len())
    }

    /// A digest of the gossiped metadata of all nests, for comparing nests in tests.
    pub const fn cards_digest(&self) -> u64 {
        self.io.peers().roster.digest()
    }

    /// Counts pending requests: `(made by local users, executed here as the name's owner)`.
    pub fn open_requests(&self) -> (usize, usize) {
        self.birds.parts().requests.open()
    }

    /// How many answers to requests are kept after they were sent. If a late copy of the request
    /// arrives, the answer is sent again.
    pub fn remembered_answers(&self) -> usize {
        self.birds.parts().requests.remembered()
    }

    /// The other nests that SWIM counts as alive. Nests that are only suspected to be dead are
    /// included.
    pub const fn alive(&self) -> &BTreeSet<NestId> {
        self.io.peers().alive()
    }

    /// The nests that are suspected to be dead, each with its SWIM incarnation: a number that the
    /// nest increases to refute the suspicion.
    pub fn suspects(&self) -> Vec<(NestId, u16)> {
        self.io.peers().swim.suspects()
    }

    fn info(&self, record: Record) -> BirdInfo {
        let owner = self.owner_of(&record.name);

        BirdInfo {
            unplaced: owner.is_some_and(|owner| !self.io.view().is_eligible(owner, record.needs())),
            labels: record.needs().labels().map(String::from).collect(),
            is_diverted: record.needs().diversion().is_some(),
            name: record.name,
            species: record.species,
            birth: record.birth,
            grounded: record.halt.and_then(Halt::into_grounding).map(|grounding| grounding.reason),
            owner,
        }
    }

    /// Whether this nest has the metadata of nest `id`.
    #[cfg(feature = "sim")]
    pub(crate) fn knows_nest(&self, id: NestId) -> bool {
        self.io.peers().roster.card(id).is_some()
    }

    /// Whether the latest metadata of this name shows no leave. A joining nest counts as up, too,
    /// because it may have replaced a nest that was up.
    #[cfg(feature = "sim")]
    pub(crate) fn lists_as_up(&self, name: &NestName) -> bool {
        let card = self.io.peers().roster.named(name);
        card.is_some_and(|card| !card.left && card.state != NestState::Leaving)
    }

    /// The sizes of the internal tables that track work in progress, keyed by a description of each
    /// table. All sizes are 0 when nothing is in progress.
    pub fn sizes(&self) -> BTreeMap<&'static str, usize> {
        let own = [
            ("broken links", self.probes.count()),
            ("nests that hold this one", self.joining.acks().len()),
        ];
        own.into_iter().chain(self.birds.sizes()).collect()
    }

    /// True if this nest is leaving and no other nest can own its birds. The birds then stop
    /// without a hand-over.
    pub fn leaves_without_successor(&self) -> bool {
        self.io.peers().leaves_without_successor()
    }

    /// How many microseconds each peer's clock is ahead of this nest's clock.
    pub fn clock_offsets(&self) -> Vec<(NestName, i64)> {
        self.io.clock_offsets()
    }

    /// The former members that were declared dead and haven't been forgotten yet.
    pub fn lost_nests(&self) -> Vec<LostNest> {
        self.io.peers().lost(self.birds.registry().vector())
    }

    /// The members that this nest can't call, and this nest itself if a member can't call it.
    pub fn undialable_nests(&self) -> Vec<crate::UndialableNest> {
        self.io.peers().undialable_nests()
    }

    /// The greatest timestamp that this nest has issued or received. The driver must put it into
    /// data frames.
    pub const fn last_stamp(&self) -> Hlc {
        self.io.last_stamp()
    }

    /// How many birds this nest owns although it can't run them.
    pub fn unplaced(&self) -> usize {
        self.birds.parts().unplaced.len()
    }

    /// The birds that this nest owns although it can't run them.
    pub fn unplaced_birds(&self) -> impl Iterator<Item = &BirdName> {
        self.birds.parts().unplaced.iter()
    }

    /// The owner of a name, as far as this nest knows. `None` if the ring is empty.
    pub fn owner_of(&self, name: &BirdName) -> Option<NestId> {
        self.birds.owner_at(&self.io, name, name.hash64())
    }

    /// Why this bird was told to depart. `None` unless it has an instance here that is departing.
    pub fn suspension_of(&self, name: &BirdName) -> Option<Suspension> {
        self.birds.parts().instances.suspension_of(name)
    }

    /// When this nest's leave runs out of time, if it is leaving. That is postponed while many birds keep moving in turn.
    pub fn leave_deadline(&self) -> Option<Time> {
        self.leave.as_ref().map(|_| self.io.timers.get(Timer::Leave))
    }

    /// The birds that are moving away from this nest.
    pub fn moves(&self) -> impl Iterator<Item = Move> {
        self.birds.parts().moves.moves(&self.io, self.birds.registry())
    }

    /// The move of this bird, if the bird is moving away from this nest.
    pub fn move_of(&self, name: &BirdName) -> Option<Move> {
        self.birds.parts().moves.move_of(&self.io, self.birds.registry(), name)
    }

    /// How many birds are moving away from this nest, and how many more wait for the rate limit.
    pub fn move_counts(&self) -> (usize, usize) {
        self.birds.parts().moves.move_counts()
    }

    /// The number of birds whose checkpoints this nest stores for other nests, and the total size
    /// of these checkpoints in bytes.
    pub fn copies(&self) -> (usize, usize) {
        self.birds.parts().copies.copies()
    }

    /// The stored checkpoints of birds that ran on a nest outside `alive`, except those that one of `forgets` will
    /// remove. Each is paired with the registry operation that started its bird.
    #[cfg(feature = "sim")]
    pub(crate) fn copies_of_lost(
        &self,
        alive: &BTreeSet<NestId>,
        forgets: &[(NestId, crate::wire::Forget)],
    ) -> Vec<(Dot, Bytes)> {
        self.birds.parts().copies.copies_of_lost(alive, forgets)
    }

    /// The states on this nest that are waiting for an instance to hatch. Each is paired with the
    /// registry operation that started its bird. States offered to nest `dead` are omitted: that
    /// nest may have accepted them before it died, so they count as lost.
    #[cfg(feature = "sim")]
    pub(crate) fn states_on_the_way(
        &self,
        dead: Option<crate::NestId>,
    ) -> Vec<(crate::Dot, Bytes)> {
        self.birds.parts().merges.states_on_the_way(
            self.birds.registry(),
            self.birds.parts().instances,
            dead,
        )
    }

    /// The birds whose hand-over data this nest keeps, and hasn't offered to another nest.
    #[cfg(feature = "sim")]
    pub(crate) fn kept_birds(&self) -> impl Iterator<Item = &BirdName> {
        let suspended = self.birds.parts().instances.suspended();
        suspended.filter(|(_, handover)| handover.sent_to.is_none()).map(|(name, _)| name)
    }

    #[cfg(feature = "sim")]
    pub(crate) fn quorum_lost_since(&self) -> Option<Time> {
        self.birds.parts().quorum.quorum_lost_since()
    }

    /// True if this nest has no quorum, so that it must not start any birds.
    pub fn lacks_quorum(&self) -> bool {
        self.birds.parts().quorum.lacks_quorum()
    }

    /// True if this nest has suspended its birds because it has no quorum.
    pub fn is_stopped(&self) -> bool {
        self.birds.parts().quorum.is_stopped()
    }

    /// The number of reminders in the flock.
    pub fn reminder_count(&self) -> usize {
        self.birds.parts().reminders.reminder_count()
    }

    /// The reminders of a bird, the earliest first.
    pub fn reminders_of(&self, name: &BirdName) -> Vec<ReminderEntry> {
        let mut all = self.birds.parts().reminders.reminders_of(name);
        all.retain(|entry| !entry.is_mark);
        all
    }

    /// Whether this member may have another store, so that this nest doesn't talk to it.
    pub fn is_unproven(&self, member: NestId) -> bool {
        self.io.peers().is_unproven(member)
    }

    /// The species that this nest leaves to other nests: see
    /// [`Input::Withhold`](crate::Input::Withhold).
    pub fn withheld(&self) -> Vec<crate::SpeciesId> {
        self.io.peers().withheld.iter().copied().collect()
    }

    /// Lists the seeds that lead to other nests, each with the result of its last dial.
    pub fn other_seeds(&self) -> Vec<(String, String)> {
        self.seeds.other_seeds(&self.io)
    }

    /// Whether this nest owns the bird, and the bird is asleep.
    pub fn is_asleep(&self, name: &BirdName) -> bool {
        self.birds.parts().demand.is_asleep(name)
    }
}
