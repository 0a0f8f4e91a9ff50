//! Faults: crashes, partitions, broken and stalled links, frozen processes, wrong clocks.

use std::time::Duration;

use crate::sim::calls::DEADLINE;
use crate::sim::host::Later;
use crate::sim::net::{LinkId, LinkKind};
use crate::sim::queue::QueuedEvent;
use crate::sim::world::World;
use crate::{Input, Member, NestState, Time, View};

impl World {
    /// Kills the process on a host. The nest can't notify its peers, and its state is lost.
    pub fn kill(&mut self, host: usize) {
        let Some(nest) = &self.hosts[host].nest else { return };
        // Joining nests don't count, because a nest receives the reminders only once its peers see it as `Up`.
        let stays = |member: &Member| member.id != nest.id() && member.state == NestState::Up;
        if !nest.view().members().iter().any(stays) {
            self.checks.reminders.on_loss();
        }
        nest.kept_birds().for_each(|name| self.checks.on_handover_lost(name));
        let nests = || self.hosts.iter().filter_map(|host| host.nest.as_ref());
        let is_known = |birth| nests().all(|nest| nest.registry().covers(birth));
        self.checks.on_starter_dead(nest.id(), is_known);
        self.checks.on_host_gone(host);
        self.forget_states_of(host);
        self.close_links_of(host, Duration::ZERO);
        self.vacate(host);
    }

    /// Closes the sockets of a host. Its peers notice after the delay `after`. With a zero delay,
    /// each peer notices as soon as it has received the frames still in transit.
    pub(super) fn close_links_of(&mut self, host: usize, after: Duration) {
        for id in self.net.links_of(host) {
            let Some(link) = self.net.link_mut(id) else { continue };
            let Some(side) = link.side_of(host) else { continue };
            link.open[side] = false;
            link.greeting &= side != 0;
            link.lanes[side].frames.clear();
            let (other, dead) = (link.ends[1 - side].0, link.is_dead());
            if dead {
                self.net.remove(id);
            } else if after.is_zero() {
                self.break_end(id, 1 - side);
            } else {
                self.later(after, other, Later::LinkGone(id, 1 - side));
            }
        }
        self.hosts[host].control.clear();
        self.hosts[host].process.data.clear();
    }

    /// Cuts all connections between two groups of hosts, in both directions.
    pub fn cut(&mut self, left: &[usize], right: &[usize]) {
        for &a in left {
            for &b in right {
                self.net.cut(a, b);
                self.net.cut(b, a);
            }
        }
        self.note_partition();
        self.checks.forget_crashes();
    }

    /// Tells the checks of a partition if this nest founds a second flock because a fault has taken
    /// all its seeds. A nest that is alone for any other reason must keep all invariants.
    pub(super) fn note_second_flock(&mut self, host: usize, before: Option<&View>, after: &View) {
        let is_up = |view: &View| view.my_state() == Some(NestState::Up);
        let founds = after.members().len() == 1 && is_up(after) && !before.is_some_and(is_up);
        if founds && self.checks.has_had_fault() {
            let has_seed = self.hosts[host].seeds.iter().any(|&seed| self.is_up(seed));
            let has_rival = self.up().iter().any(|&other| other != host);
            self.checks.partitioned |= has_rival && !has_seed;
        }
    }

    /// Tells the checks that live nests may be declared dead from now on.
    pub fn note_partition(&mut self) {
        self.facts.on_partition(self.now);
        self.checks.partitioned = true;
        self.checks.on_fault();
    }

    /// Cuts the connection between two hosts. Other hosts can still reach both, so the flock isn't
    /// partitioned, and all guarantees must still hold.
    pub fn cut_pair(&mut self, a: usize, b: usize) {
        self.net.cut(a, b);
        self.net.cut(b, a);
        self.checks.on_pair_cut(self.now);
    }

    /// Simulates a firewall between two hosts: breaks their links and refuses new ones. Other hosts
    /// can still reach both.
    pub fn firewall_pair(&mut self, a: usize, b: usize) {
        self.net.add_firewall(a, b);
        self.net.add_firewall(b, a);
        self.break_link(a, b);
    }

