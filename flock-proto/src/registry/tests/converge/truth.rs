//! Records all operations that the replicas issue. From this, the test knows which records each
//! replica may hold.

use std::collections::{BTreeMap, BTreeSet};

use crate::registry::tests::converge::*;

#[derive(Default)]
pub(super) struct Truth {
    additions: BTreeSet<Dot>,
    /// For each record, the operations that removed or replaced it. The key is the operation that
    /// wrote the record.
    superseders: BTreeMap<Dot, Vec<Dot>>,
}

impl Truth {
    pub(super) fn issued(
        &mut self,
        dot: Dot,
        adds: bool,
        supersedes: impl IntoIterator<Item = Dot>,
    ) {
        if adds {
            self.additions.insert(dot);
        }
        for superseded in supersedes {
            self.superseders.entry(superseded).or_default().push(dot);
        }
    }

    /// Checks a replica's records against its version vector. Every record that the vector covers
    /// must be present, unless some operation has superseded the record. A record must be absent if
    /// the vector covers an operation that superseded it.
    pub(super) fn check(&self, nest: &Registry) {
        let live: BTreeSet<Dot> = live(nest).into_iter().map(|(_, dot)| dot).collect();
        for dot in &live {
            assert!(self.additions.contains(dot), "{dot:?} was never added");
            let known =
                self.superseders.get(dot).into_iter().flatten().find(|by| nest.covers(**by));
            assert_eq!(known, None, "{:?} knows this operation but still holds {dot:?}", nest.me);
        }
        for dot in self.additions.iter().filter(|dot| nest.covers(**dot)) {
            let gone = !live.contains(dot);
            let superseded = self.superseders.contains_key(dot);
            assert!(
                !gone || superseded,
                "{:?} lost {dot:?}, which no operation superseded",
                nest.me
            );
        }
    }
}
