//! The seals that this nest must send, or has begun to.
//!
//! A seal may list half a million birds, so it is written in steps, and each step sends a
//! `SealPart`. The `Seal` frame comes last, with the version vector of that moment. So the list must
//! also have the birds that have got a new owner since the first step.
//!
//! While birds move to other builds, a list changes all the time, and each update repeats all of
//! it. So an update waits for a time that grows with the length of the last list. The changes of
//! that time share one seal, and seals take a fixed share of the nest's time.

use std::time::Duration;

use crate::collections::nest_map::NestMap;
use crate::collections::sweep::Sweep;
use crate::nest::io::Io;
use crate::wire::{Frame, SealPart};
use crate::{BirdName, NestId, Time};

/// An update waits a millisecond for this many birds in the last list. Both nests together need
/// about a twentieth of that time to handle them.
const LISTED_PER_MS: usize = 50;

#[derive(Debug, Default)]
pub(crate) struct OutgoingSeals {
    /// The sequence number of the last seal that this nest has begun.
    last_seq: u64,
    /// The peers that must get a seal as soon as possible, and whether it must ask for theirs.
    requested: NestMap<bool>,
    /// The peers whose last seal is out of date, and when each may get an update.
    outdated: NestMap<Time>,
    drafts: NestMap<Draft>,
    /// The ends of the pauses after long lists.
    paused_until: NestMap<Time>,
}

/// A seal whose list is being sent.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(super) seq: u64,
    /// The number of the peer's last seal when this one was begun.
    pub(super) received: u64,
    /// How many `SealPart` frames were sent.
    pub(super) parts: u32,
    /// Whether the seal asks for the peer's, even if this nest has a valid one.
    pub(super) insists: bool,
    /// How many birds these frames have listed.
    listed: usize,
    /// The pass over the birds that must move to the peer.
    pub(crate) sweep: Sweep,
    /// The birds that have got the peer as their owner during that pass.
    pub(crate) added: Vec<BirdName>,
}

impl OutgoingSeals {
    pub(crate) const fn last_seq(&self) -> u64 {
        self.last_seq
    }

    /// Asks for a seal to this peer, without a pause. One that has begun already doesn't count.
    pub(crate) fn request(&mut self, to: NestId, insists: bool) {
        *self.requested.entry(to).or_default() |= insists;
    }

    /// Asks for an update of this peer's seal.
    pub(crate) fn outdate(&mut self, to: NestId) {
        self.outdated.insert(to, self.paused_until.get(&to).copied().unwrap_or_default());
    }

    /// Notes that a bird of this nest must now move to this peer.
    pub(crate) fn add_bird(&mut self, to: NestId, name: &BirdName) {
        if let Some(draft) = self.drafts.get_mut(&to) {
            draft.added.push(name.clone());
        }
        self.outdate(to);
    }

    /// Whether a seal is requested or has begun.
    pub(crate) fn has_work(&self) -> bool {
        !self.requested.is_empty() || !self.drafts.is_empty()
    }

    pub(crate) fn next_update(&self) -> Time {
        self.outdated.values().min().copied().unwrap_or(Time::NEVER)
    }

    /// The peers whose seals can be begun or continued now.
    #[inline]
    pub(crate) fn due(&self, now: Time) -> Vec<NestId> {
        if !self.has_work() && self.outdated.is_empty() {
            return Vec::new();
        }
        let updates = self.outdated.iter().filter(|(_, at)| **at <= now).map(|(to, _)| to);
        let mut peers: Vec<_> =
            self.drafts.keys().chain(self.requested.keys()).chain(updates).copied().collect();
        peers.sort_unstable();
        peers.dedup();
        peers
    }

    /// Takes the seal to this peer that has begun, or else begins one.
    pub(super) fn take_draft(&mut self, to: NestId, received: u64) -> Draft {
        self.drafts.remove(&to).unwrap_or_else(|| {
            self.outdated.remove(&to);
            self.last_seq += 1;
            Draft {
                seq: self.last_seq,
                received,
                parts: 0,
                insists: self.requested.remove(&to).unwrap_or(false),
                listed: 0,
                sweep: Sweep::new(),
                added: Vec::new(),
            }
        })
    }

    /// Keeps an unfinished seal for the next step.
    pub(crate) fn keep_draft(&mut self, to: NestId, draft: Draft) {
        self.drafts.insert(to, draft);
    }

    /// Begins the pause after a seal, whose last frame has listed `rest` birds.
    pub(super) fn finish(&mut self, now: Time, to: NestId, draft: &Draft, rest: usize) {
        let pause = Duration::from_millis(((draft.listed + rest) / LISTED_PER_MS) as u64);
        if pause.is_zero() {
            self.paused_until.remove(&to);
        } else {
            self.paused_until.insert(to, now + pause);
        }
        if self.outdated.contains_key(&to) {
            self.outdate(to);
        }
    }

    pub(crate) fn forget(&mut self, to: NestId) {
        self.requested.remove(&to);
        self.outdated.remove(&to);
        self.drafts.remove(&to);
        self.paused_until.remove(&to);
    }

    /// Drops all seals, because their view is gone.
    pub(super) fn forget_all(&mut self) {
        *self = Self { last_seq: self.last_seq, ..Self::default() };
    }
}

impl Draft {
    pub(crate) fn send_part(&mut self, io: &mut Io, to: NestId, content: SealPart) {
        self.listed += content.listing.len();
        let view = io.view().fingerprint();
        io.send(
            to,
            &Frame::SealPart(SealPart { seal: self.seq, part: self.parts, view, ..content }),
        );
        self.parts += 1;
    }
}
