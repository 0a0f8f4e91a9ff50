//! The hand-over data of birds that were suspended to continue on other nests: state, crash times
//! and fencing token.

use std::ops::Deref;
use std::time::Duration;

use crate::collections::name_map::NameMap;
use crate::collections::nest_map::NestMap;
use crate::wire::{CarriedSnapshots, Depart, InstanceKey, Snapshot};
use crate::{BirdName, Config, Dot, Fence, NestId};

/// The hand-over data of an ended instance, from which the bird continues on another nest. Both the
/// sender and the receiver of a hand-over store it.
#[derive(Debug)]
pub(crate) struct Handover {
    pub(crate) birth: Dot,
    pub(crate) fence: Fence,
    pub(crate) crashes: Vec<Duration>,
    pub(crate) carried: CarriedSnapshots,
    /// True if the bird was started but has never hatched.
    pub(crate) unhatched: bool,
    /// True if the bird is gone for good, because it was stopped or ended itself. If its name is
    /// started again, that is a different bird.
    pub(crate) has_ended_for_good: bool,
    /// The nest to which the bird was offered, if that nest hasn't answered yet.
    pub(crate) sent_to: Option<NestId>,
    /// What that offer counts in [`Handovers::under_way_to`].
    pub(crate) sent_bytes: usize,
}

impl Handover {
    /// Creates hand-over data that hasn't been offered to any nest.
    pub(crate) fn new(birth: Dot, fence: Fence, carried: CarriedSnapshots) -> Self {
        let (crashes, unhatched, has_ended_for_good, sent_to) = (Vec::new(), false, false, None);
        Self {
            birth,
            fence,
            crashes,
            carried,
            unhatched,
            has_ended_for_good,
            sent_to,
            sent_bytes: 0,
        }
    }

    /// Creates hand-over data from the checkpoint of a bird whose nest is gone.
    pub(crate) fn of_copy(birth: Dot, fence: Fence, copy: Snapshot) -> Self {
        let (standby, others) = (true, Vec::new());
        Self::new(
            birth,
            fence,
            CarriedSnapshots { snapshot: Some(copy), others, standby, copy: true },
        )
    }

    /// Splits a received `Depart` message into the bird's name and its hand-over data.
    pub(crate) fn offered(depart: Depart) -> (BirdName, Self) {
        let Depart { instance: InstanceKey { name, birth, fence }, crashes, carried, unhatched } =
            depart;
        (name, Self { crashes, unhatched, ..Self::new(birth, fence, carried) })
    }

    /// The message that offers the bird to another nest.
    pub(crate) fn depart(&self, name: &BirdName) -> Depart {
        let (crashes, carried) = (self.crashes.clone(), self.carried.clone());
        Depart { instance: self.key(name), crashes, carried, unhatched: self.unhatched }
    }

    /// Identifies the instance that ended.
    pub(crate) fn key(&self, name: &BirdName) -> InstanceKey {
        InstanceKey { name: name.clone(), birth: self.birth, fence: self.fence }
    }

    /// The sort key for several instances of one bird. The latest instance has the greatest key.
    pub(crate) fn rank(&self) -> (Fence, u64) {
        let snapshot = self.carried.snapshot.as_ref();
        (self.fence, snapshot.map_or(0, |snapshot| snapshot.id().reach()))
    }

    /// Takes along the states of another instance, which the bird will merge.
    pub(crate) fn absorb(&mut self, mut other: Self) {
        if other.birth == self.birth {
            self.unhatched &= other.unhatched;
            self.carried.standby |= other.carried.standby;
            let (own, theirs) = (&mut self.carried, &mut other.carried.snapshot);
            if own.snapshot.is_none() || theirs.as_ref().is_some_and(|state| own.yields_to(state)) {
                std::mem::swap(&mut own.snapshot, theirs);
            }
        }
        self.carried.others.extend(other.carried.into_all());
    }

    pub(crate) fn is_sent_to(&self, nest: NestId) -> bool {
        self.sent_to == Some(nest)
    }
}

/// The hand-over data of all birds that are suspended on this nest, by name.
#[derive(Debug, Default)]
pub(crate) struct Handovers {
    all: NameMap<Handover>,
    /// For each nest, the bytes of state in unanswered offers to that nest. Cached, because summing
    /// the sizes for each new offer would be slow.
    under_way: NestMap<usize>,
}

impl Deref for Handovers {
    type Target = NameMap<Handover>;

    fn deref(&self) -> &NameMap<Handover> {
        &self.all
    }
}

impl Handovers {
    /// Stores hand-over data that hasn't been offered to any nest.
    pub(crate) fn insert(&mut self, name: BirdName, handover: Handover) {
        self.remove(&name);
        self.all.insert(name, handover);
    }

    pub(crate) fn remove(&mut self, name: &BirdName) -> Option<Handover> {
        self.take_back(name);
        self.all.remove(name)
    }

    /// Records that this bird is gone for good, because it was stopped or ended itself. `birth` is
    /// the operation that started it.
    pub(crate) fn note_end(&mut self, name: &BirdName, birth: Dot) {
        if let Some(handover) = self.all.get_mut(name).filter(|handover| handover.birth == birth) {
            handover.has_ended_for_good = true;
        }
    }

    pub(crate) fn offer(&mut self, config: &Config, name: &BirdName, to: NestId) {
        self.take_back(name);
        if let Some(handover) = self.all.get_mut(name) {
            handover.sent_to = Some(to);
            handover.sent_bytes = config.bytes_in_frame(handover.carried.size());
            *self.under_way.entry(to).or_default() += handover.sent_bytes;
        }
    }

    /// Withdraws a bird's hand-over offer, so that the bird can be offered to another nest.
    pub(crate) fn take_back(&mut self, name: &BirdName) {
        let Some(handover) = self.all.get_mut(name) else { return };
        let Some(to) = handover.sent_to.take() else { return };
        if let Some(bytes) = self.under_way.get_mut(&to) {
            *bytes = bytes.saturating_sub(handover.sent_bytes);
            if *bytes == 0 {
                self.under_way.remove(&to);
            }
        }
    }

    /// The total bytes of state in unanswered hand-over offers to `nest`, apart from large ones.
    pub(super) fn under_way_to(&self, nest: NestId) -> usize {
        self.under_way.get(&nest).copied().unwrap_or(0)
    }
}
