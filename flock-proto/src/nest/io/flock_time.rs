//! The time from which a nest takes fencing tokens if its own clock is far behind the flock's.
//!
//! A nest ignores timestamps that are far ahead, so that one wrong clock can't spoil the others.
//! But if most members are far ahead, the wrong clock is this nest's. Its tokens would be lower
//! than those that its birds had on other nests, so it takes them from the majority's time instead.

use crate::collections::nest_map::NestMap;
use crate::{Hlc, NestId, Time, View};

#[derive(Debug, Default)]
pub(crate) struct FlockTime {
    /// How many microseconds each peer whose timestamps are ignored is ahead of the monotonic time.
    ahead: NestMap<i64>,
    last: Hlc,
}

impl FlockTime {
    /// Records the latest timestamp of a peer if it was ignored, and `None` if it was accepted.
    pub(super) fn note(&mut self, peer: NestId, ignored: Option<Hlc>, now: Time) {
        match ignored {
            Some(stamp) => self.ahead.insert(peer, stamp.time().ahead_of(now)),
            None => self.ahead.remove(&peer),
        };
    }

    /// Returns a timestamp that is at least `own`, and greater than the previous result. It shows
    /// the latest time that more than half of the members have reached.
    pub(super) fn tick(&mut self, own: Hlc, view: &View, now: Time) -> Hlc {
        let members = self.ahead.iter().filter(|(id, _)| view.member(**id).is_some());
        let mut ahead: Vec<i64> = members.map(|(_, ahead)| *ahead).collect();
        ahead.sort_unstable_by(|a, b| b.cmp(a));
        let majority = ahead.get(view.members().len() / 2).map(|it| Hlc::at(now.shifted(*it)));
        self.last = own.max(majority.unwrap_or_default()).max(Hlc(self.last.0.saturating_add(1)));
        self.last
    }
}
