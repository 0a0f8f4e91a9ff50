//! Tells which of two instances of a bird has changed its state since they diverged.
//!
//! This works like the merge base in Git. Each instance of a species that migrates begins a branch, either at a
//! snapshot of an earlier instance or at the state that `hatch` has built. A state carries its last branches along.
//! The common ancestor of two states is the snapshot at which the first of them left their last common branch.
//! Without such a branch, each state is compared with the result of its own `hatch`.
//!
//! States are compared by their digests. Counting messages instead would mistake reads for changes. But if both
//! states have changed, one that has handled messages since beats one that only its timers have changed.

use flock_proto::Time;
use serde::{Deserialize, Serialize};

use crate::base::codec::{self, Difference, StateDigest};

/// A state whose bird has moved more often since the common ancestor counts as changed.
const MAX_BRANCHES: usize = 8;

/// The origin of a state. The default stands for an unknown origin.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ancestry {
    /// The digest of the bird's arguments.
    args: u64,
    /// How many snapshots the last branch has had.
    snapshots: u64,
    /// When the state's last message was handled, in microseconds since 1970. 0 if it has had none.
    last_message: u64,
    /// The oldest comes first.
    branches: Vec<Branch>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Branch {
    id: u64,
    /// When the instance began, in microseconds since 1970.
    began: u64,
    /// The snapshot of the previous branch that was restored. `None` if `hatch` has built the state.
    parent: Option<Point>,
    /// The state before the first message, if known. `restore` may have changed its content or order.
    first: Option<StateDigest>,
}

/// A snapshot within a branch.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Point {
    number: u64,
    digest: Option<StateDigest>,
}

impl Ancestry {
    /// The ancestry of a state that `hatch` builds. `id` must be unique.
    pub(crate) fn hatched(id: u64, now: Time, args: &[u8]) -> Self {
        let branches = vec![Branch { id, began: now.as_micros(), parent: None, first: None }];
        Self { args: codec::digest(args), snapshots: 0, last_message: 0, branches }
    }

    /// The ancestry of a state that is restored from `snapshot`, whose ancestry this is.
    pub(crate) fn restored(self, id: u64, now: Time, args: &[u8], snapshot: &[u8]) -> Self {
        let parent = Point { number: self.snapshots, digest: Some(StateDigest::of(snapshot)) };
        let mut branches = self.branches;
        branches.push(Branch { id, began: now.as_micros(), parent: Some(parent), first: None });
        branches.drain(..branches.len().saturating_sub(MAX_BRANCHES));
        Self { args: codec::digest(args), snapshots: 0, last_message: self.last_message, branches }
    }

    /// Notes that the instance handles a message from a caller.
    pub(crate) const fn note_message(&mut self, now: Time) {
        self.last_message = now.as_micros();
    }

    /// Notes the instance's state before its first message.
    pub(crate) fn begins_with(&mut self, snapshot: &[u8]) {
        if let Some(branch) = self.branches.last_mut() {
            branch.first = Some(StateDigest::of(snapshot));
        }
    }

    /// Returns the ancestry for a snapshot that is taken now.
    pub(crate) fn next_snapshot(&mut self) -> Self {
        self.snapshots += 1;
        self.clone()
    }

    /// When the first of its branches began that `other` lacks, or 0 if there is none.
    fn parted_from(&self, other: &Self) -> u64 {
        let is_shared = |branch: &Branch| other.branches.iter().any(|other| other.id == branch.id);
        let own = self.branches.iter().rev().take_while(|branch| !is_shared(branch));
        own.last().map_or(0, |branch| branch.began)
    }

    /// Whether this state has had no message while both instances ran, and the rival has had a later one.
    fn was_idle_beside(&self, rival: &Self) -> bool {
        let parted = self.parted_from(rival).max(rival.parted_from(self));
        self.last_message < parted.min(rival.last_message)
    }

