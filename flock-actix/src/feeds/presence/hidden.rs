//! The names that a recheck has taken off the presence list.
//!
//! The followers get a new list anyway. The bird isn't told that these names have left, so it isn't
//! told either that they have joined when they come back.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Time;

use crate::collections::SortedMap;
use crate::feeds::record::Change;

/// How long a name is waited for at most, even if one recheck follows another.
const AT_MOST: Duration = Duration::from_secs(30);

/// Each name with its value, and the time at which it has surely left.
#[derive(Default)]
pub(super) struct Hidden(SortedMap<Arc<str>, (Bytes, Time)>);

impl Hidden {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn add(&mut self, names: SortedMap<Arc<str>, Bytes>, now: Time) {
        self.0.extend(names.into_iter().map(|(name, value)| (name, (value, now + AT_MOST))));
    }

    /// Returns a change without the names that have only come back, and with those that won't.
    pub(super) fn news(
        &mut self,
        change: Option<&Change>,
        are_all_back: bool,
        now: Time,
    ) -> Change {
        let mut news = Change::default();
        if let Some(Change { joined, left }) = change {
            for (name, value) in joined {
                if self.0.remove(name.as_str()).is_none_or(|(old, _)| old != *value) {
                    news.joined.insert(name.clone(), value.clone());
                }
            }
            news.left.clone_from(left);
        }
        let gone = self.0.remove_if(|_, (_, until)| are_all_back || *until <= now);
        news.left.extend(gone.map(|(name, _)| name.to_string()));
        news
    }
}
