//! Handles the states of a bird's other instances, after a partition or a freeze.
//!
//! A species with its own `merge` gets each such state. Otherwise this instance's state survives, with three
//! exceptions: only the rival has changed its state, only the rival has had messages, or the rival has gone on from a
//! checkpoint while this nest was frozen.
//!
//! An actor can't be replaced while it runs. So if a rival's state may win, the instance ends as for a
//! move. Its last snapshot decides, and the next instance is restored from the winner.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdState, Event};

use crate::base::codec::Difference;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, InstanceHandle};
use crate::cluster::delivery::commands::Command;
use crate::cluster::delivery::epoch::Loss;
use crate::cluster::delivery::orders::InstanceEnd;
use crate::engine::ancestry::CandidateState;
use crate::engine::bird::any_actor::{AnyActor, Merged};
use crate::engine::feeds::Feeds;
use crate::engine::in_flight::InFlight;
use crate::engine::supervision::bird_task::Restarter;
use crate::engine::supervision::hatch::Hatch;
use crate::engine::supervision::history::History;
use crate::engine::supervision::instance::Instance;

/// For this long after a freeze, Flock assumes that a rival was started because of it. Both instances can drain in that time.
const RECENT_FREEZE: Duration = Duration::from_secs(30);

pub(super) fn merge_states(actor: &mut dyn AnyActor, entry: &BirdEntry, in_flight: &InFlight) {
    for state in in_flight.merges.take() {
        match actor.merge(&entry.home, state.bytes.clone()) {
            Ok(Merged::BySpecies) => {}
            Ok(Merged::No) => compare_with_rival(actor, entry, in_flight, state),
            Err(why) => entry.home.nest.event(Event::StateLost { bird: entry.name.clone(), why }),
        }
        Feeds::of(&entry.home).publishers.restart(&entry.name);
        entry.begin_epoch(Some(Loss::Heal));
    }
}

/// Drops a rival's state that can't win. Otherwise keeps it, and ends the instance.
fn compare_with_rival(
    actor: &mut dyn AnyActor,
    entry: &BirdEntry,
    in_flight: &InFlight,
    state: BirdState,
) {
    // Without checkpoints, `snapshot` may take the state out of the actor.
    let may_look = entry.species().is_some_and(|species| species.has_checkpoints);
    let plane = &entry.home;
    let snapshot = may_look.then(|| actor.snapshot(plane)?.ok()).flatten();
    let ancestry = in_flight.ancestry.borrow_mut().next_snapshot();
    let own = CandidateState::new(ancestry, snapshot.as_ref().map(|kept| &*kept.bytes))
        .frozen_if(was_frozen_recently(plane));
    let rival = candidate(&state);
    let verdict = own.against(&rival);
    let is_open = !may_look && verdict.lost != Difference::None && own.is_comparable(&rival);
    if !verdict.rival_wins && !is_open {
        return report(entry, verdict.lost);
    }
    let mut rivals = in_flight.rivals.borrow_mut();
    if rivals.is_empty() {
        end_instance(entry);
    }
    rivals.push(state);
}

/// Ends the instance before its next message, unless it is ending already.
fn end_instance(entry: &BirdEntry) {
    entry.with(|state| {
        if let Some(fence) = state.instance.as_ref().map(InstanceHandle::fence)
            && state.phase != BirdPhase::Ending
            && state.enter(BirdPhase::Ending)
        {
            state.send_command(fence, Command::Rehatch);
        }
    });
}

/// Returns the state that survives, and the greatest change that is lost with the others.
pub(super) fn choose(
    plane: &DataPlane,
    own: BirdState,
    rivals: &[BirdState],
) -> (BirdState, Difference) {
    rivals.iter().fold((own, Difference::None), |(best, lost), rival| {
        let verdict =
            candidate(&best).frozen_if(was_frozen_recently(plane)).against(&candidate(rival));
        (if verdict.rival_wins { rival.clone() } else { best }, lost.max(verdict.lost))
    })
}

/// Returns the state with which the bird goes on after this instance, whose last snapshot is `own`.
pub(super) fn last_state(
    entry: &BirdEntry,
    in_flight: &InFlight,
    own: Option<Bytes>,
) -> Option<BirdState> {
    let mut rivals = in_flight.rivals.take();
    let own = own.map(|bytes| History::attach(bytes, in_flight)).or_else(|| rivals.pop())?;
    let (state, lost) = choose(&entry.home, own, &rivals);
    report(entry, lost);
    Some(History::in_epoch(state, entry.epoch()))
}

fn was_frozen_recently(plane: &DataPlane) -> bool {
    plane.freeze_detector.since_freeze(plane.now()) < RECENT_FREEZE
}

fn candidate(state: &BirdState) -> CandidateState {
    CandidateState::new(History::of(state).ancestry, Some(&state.bytes))
}

fn report(entry: &BirdEntry, lost: Difference) {
    let dropped = match lost {
        Difference::None => return,
        Difference::Order => "one state, which differed only in the order of a list or set, was",
        Difference::Content => "the changes of one instance were",
    };
    let why = format!("it ran twice, and {dropped} dropped; `Migrate::merge` can keep both states");
    entry.home.nest.event(Event::StateLost { bird: entry.name.clone(), why });
}

impl Restarter {
    /// Ends an instance that has a rival's state, and restores the next one from the winner.
    pub(super) async fn replace(&mut self, instance: Instance) -> Result<Instance, InstanceEnd> {
        let end = self.wind_down(instance, InstanceEnd::Outdated).await;
        if self.rare().snapshot.is_none() {
            return Err(end);
        }
        Feeds::of(self.plane()).publishers.end(self.name(), false);
        self.entry().with(|state| state.enter(BirdPhase::Hatching));
        self.rare().restarts_for = Some(Loss::Heal);
        self.rare().is_superseded = true;
        self.attempt += 1;
        self.checkpoints.iter().for_each(|checkpoints| checkpoints.want());
        // Commands wait until the instance runs. A move before that would leave the state behind.
        let mut hatch = Hatch::new(self, None);
        let restored = poll_fn(|cx| {
            let polled = Pin::new(&mut hatch).poll(cx);
            Poll::Ready(polled.map(|bird| self.first_poll(bird?, cx)))
        });
        match restored.await? {
            Poll::Ready((instance, ended)) => self.announce(instance, ended),
            Poll::Pending => self.finish_hatch(hatch, None).await,
        }
    }
}
