//! The names that this nest has gained since all members last confirmed its view.

use std::sync::Arc;

use crate::View;
use crate::bugs::{Bug, planted};
use crate::nest::ownership::owners::owner_in;
use crate::placement::ring;
use crate::{BirdName, Registry};

/// After this many unconfirmed views, all names count as gained. This limits memory.
const MAX_VIEWS: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Gained {
    all: bool,
    /// Whether nests differ, so that gained names may lie outside this nest's arcs.
    anywhere: bool,
    /// Earlier views. A name is gained if this nest didn't own it in one of them.
    since: Vec<Arc<View>>,
}

impl Gained {
    pub(super) fn add(&mut self, before: &Arc<View>, view: &View) {
        let is_uniform = before.is_uniform() && view.is_uniform() || planted(Bug::RingGainsOnly);
        self.anywhere |= !is_uniform;
        if !is_uniform || view.ring().may_gain(before.ring(), view.me()) {
            self.since.push(before.clone());
            self.all |= self.since.len() > MAX_VIEWS;
        }
        if self.all {
            self.since.clear();
        }
    }

    pub(super) const fn add_all(&mut self) {
        self.all = true;
    }

    pub(super) const fn is_empty(&self) -> bool {
        !self.all && self.since.is_empty()
    }

    /// Whether a name that this nest owns is among the gained ones.
    pub(super) fn contains(&self, registry: &Registry, name: &BirdName, hash: u64) -> bool {
        self.all
            || self.since.iter().any(|view| owner_in(view, registry, name, hash) != Some(view.me()))
    }

    /// Arcs that cover all gained names. `records` is the size of the registry.
    pub(super) fn arcs(&self, view: &View, records: usize) -> Vec<ring::Arc> {
        match self.since.as_slice() {
            // A nest has thousands of arcs, so a small registry is faster to scan as a whole.
            _ if self.all || self.anywhere || records < 1024 => vec![ring::Arc::whole()],
            [before] => view.ring().gained(before.ring(), view.me()),
            _ => view.ring().arcs(view.me()).collect(),
        }
    }
}
