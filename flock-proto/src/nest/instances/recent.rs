//! Instances of other nests that this nest remembers for a while, to recognise repeated frames.

use std::collections::VecDeque;
use std::time::Duration;

use crate::collections::name_map::NameMap;
use crate::wire::InstanceId;
use crate::{BirdName, Time};

/// Each move adds an entry, so they expire from a queue, without a search.
#[derive(Debug, Default)]
pub(crate) struct RecentInstances {
    /// The instances of each name, the oldest first.
    by_name: NameMap<Vec<InstanceId>>,
    /// When each is forgotten, the oldest first.
    expiry: VecDeque<(Time, BirdName)>,
}

impl RecentInstances {
    pub(crate) fn contains(&self, name: &BirdName, instance: InstanceId) -> bool {
        self.by_name.get(name).is_some_and(|all| all.contains(&instance))
    }

    /// Remembers an instance for `lifetime`, which must always be the same. Returns whether it is new.
    pub(crate) fn insert(
        &mut self,
        now: Time,
        lifetime: Duration,
        name: &BirdName,
        instance: InstanceId,
    ) -> bool {
        // Forgetting more than is added keeps up with any rate of moves.
        self.expire(now, 2);
        if self.contains(name, instance) {
            return false;
        }
        self.by_name.get_or_insert_with(name, Vec::new).push(instance);
        self.expiry.push_back((now + lifetime, name.clone()));
        true
    }

    /// Forgets up to `most` instances whose time is over.
    pub(crate) fn expire(&mut self, now: Time, most: usize) {
        let old = std::iter::from_fn(|| self.expiry.pop_front_if(|(until, _)| *until <= now));
        for (_, name) in old.take(most) {
            match self.by_name.get_mut(&name) {
                Some(instances) if instances.len() > 1 => _ = instances.remove(0),
                _ => _ = self.by_name.remove(&name),
            }
        }
        if self.expiry.is_empty() {
            self.expiry = VecDeque::new();
        }
    }
}
