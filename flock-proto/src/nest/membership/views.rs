//! Builds the next view from the nests that are alive, and reports who has come and gone.

use std::time::Duration;

use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::io::timers::Timer;
use crate::placement::view::fingerprint;
use crate::{Event, Member, NestState, Time, View};

/// How long the card that says that a nest has left may take by gossip.
const LAST_CARD_WITHIN: Duration = Duration::from_secs(2);

/// Whether a member has stopped waiting for a rebalancing: it was waiting in `before`, and has its
/// configured weight in `now`.
const fn took_share(before: &Member, now: &Member) -> bool {
    before.due > 0 && now.due == 0 && now.weight > 0
}

#[derive(Debug, Default)]
pub(crate) struct Views {
    /// When the list of members was last compared with the view.
    refreshed_at: Time,
    /// Former members for which neither `NestLeft` nor `NestDown` has been reported yet.
    unreported: Vec<(Member, Time)>,
}

impl Views {
    /// Returns the next view, if the members have changed.
    ///
    /// If a nest dies or leaves, the view changes at once. Additions to the hash ring are delayed
    /// by up to `coalesce_joins`, so that one ring change can add many nests. A nest is normally
    /// added when it becomes `Up`. A nest that waits for a rebalancing is added when that wait
    /// ends.
    #[inline]
    pub(crate) fn next_view(&mut self, io: &mut Io) -> Option<View> {
        if !io.peers().changed && io.now() < io.timers.get(Timer::RingChange) {
            return None;
        }
        // While many nests join, nearly every frame changes some member. So in a large flock,
        // compare the view with the members at most once per `refresh_every`.
        let again_at = self.refreshed_at + io.config.refresh_every;
        if io.now() < again_at.min(io.timers.get(Timer::RingChange))
            && io.view().members().len() > io.config.few_members
        {
            io.timers.set(Timer::Refresh, again_at);
            return None;
        }
        io.timers.stop(Timer::Refresh);
        self.refreshed_at = io.now();
        io.peers_mut().changed = false;
        let mut next = io.peers().members_now();
        let mut ring_change_at = Time::NEVER;
        if io.now() < io.timers.get(Timer::RingChange)
            && fingerprint(&next) != io.view().fingerprint()
            && Self::are_joins_of_others(io.peers(), &next)
        {
            ring_change_at =
                io.timers.get(Timer::RingChange).min(io.now() + io.config.coalesce_joins);
            // Delay only the additions to the hash ring. All other changes are published at once,
            // because calls are routed by the published view.
            Self::hold_back(io.view(), &mut next);
        }

        io.timers.set(Timer::RingChange, ring_change_at);

        (next != io.view().members()).then(|| io.view().revised(next))
    }

    /// Whether the only change is that other nests enter the hash ring: they became `Up`, or
    /// stopped waiting for a rebalancing.
    fn are_joins_of_others(peers: &Peers, next: &[Member]) -> bool {
        let is_joining = |old: &Member| old.state == NestState::Joining && old.id != peers.id;
        let is_kept = |old: &Member| {
            next.iter().find(|new| new.id == old.id).is_some_and(|new| {
                let took_share = old.id != peers.id && took_share(old, new);
                new.state == old.state && (new.weight == old.weight || took_share)
            })
        };
        peers.view.my_state().is_some()
            && peers.view.members().iter().all(|old| is_joining(old) || is_kept(old))
    }

    /// Delays additions to the hash ring by reverting them in `members`. New `Up` nests go back to
    /// `Joining`. Nests that stopped waiting for a rebalancing get their previous weight back.
    pub(crate) fn hold_back(view: &View, members: &mut [Member]) {
        for member in members {
            match view.member(member.id) {
                Some(before) if before.state != NestState::Joining => {
                    if took_share(before, member) {
                        (member.weight, member.due) = (before.weight, before.due);
                    }
                }
                _ => member.state = NestState::Joining,
            }
        }
    }

    /// Reports which members appeared, changed their states, or disappeared.
    pub(crate) fn report_members(&mut self, io: &mut Io, before: &View, view: &View) {
        self.report_gone(io);
        let me = io.id();
        for member in view.members().iter().filter(|m| m.id != me) {
            let name = || member.name.clone();
            let old = before.member(member.id).map(|m| m.state);
            if old.is_none() {
                io.report(Event::NestSeen(name()));
            }
            match member.state {
                state if old == Some(state) => {}
                NestState::Joining => {}
                NestState::Up => io.report(Event::NestUp(name())),
                NestState::Leaving => io.report(Event::NestLeaving(name())),
            }
        }
        for gone in before.members().iter().filter(|m| view.member(m.id).is_none()) {
            // Don't report this nest's own previous incarnation as gone.
            if gone.name != io.me.name {
                self.unreported.push((gone.clone(), io.now()));
            }
        }
        self.report_gone(io);
    }

