//! Chooses the birds that sleep early, by the CLOCK algorithm: a hand goes round all candidates, and asks
//! those that weren't used since it last came by. Unlike a list in the order of use, that costs a message
//! no lock.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use slab::Slab;
use tokio::time::Instant;

use crate::runtime::lock;

/// A bird that hasn't ended this long after it was asked no longer keeps others from being asked.
const ENDS_WITHIN: Duration = Duration::from_secs(1);

/// The states of a candidate.
const USED: u8 = 0;
const UNUSED: u8 = 1;
const ASKED: u8 = 2;
const SAVING: u8 = 3;
const ENDED: u8 = 4;

#[derive(Debug)]
struct Candidate {
    state: AtomicU8,
    bytes: AtomicUsize,
    task: Waker,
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
}

impl Candidates {
    pub(super) fn enlist(self: &Arc<Self>, task: &Waker) -> Candidacy {
        let (state, bytes) = (AtomicU8::new(USED), AtomicUsize::new(0));
        let own = Arc::new(Candidate { state, bytes, task: task.clone() });
        let slot = lock(&self.0).slots.insert(own.clone());
        Candidacy { all: self.clone(), slot, own }
    }

    /// Moves the hand by one slot. Returns the candidate there if it is to be asked.
    fn advance(&self) -> Option<Arc<Candidate>> {
        let Clock { slots, hand } = &mut *lock(&self.0);
        *hand = (*hand + 1).checked_rem(slots.capacity())?;
        let candidate = slots.get(*hand)?;
        (!candidate.change(USED, UNUSED) && candidate.change(UNUSED, ASKED))
            .then(|| candidate.clone())
    }
}

/// A bird's place among the candidates, until its instance ends.
#[derive(Debug)]
pub(crate) struct Candidacy {
    all: Arc<Candidates>,
    slot: usize,
    own: Arc<Candidate>,
}

impl Candidacy {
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

impl Drop for Candidacy {
    fn drop(&mut self) {
        self.own.state.store(ENDED, Relaxed);
        lock(&self.all.0).slots.remove(self.slot);
    }
}

/// The birds that were asked to sleep, and are expected to.
#[derive(Default)]
pub(super) struct Requests(Vec<(Arc<Candidate>, Instant)>);

impl Requests {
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

    /// Asks birds until all that are expected to sleep free this much, or the hand has gone round once.
    pub(super) fn ask(&mut self, candidates: &Candidates, bytes: usize) {
        let mut expected: usize = self.0.iter().map(|(bird, _)| bird.bytes.load(Relaxed)).sum();
        let (now, slots) = (Instant::now(), lock(&candidates.0).slots.capacity());
        let mut unused = (0..slots).filter_map(|_| candidates.advance());
        while expected < bytes
            && let Some(bird) = unused.next()
        {
            expected += bird.bytes.load(Relaxed);
            bird.task.wake_by_ref();
            self.0.push((bird, now));
        }
    }
}