    fn root(&self) -> Option<&Branch> {
        self.branches.first().filter(|branch| branch.parent.is_none())
    }
}

/// The state of one instance. After a partition, one such state is chosen to survive.
pub(crate) struct CandidateState {
    ancestry: Ancestry,
    digest: Option<StateDigest>,
    was_frozen: bool,
}

/// Which of two states survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) rival_wins: bool,
    /// The changes of the losing state, which are lost.
    pub(crate) lost: Difference,
}

impl CandidateState {
    /// Without a snapshot, the state counts as changed.
    pub(crate) fn new(ancestry: Ancestry, snapshot: Option<&[u8]>) -> Self {
        Self { ancestry, digest: snapshot.map(StateDigest::of), was_frozen: false }
    }

    /// If both have changed, a frozen instance loses to the one that has gone on from its checkpoint. Its own changes
    /// are older, and callers have seen them vanish, as after a kill.
    pub(crate) fn frozen_if(self, was_frozen: bool) -> Self {
        Self { was_frozen, ..self }
    }

    pub(crate) fn against(&self, rival: &Self) -> Verdict {
        let own_change = self.change_beside(rival);
        let rival_change = rival.change_beside(self);
        let difference = Difference::between(self.digest, rival.digest);
        let is_outdated =
            self.was_frozen && rival_change == Difference::Content && rival.continues(self);
        let was_idle = rival_change == own_change
            && rival_change != Difference::None
            && self.ancestry.was_idle_beside(&rival.ancestry);
        let rival_wins = self.is_comparable(rival)
            && difference != Difference::None
            && (rival_change > own_change || is_outdated || was_idle);
        let lost = if rival_wins { own_change } else { rival_change };
        Verdict { rival_wins, lost: lost.min(difference) }
    }

    /// False if the rival's origin is unknown, or if it is another bird that had the same name.
    pub(crate) const fn is_comparable(&self, rival: &Self) -> bool {
        !rival.ancestry.branches.is_empty() && self.ancestry.args == rival.ancestry.args
    }

    /// Whether this state was restored from a snapshot of the other's instance.
    fn continues(&self, other: &Self) -> bool {
        let mut earlier = self.ancestry.branches.iter().rev().skip(1);
        other
            .ancestry
            .branches
            .last()
            .is_some_and(|last| earlier.any(|branch| branch.id == last.id))
    }

    /// How this state has changed since it diverged from `other`.
    fn change_beside(&self, other: &Self) -> Difference {
        for (at, branch) in self.ancestry.branches.iter().enumerate().rev() {
            let mut others = other.ancestry.branches.iter();
            if let Some(other_at) = others.position(|other| other.id == branch.id) {
                let own = self.end_of(at);
                let other = other.end_of(other_at);
                let ancestor = if other.number <= own.number { other } else { own };
                return self.change_since(at, ancestor.digest);
            }
        }
        let Some(root) = self.ancestry.root() else { return Difference::Content };
        // If this is the state with which the other began, the other has all of it.
        self.change_since(0, root.first.or_else(|| other.ancestry.root()?.first))
    }

    /// The change since `ancestor`, which is a state of the branch `from`.
    fn change_since(&self, from: usize, ancestor: Option<StateDigest>) -> Difference {
        let mut by_steps = Difference::between(ancestor, self.end_of(from).digest);
        for (at, branch) in self.ancestry.branches.iter().enumerate().skip(from + 1) {
            let first = branch.first.or_else(|| branch.parent?.digest);
            by_steps = by_steps.max(Difference::between(first, self.end_of(at).digest));
        }
        by_steps.min(Difference::between(ancestor, self.digest))
    }

    /// The last snapshot of a branch that this state includes.
    fn end_of(&self, branch: usize) -> Point {
        let next = self.ancestry.branches.get(branch + 1).and_then(|next| next.parent);
        next.unwrap_or(Point { number: self.ancestry.snapshots, digest: self.digest })
    }
}

#[cfg(test)]
mod tests;