    /// Refuses the connections that `from` dials to `to`, as a stale DNS record does. Open links
    /// stay, and `to` can still dial `from`.
    pub fn refuse_dials(&mut self, from: usize, to: usize) {
        self.net.add_firewall(from, to);
    }

    /// Drops everything that `from` sends to `to`. The other direction still works.
    pub fn cut_one_way(&mut self, from: usize, to: usize) {
        self.net.cut(from, to);
        self.note_partition();
    }

    /// Restores the connection between two hosts.
    pub fn mend(&mut self, a: usize, b: usize) {
        self.net.mend(a, b);
        self.flow_again();
    }

    /// Restores all connections.
    pub fn heal(&mut self) {
        self.net.heal();
        self.flow_again();
    }

    /// Whether all hosts can connect to each other.
    pub fn is_whole(&self) -> bool {
        self.net.is_whole()
    }

    /// Delivers the frames that were held back while their connection was down, in their original
    /// order.
    fn flow_again(&mut self) {
        self.checks.on_disturbance();
        for id in self.net.ids() {
            for side in 0..2 {
                self.reschedule(id, side, Duration::ZERO);
            }
        }
    }

    /// Delays all frames in transit to one end of a link by `span`. Each frame arrives at least one
    /// network latency from now, even if it is already overdue.
    fn reschedule(&mut self, id: LinkId, side: usize, span: Duration) {
        let delay = self.latency();
        let soonest = self.now + delay;
        let Some(link) = self.net.link_mut(id) else { return };
        let lane = &mut link.lanes[side];
        let mut last = soonest;
        let mut due: Vec<Time> = Vec::new();
        for (at, _) in &mut lane.frames {
            *at = last.max(*at + span);
            last = *at;
            due.push(*at);
        }
        lane.from = lane.from.max(last);
        for at in due {
            self.queue.plan(at, QueuedEvent::Arrival { link: id, side });
        }
    }

    /// Breaks the links between two hosts. Both ends notice.
    pub fn break_link(&mut self, a: usize, b: usize) {
        for kind in [LinkKind::Control, LinkKind::Data] {
            for id in self.net.between(kind, a, b) {
                let Some(link) = self.net.link_mut(id) else { continue };
                if link.greeting {
                    continue;
                }
                link.lose_frames();
                self.break_end(id, 0);
                self.break_end(id, 1);
            }
        }
        self.checks.on_disturbance();
    }

    /// Creates a half-open control link: `a` sees the link as closed, and `b` still sends over it.
    pub fn break_half(&mut self, a: usize, b: usize) {
        for id in self.net.between(LinkKind::Control, a, b) {
            let Some(link) = self.net.link_mut(id) else { continue };
            let Some(side) = link.side_of(a).filter(|side| link.open[*side]) else { continue };
            link.lose_frames();
            link.open[side] = false;
            let peer = link.ends[1 - side].1;
            if self.hosts[a].control.get(&peer) == Some(&id) {
                self.hosts[a].control.remove(&peer);
                self.feed(a, Input::LinkClosed { peer });
            }
        }
        self.checks.on_disturbance();
    }

    /// Makes the control link between two hosts silently drop all frames. Both ends still regard
    /// the link as open.
    pub fn deafen(&mut self, a: usize, b: usize) {
        for id in self.net.between(LinkKind::Control, a, b) {
            let Some(link) = self.net.link_mut(id).filter(|link| link.open == [true; 2]) else {
                continue;
            };
            link.deaf = true;
            link.lose_frames();
        }
        self.checks.deafened.push(self.now);
        self.checks.on_pair_cut(self.now);
    }

    /// Delays all frames in transit between two hosts by `span`.
    pub fn stall(&mut self, a: usize, b: usize, span: Duration) {
        for kind in [LinkKind::Control, LinkKind::Data] {
            for id in self.net.between(kind, a, b) {
                for side in 0..2 {
                    self.reschedule(id, side, span);
                }
            }
        }
    }

    /// Delays every later control frame between two hosts by `span`.
    pub fn slow(&mut self, a: usize, b: usize, span: Duration) {
        self.checks.slowest = self.checks.slowest.max(span);
        for id in self.net.between(LinkKind::Control, a, b) {
            if let Some(link) = self.net.link_mut(id) {
                link.lanes.iter_mut().for_each(|lane| lane.slow = span);
            }
        }
    }

