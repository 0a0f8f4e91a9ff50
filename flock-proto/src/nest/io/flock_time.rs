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
        let majority =
            ahead.get(view.members().len() / 2).map(|offset| Hlc::at(now.shifted(*offset)));
        self.last = own.max(majority.unwrap_or_default()).max(Hlc(self.last.0.saturating_add(1)));
        self.last
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::Config;
    use crate::nest::io::Io;
    use crate::nest::io::flock_time::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn tokens_show_the_latest_time_that_more_than_half_of_the_members_have_reached() {
        let (io, mut time) = (Io::with_peers(3, Config::default()), FlockTime::default());
        let (now, later) = (io.now(), io.now() + Duration::from_secs(1));
        // Nest 9 isn't a member, and two of four members aren't more than half.
        for (peer, hours, expected) in [(9, 9, 0), (1, 3, 0), (2, 1, 0), (3, 2, 1)] {
            time.note(NestId(peer), Some(Hlc::at(now + HOUR * hours)), now);
            let token = time.tick(Hlc::at(later), io.view(), later);
            assert_eq!(token.time(), later + HOUR * expected, "peer {peer}");
        }
    }

    #[test]
    fn tokens_grow_but_stop_following_a_peer_whose_timestamps_are_accepted_again() {
        let (io, mut time) = (Io::with_peers(2, Config::default()), FlockTime::default());
        let (now, later) = (io.now(), io.now() + Duration::from_secs(1));
        for peer in [1, 2] {
            time.note(NestId(peer), Some(Hlc::at(now + HOUR)), now);
        }
        let before = time.tick(Hlc::at(now), io.view(), now);
        time.note(NestId(2), None, later);
        let after = time.tick(Hlc::at(later), io.view(), later);
        assert!(after > before);
        assert_eq!(after.time(), now + HOUR);
    }
}
