//! Virtual time: executes scheduled events in order.

use std::time::Duration;

use crate::sim::host::Later;
use crate::sim::net::{LinkId, LinkKind};
use crate::sim::queue::QueuedEvent;
use crate::sim::world::World;
use crate::{Input, Time};

impl World {
    /// Returns the latency of a frame: 0.1 to 2.1 ms.
    pub(super) fn latency(&mut self) -> Duration {
        Duration::from_micros(100 + self.rng.below(2_000))
    }

    /// Returns an additional delay for a frame: 200 to 1,000 ms if the frame stalls, and otherwise
    /// zero.
    pub(super) fn some_stall(&mut self) -> Duration {
        if self.stalls > 0 && self.rng.one_in(self.stalls) {
            Duration::from_millis(200 + self.rng.below(800))
        } else {
            Duration::ZERO
        }
    }

    /// Runs the simulation for this much simulated time, or until an invariant breaks.
    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while self.broken().is_none() && self.step(end) {}
        self.now = self.now.max(end);
        self.checks.on_time(self.now);
    }

    /// Runs the simulation until `so` returns true. Returns `false` if that doesn't happen within
    /// `span` or before an invariant breaks.
    pub fn run_until(&mut self, span: Duration, mut so: impl FnMut(&Self) -> bool) -> bool {
        let end = self.now + span;
        while !so(self) {
            if self.broken().is_some() || !self.step(end) {
                return so(self);
            }
        }
        true
    }

    /// Executes the next event. Returns `false` if no event is scheduled up to `end`.
    fn step(&mut self, end: Time) -> bool {
        if self.queue.next_at().is_none_or(|at| at > end) {
            return false;
        }
        let Some((at, what)) = self.queue.pop() else { return false };
        self.now = self.now.max(at);
        self.checks.on_time(self.now);
        match what {
            QueuedEvent::Timer { host, boot } => self.on_timer(at, host, boot),
            QueuedEvent::Arrival { link, side } => self.on_arrival(link, side),
            QueuedEvent::Later { host, boot, what } => self.on_later(host, boot, what),
        }
        self.checks.check_due();
        self.check_doubles();
        if self.now >= self.checks.minorities_at {
            self.checks.minorities_at = self.now + Duration::from_millis(250);
            self.check_minorities();
        }
        true
    }

    /// Schedules a timer event for the nest's next deadline. Does nothing if the timer is already
    /// set to fire by then, because firing re-arms it.
    pub(super) fn arm(&mut self, host: usize) {
        let machine = &mut self.hosts[host];
        let Some(nest) = &machine.nest else { return };
        let deadline = nest.deadline();
        let at = machine.world(deadline);
        if at < machine.armed {
            machine.armed = at;
            self.plan_timer(host, at.max(self.now));
        }
    }

    /// Schedules a timer event, unless the host already has one at this time. Outdated timer events
    /// aren't cancelled: they stay in the queue, and merely re-arm the timer when they fire.
    fn plan_timer(&mut self, host: usize, at: Time) {
        let machine = &mut self.hosts[host];
        if machine.timers.insert(at) {
            self.queue.plan(at, QueuedEvent::Timer { host, boot: machine.boots });
        }
    }

    fn on_timer(&mut self, at: Time, host: usize, boot: u32) {
        let machine = &mut self.hosts[host];
        if machine.boots != boot || machine.nest.is_none() {
            return;
        }
        machine.timers.remove(&at);
        if machine.frozen_until > self.now {
            let until = machine.frozen_until;
            return self.plan_timer(host, until);
        }
        machine.armed = Time::NEVER;
        let local = machine.local(self.now);
        if machine.nest.as_ref().is_some_and(|nest| nest.deadline() <= local) {
            self.feed(host, Input::Tick);
        } else {
            self.arm(host);
        }
    }

    fn on_later(&mut self, host: usize, boot: u32, what: Later) {
        let machine = &self.hosts[host];
        if machine.boots != boot {
            return;
        }
        if machine.frozen_until > self.now {
            return self.queue.plan(machine.frozen_until, QueuedEvent::Later { host, boot, what });
        }
        match what {
            Later::Hatched(name, fence, why, ok) => {
                self.on_hatch_done(host, name, fence, why, ok);
            }
            Later::Ended(name, fence, why) => self.on_ended(host, name, fence, why),
            Later::Departed(name, fence) => self.on_departed(host, name, fence),
            Later::Checkpoint(name, fence) => self.take_checkpoint(host, name, fence),
            Later::Resolve(envelope) => self.dispatch(host, envelope),
            Later::Idled(name, fence) => self.on_idled(host, name, fence),
            Later::MergeReceived(name, fence) => {
                self.feed(host, Input::MergeReceived { name, fence });
            }
            Later::Reminded(fired) => self.finish_reminder(host, fired),
            Later::Sweep => self.sweep(host),
            Later::SystemClock => {
                let ahead = machine.error - machine.skew;
                self.feed(host, Input::SystemClock { ahead });
            }
            Later::Dial(address, tries) => self.on_dial(host, address, tries),
            Later::DialBack(peer, address, tries) => self.on_dial_back(host, peer, address, tries),
            Later::DialData(link, tries) => self.on_data_dial(host, link, tries),
            Later::Connected(link) => self.on_connected(host, link),
            Later::LinkGone(link, side) => self.on_link_gone(link, side),
        }
    }

    fn on_arrival(&mut self, id: LinkId, side: usize) {
        let Some(link) = self.net.link(id) else { return };
        let (host, incarnation) = link.ends[side];
        let (sender, from) = link.ends[1 - side];
        let Some(&(at, _)) = link.lanes[side].frames.front() else { return };
        let frozen = self.hosts[host].frozen_until;
        // Do nothing if the frame is delayed, the network between the hosts is down, or the link is
        // still opening. A later event will deliver the frame.
        let opening = link.greeting && link.kind == LinkKind::Data;
        if at > self.now || opening || self.net.is_cut(sender, host) {
            return;
        }
        if frozen > self.now {
            return self.queue.plan(frozen, QueuedEvent::Arrival { link: id, side });
        }
        let Some(link) = self.net.link_mut(id) else { return };
        let Some((_, frame)) = link.lanes[side].frames.pop_front() else { return };
        let (kind, open) = (link.kind, link.open[side]);
        if !open || !self.is_me(host, incarnation) {
            return;
        }
        match kind {
            LinkKind::Control => {
                self.see_frame(host, &frame);
                self.feed(host, Input::Frame { from, frame });
            }
            LinkKind::Data => self.on_data(host, id, &frame),
        }
    }
}