    /// Emits `NestLeft` or `NestDown` for each former member.
    ///
    /// Gossip may declare a leaving nest dead before its `Goodbye` message arrives. To avoid a
    /// false `NestDown`, the event waits while the link to that nest is open. Without a link, it
    /// waits a moment for the gossip to bring the nest's last card.
    #[inline]
    pub(crate) fn report_gone(&mut self, io: &mut Io) {
        if self.unreported.is_empty() {
            return;
        }
        for (gone, since) in std::mem::take(&mut self.unreported) {
            let is_back = io.view().member(gone.id).is_some();
            if io.peers().roster.card(gone.id).is_some_and(|card| card.left) {
                io.report(Event::NestLeft(gone.name));
            } else if gone.state == NestState::Leaving
                && (io.peers().is_linked(gone.id) || io.now() < since + LAST_CARD_WITHIN)
                && !is_back
            {
                self.unreported.push((gone, since));
            } else {
                io.report(Event::NestDown(gone.name));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::Event::{NestDown, NestLeaving, NestLeft, NestSeen, NestUp};
    use crate::nest::io::testing::nest;
    use crate::nest::membership::views::*;
    use crate::{Config, NestId};

    /// A nest whose view has peer 1. Peers 2 and 3 are up, but it hasn't heard from them yet.
    fn pair(config: Config) -> (Io, Views) {
        let mut io = Io::with_peers(3, config);
        io.see_alive([1]);
        (io, Views::default())
    }

    /// Enters the next view if there is one, and returns the events.
    fn refresh(views: &mut Views, io: &mut Io) -> Vec<Event> {
        if let Some(next) = views.next_view(io).map(Arc::new) {
            let before = std::mem::replace(&mut io.peers_mut().view, next.clone());
            views.report_members(io, &before, &next);
        }
        views.report_gone(io);
        io.reported()
    }

    fn weights_in_ring(io: &Io) -> [u32; 3] {
        [1, 2, 3].map(|peer| io.view().ring().weight(NestId(peer)))
    }

    #[test]
    fn nests_that_come_up_close_together_are_members_at_once_and_enter_the_ring_together() {
        let (mut io, mut views) = pair(Config::default());
        for peer in [2, 3] {
            io.hear(peer);
            assert_eq!(refresh(&mut views, &mut io), [NestSeen(nest(peer))]);
            assert_eq!(weights_in_ring(&io), [1, 0, 0]);
            io.pass(io.config.coalesce_joins / 2);
        }
        assert_eq!(io.timers.get(Timer::RingChange), io.now(), "the first join sets the time");
        assert_eq!(refresh(&mut views, &mut io), [NestUp(nest(2)), NestUp(nest(3))]);
        assert_eq!(weights_in_ring(&io), [1, 1, 1]);
    }

    #[test]
    fn a_death_changes_the_ring_at_once_and_takes_waiting_joins_along() {
        let (mut io, mut views) = pair(Config::default());
        io.hear(2);
        refresh(&mut views, &mut io);
        io.lose(1);
        assert_eq!(refresh(&mut views, &mut io), [NestUp(nest(2)), NestDown(nest(1))]);
        assert_eq!(weights_in_ring(&io), [0, 1, 0]);
    }

    #[test]
    fn a_leaving_nest_is_not_reported_as_down_while_its_last_card_may_still_come() {
        for (is_linked, says_goodbye, expected) in [
            (true, true, vec![NestLeft(nest(1))]),
            (false, true, vec![NestLeft(nest(1))]),
            (true, false, vec![]),
            (false, false, vec![NestDown(nest(1))]),
        ] {
            let (mut io, mut views) = pair(Config::default());
            io.change_card(1, |card| card.state = NestState::Leaving);
            assert_eq!(refresh(&mut views, &mut io), [NestLeaving(nest(1))]);
            io.peers_mut().links.retain(|_, _| is_linked);
            io.lose(1);
            assert_eq!(refresh(&mut views, &mut io), [], "linked: {is_linked}");
            io.change_card(1, |card| card.left = says_goodbye);
            io.pass(LAST_CARD_WITHIN);
            assert_eq!(refresh(&mut views, &mut io), expected, "linked: {is_linked}");
        }
    }

    #[test]
    fn a_large_flock_changes_its_view_at_most_once_per_interval() {
        let (mut io, mut views) = pair(Config { few_members: 1, ..Config::default() });
        refresh(&mut views, &mut io);
        io.lose(1);
        assert_eq!(refresh(&mut views, &mut io), []);
        io.pass(io.config.refresh_every);
        assert_eq!(io.timers.get(Timer::Refresh), io.now());
        assert_eq!(refresh(&mut views, &mut io), [NestDown(nest(1))]);
    }
}