    /// Lets handshakes accept any name for a while. A real one does so if its nest answers late, or
    /// learns of a namesake just after it has answered.
    pub fn skip_name_checks(&mut self, span: Duration) {
        self.names_unchecked_until = self.now + span;
    }

    /// Freezes a process for a while. Does nothing within six seconds of the previous freeze,
    /// because peers might declare the nest dead after back-to-back freezes.
    pub fn freeze(&mut self, host: usize, span: Duration) {
        if self.now.since(self.hosts[host].frozen_until) > Duration::from_secs(6) {
            self.freeze_hard(host, span);
        }
    }

    /// Freezes a process for a while, even if it was frozen recently. This never shortens a freeze,
    /// because the process's timers have been postponed to its end.
    pub fn freeze_hard(&mut self, host: usize, span: Duration) {
        let machine = &self.hosts[host];
        let until = machine.frozen_until.max(machine.asleep_until).max(self.now + span);
        self.hosts[host].frozen_until = until;
        self.checks.on_freeze(host, until);
    }

    /// Freezes a process for so long that the other nests may declare it dead.
    pub fn freeze_long(&mut self, host: usize, span: Duration) {
        self.note_partition();
        self.checks.forget_crashes();
        self.freeze_hard(host, span);
    }

    /// Suspends a machine, for example a virtual one. Its clocks stop during this time. Afterwards,
    /// its system clock is corrected.
    pub fn sleep(&mut self, host: usize, span: Duration) {
        if self.hosts[host].asleep_until > self.now {
            return;
        }
        self.hosts[host].asleep_until = self.now + span;
        self.checks.resumed.insert(host, self.now + span);
        self.freeze_long(host, span);
        self.hosts[host].skew -= span.as_micros() as i64;
        for deadline in self.checks.on_sleep(host, span) {
            self.later(deadline.since(self.now), host, Later::Sweep);
        }
        self.later(span + DEADLINE, host, Later::Sweep);
        self.later(span, host, Later::SystemClock);
    }

    /// Corrects a system clock that was wrong when the nest started.
    pub fn set_clock(&mut self, host: usize) {
        let machine = &mut self.hosts[host];
        (machine.error, machine.tolerated) = (0, 0);
        self.checks.on_fault();
        self.later(Duration::ZERO, host, Later::SystemClock);
    }

    /// How much longer the last frozen nest stays frozen.
    pub(super) fn frozen_for(&self) -> Duration {
        let hosts = self.hosts.iter().filter(|host| host.nest.is_some());
        hosts.map(|host| host.frozen_until.since(self.now)).max().unwrap_or_default()
    }

    /// Whether this host's process is frozen at this moment.
    pub fn is_frozen(&self, host: usize) -> bool {
        self.hosts.get(host).is_some_and(|host| host.frozen_until > self.now)
    }
}

#[cfg(test)]
mod tests {
    use crate::sim::faults::*;

    const A_WHILE: Duration = Duration::from_secs(20);

    /// Four nests, of which both seeds have died.
    fn without_seeds() -> World {
        let mut world = World::new(1);
        world.set_seeds(Vec::new());
        (0..4).for_each(|_| _ = world.add_host());
        world.run(A_WHILE);
        (0..2).for_each(|seed| world.kill(seed));
        world.run(A_WHILE);
        world
    }

    #[test]
    fn a_second_flock_counts_as_a_partition_only_if_its_founder_has_no_seed() {
        for has_seed in [false, true] {
            let mut world = without_seeds();
            world.set_seeds(Vec::from_iter(has_seed.then_some(2)));
            let founder = world.add_empty_host(0);
            world.firewall_pair(2, founder);
            world.boot(founder);
            world.run(A_WHILE);
            assert!(world.is_up(founder));
            assert_eq!(world.checks.partitioned, !has_seed);
        }
    }

    #[test]
    fn a_member_that_loses_its_links_is_not_exempt_from_the_checks() {
        let mut world = without_seeds();
        world.firewall_pair(2, 3);
        world.run(A_WHILE);
        assert!(!world.checks.partitioned);
    }
}
