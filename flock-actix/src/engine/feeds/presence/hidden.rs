//! The names that `Feed::recheck_followers` has taken off the presence list, until their followers are accepted
//! again.
//!
//! The followers get a new list anyway. The bird isn't told that these names have left, so it isn't
//! told either that they have joined when they come back.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Time;

use crate::base::collections::SortedMap;
use crate::engine::feeds::record::Change;

/// How long a name is waited for at most, even if one recheck follows another.
const AT_MOST: Duration = Duration::from_secs(30);

/// Each name with its value, and the time at which it has surely left.
#[derive(Default)]
pub(super) struct HiddenNames(SortedMap<Arc<str>, (Bytes, Time)>);

impl HiddenNames {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn add(&mut self, names: SortedMap<Arc<str>, Bytes>, now: Time) {
        self.0.extend(names.into_iter().map(|(name, value)| (name, (value, now + AT_MOST))));
    }

    /// Turns a change for the followers into that for the bird. Hidden names that have come back with the same
    /// value are left out. Those that are no longer expected back are added as having left.
    pub(super) fn filter_change(
        &mut self,
        change: Option<&Change>,
        are_all_back: bool,
        now: Time,
    ) -> Change {
        let mut filtered = Change::default();
        if let Some(Change { joined, left }) = change {
            for (name, value) in joined {
                if self.0.remove(name.as_str()).is_none_or(|(old, _)| old != *value) {
                    filtered.joined.insert(name.clone(), value.clone());
                }
            }
            filtered.left.clone_from(left);
        }
        let gone = self.0.remove_if(|_, (_, until)| are_all_back || *until <= now);
        filtered.left.extend(gone.map(|(name, _)| name.to_string()));
        filtered
    }
}
