//! Tracks newly owned ("gained") bird names. This nest may hatch or stop their birds only after all
//! members have confirmed its view.

use std::sync::Arc;

use crate::nest::owners::owner_in;
use crate::registry::Registry;
use crate::{BirdName, Segment, View};

/// Maximum number of old views to store, to limit memory. Beyond the limit, this nest treats all
/// its names as newly owned.
const MAX_VIEWS: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Gained {
    all: bool,
    /// True if newly owned names may lie outside this nest's ranges of the hash ring. That happens
    /// when nests have different species or labels.
    anywhere: bool,
    /// Earlier views. A name is newly owned unless this nest owned it in all of these views.
    since: Vec<Arc<View>>,
}

impl Gained {
    pub(crate) fn add(&mut self, before: &Arc<View>, view: &View) {
        let is_uniform = before.is_uniform() && view.is_uniform();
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

    pub(crate) const fn is_empty(&self) -> bool {
        !self.all && self.since.is_empty()
    }

    /// Whether `name` is newly owned: this nest has gained it since the last fully confirmed view.
    /// Assumes that this nest owns `name` now.
    pub(crate) fn contains(&self, registry: &Registry, name: &BirdName, hash: u64) -> bool {
        self.all
            || self.since.iter().any(|view| owner_in(view, registry, name, hash) != Some(view.me()))
    }

    /// Whether a view that some member may still have assigns this hash to another ring owner.
    pub(crate) fn is_new_on_ring(&self, hash: u64) -> bool {
        self.all || self.since.iter().any(|view| view.owner(hash) != Some(view.me()))
    }

    /// The hash ranges to scan for newly owned names. `records` is the size of the registry.
    pub(super) fn arcs(&self, view: &View, records: usize) -> Vec<Segment> {
        match self.since.as_slice() {
            // If the registry is small, one full scan is faster than a separate scan for each of
            // this nest's thousands of hash ranges.
            _ if self.all || self.anywhere || records < 1024 => vec![Segment::whole()],
            [before] => view.ring().gained(before.ring(), view.me()),
            _ => view.ring().arcs(view.me()).collect(),
        }
    }
}
