//! Chooses the birds that sleep early, by the CLOCK algorithm: a hand goes round all candidates, and asks
//! those that weren't used since it last came by. Unlike a list in the order of use, that costs a message
//! no lock.
//!
//! A scan makes the hand go round faster than busy birds are called. So on a nest whose birds stay awake, the hand
//! spares the [hot](UseHistory::is_hot) birds. They may take three quarters of the room. The rest gives other birds
//! the time to become hot.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use flock_proto::Time;
use slab::Slab;
use tokio::time::Instant;

use crate::base::runtime::lock;
use crate::cluster::memory::use_history::UseHistory;

/// A bird that hasn't ended this long after it was asked no longer keeps others from being asked.
const ENDS_WITHIN: Duration = Duration::from_secs(1);

/// The states of a candidate.
const USED: u8 = 0;
const UNUSED: u8 = 1;
const ASKED: u8 = 2;
const SAVING: u8 = 3;
const ENDED: u8 = 4;

#[derive(Debug)]
pub(super) struct Candidate {
    state: AtomicU8,
    bytes: AtomicUsize,
    task: Waker,
    uses: Option<Arc<UseHistory>>,
}

impl Candidate {
    fn change(&self, from: u8, to: u8) -> bool {
        self.state.compare_exchange(from, to, Relaxed, Relaxed).is_ok()
    }
}

#[derive(Debug, Default)]
pub(super) struct Candidates(Mutex<Clock>);

#[derive(Debug, Default)]
struct Clock {
    slots: Slab<Arc<Candidate>>,
    hand: usize,
    shares: Shares,
}

/// The bytes that the hand has passed in this round.
#[derive(Debug, Default)]
struct Shares {
    all: usize,
    hot: usize,
    /// What the hot birds had beyond their share in the last round, and haven't given up yet.
    surplus: usize,
}

impl Shares {
    fn begin_round(&mut self) {
        *self = Self { surplus: self.hot.saturating_sub(self.all / 4 * 3), ..Self::default() };
    }
}

impl Candidates {
    pub(super) fn register(
        self: &Arc<Self>,
        task: &Waker,
        uses: Option<Arc<UseHistory>>,
    ) -> EvictionHandle {
        let (state, bytes) = (AtomicU8::new(USED), AtomicUsize::new(0));
        let own = Arc::new(Candidate { state, bytes, task: task.clone(), uses });
        let slot = lock(&self.0).slots.insert(own.clone());
        EvictionHandle { all: self.clone(), slot, own }
    }

    pub(super) fn count(&self) -> usize {
        lock(&self.0).slots.len()
    }

    pub(super) fn slots(&self) -> Range<usize> {
        0..lock(&self.0).slots.capacity()
    }

    /// Moves the hand by one slot. Returns the candidate there if it must be asked to sleep.
    fn advance(&self, spares_at: Option<Time>) -> Option<Arc<Candidate>> {
        let Clock { slots, hand, shares } = &mut *lock(&self.0);
        *hand = (*hand + 1).checked_rem(slots.capacity())?;
        if *hand == 0 {
            shares.begin_round();
        }
        let candidate = slots.get(*hand)?;
        let is_hot =
            candidate.uses.as_ref().zip(spares_at).is_some_and(|(uses, now)| uses.is_hot(now));
        let is_asked = !candidate.change(USED, UNUSED)
            && (!is_hot || shares.surplus > 0)
            && candidate.change(UNUSED, ASKED);
        let bytes = candidate.bytes.load(Relaxed);
        shares.all += bytes;
        if is_hot && is_asked {
            shares.surplus = shares.surplus.saturating_sub(bytes);
        } else if is_hot {
            shares.hot += bytes;
        }
        is_asked.then(|| candidate.clone())
    }

    /// Returns the candidate in this slot if it stays awake and has been unused for this long. It must then be
    /// asked to sleep.
    pub(super) fn evict_unused(
        &self,
        slot: usize,
        time: Duration,
        now: Time,
    ) -> Option<Arc<Candidate>> {
        let candidate = lock(&self.0).slots.get(slot)?.clone();
        let is_asked = candidate.uses.as_ref()?.stays_awake_unused_for(time, now)
            && (candidate.change(USED, ASKED) || candidate.change(UNUSED, ASKED));
        is_asked.then_some(candidate)
    }
}

/// Keeps a bird registered as a candidate for eviction, until its instance ends.
#[derive(Debug)]
pub(crate) struct EvictionHandle {
    all: Arc<Candidates>,
    slot: usize,
    own: Arc<Candidate>,
}

impl EvictionHandle {
    /// Notes how much the bird's end would free.
    pub(crate) fn set_bytes(&self, bytes: usize) {
        self.own.bytes.store(bytes, Relaxed);
    }

    /// Notes that the bird is in use. This also declines a request to sleep.
    #[inline]
    pub(crate) fn touch(&self) {
        self.own.state.store(USED, Relaxed);
    }

    #[inline]
    pub(crate) fn is_asked(&self) -> bool {
        self.own.state.load(Relaxed) == ASKED
    }

    /// Returns whether the bird saves because it was asked to.
    pub(crate) fn begin_to_save(&self) -> bool {
        self.own.change(ASKED, SAVING)
    }
}

impl Drop for EvictionHandle {
    fn drop(&mut self) {
        self.own.state.store(ENDED, Relaxed);
        lock(&self.all.0).slots.remove(self.slot);
    }
}

/// The birds that were asked to sleep, and are expected to.
#[derive(Default)]
pub(super) struct SleepRequests(Vec<(Arc<Candidate>, Instant)>);

impl SleepRequests {
    /// Forgets the birds that have ended, declined or taken too long. Returns whether any has ended.
    pub(super) fn review(&mut self) -> bool {
        let (now, mut has_ended) = (Instant::now(), false);
        self.0.retain(|(bird, asked)| {
            if now >= *asked + ENDS_WITHIN {
                let _ = bird.change(ASKED, USED) || bird.change(SAVING, USED);
            }
            let state = bird.state.load(Relaxed);
            has_ended |= state == ENDED;
            matches!(state, ASKED | SAVING)
        });
        has_ended
    }

    /// Asks birds until all that are expected to sleep free this much, or the hand has gone round once. Spares the
    /// birds that are hot at the time `spares_at`.
    pub(super) fn ask(&mut self, candidates: &Candidates, bytes: usize, spares_at: Option<Time>) {
        let mut expected: usize = self.0.iter().map(|(bird, _)| bird.bytes.load(Relaxed)).sum();
        let mut unused = candidates.slots().filter_map(|_| candidates.advance(spares_at));
        while expected < bytes
            && let Some(bird) = unused.next()
        {
            expected += bird.bytes.load(Relaxed);
            self.add(bird);
        }
    }

    pub(super) fn add(&mut self, asked: Arc<Candidate>) {
        asked.task.wake_by_ref();
        self.0.push((asked, Instant::now()));
    }

    pub(super) const fn count(&self) -> usize {
        self.0.len()
    }
}
