//! The gates that have something to commit. Each is here at most once, which bounds the queues.

use std::collections::VecDeque;

use crate::store::Write;

const MAX_ROWS: usize = 256;

/// The greatest [weight](Write::weight) of a small write.
const SMALL: usize = 64 << 10;

/// Each lane has one commit under way at a time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// Every write begins here.
    Small,
    /// Shares the queue of `Small`, but takes only a full batch. So the store has work while the nest
    /// releases answers.
    FullBatch,
    Large,
    /// Huge writes, and those that fail while the store works.
    Apart,
}

/// Where a gate waits.
#[derive(Clone, Copy)]
pub(super) enum Place {
    First(Lane),
    Last(Lane),
}

pub(super) struct Queues<G> {
    queues: [Queue<G>; 3],
    is_closed: bool,
}

struct Queue<G> {
    gates: VecDeque<G>,
    /// The size of the next batch.
    rows: usize,
}

impl Lane {
    pub(super) const ALL: [Self; 4] = [Self::Small, Self::FullBatch, Self::Large, Self::Apart];

    /// The lane for a write of this weight, if it is too heavy for this one.
    pub(super) const fn passes_on(self, weight: usize) -> Option<Self> {
        match self {
            Self::Apart => None,
            _ if weight > Write::HUGE => Some(Self::Apart),
            Self::Small | Self::FullBatch if weight > SMALL => Some(Self::Large),
            _ => None,
        }
    }

    const fn queue(self) -> usize {
        match self {
            Self::Small | Self::FullBatch => 0,
            Self::Large => 1,
            Self::Apart => 2,
        }
    }

    /// How many gates must wait before this lane commits.
    const fn min_rows(self) -> usize {
        if matches!(self, Self::FullBatch) { MAX_ROWS } else { 1 }
    }
}

impl<G> Queues<G> {
    pub(super) fn new() -> Self {
        let queues = std::array::from_fn(|_| Queue { gates: VecDeque::new(), rows: MAX_ROWS });
        Self { queues, is_closed: false }
    }

    /// Returns the lane that has enough to commit now, or the gate if the nest shuts down.
    pub(super) fn push(&mut self, gate: G, place: Place) -> Result<Option<Lane>, G> {
        if self.is_closed {
            return Err(gate);
        }
        let (Place::First(lane) | Place::Last(lane)) = place;
        let gates = &mut self.queues[lane.queue()].gates;
        match place {
            Place::First(_) => gates.push_front(gate),
            Place::Last(_) => gates.push_back(gate),
        }
        let is_ready = |it: &Lane| it.queue() == lane.queue() && it.min_rows() == gates.len();
        Ok(Lane::ALL.into_iter().find(is_ready))
    }

    /// Returns the gates of the next batch, or `None` if the nest shuts down.
    pub(super) fn take(&mut self, lane: Lane, takes_any: bool) -> Option<Vec<G>> {
        let Queue { gates, rows } = &mut self.queues[lane.queue()];
        let is_ready = takes_any || gates.len() >= lane.min_rows();
        let count = if is_ready { gates.len().min(*rows) } else { 0 };
        (!self.is_closed).then(|| gates.drain(..count).collect())
    }

    pub(super) fn narrow(&mut self, lane: Lane, rows: usize) {
        self.queues[lane.queue()].rows = rows.max(1);
    }

    /// By less than a failure narrows it, so that most batches fit into a time limit of the server.
    pub(super) fn widen(&mut self, lane: Lane) {
        let rows = &mut self.queues[lane.queue()].rows;
        *rows = (*rows + *rows / 4 + 1).min(MAX_ROWS);
    }

    pub(super) fn len(&self, lane: Lane) -> usize {
        self.queues[lane.queue()].gates.len()
    }

    pub(super) fn close(&mut self) -> Vec<G> {
        self.is_closed = true;
        self.queues.iter_mut().flat_map(|it| std::mem::take(&mut it.gates)).collect()
    }
}
