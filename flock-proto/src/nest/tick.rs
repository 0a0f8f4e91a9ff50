//! When each [`Timer`] is due, and what it does.

use std::time::Duration;

use crate::Time;
use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::nest::membership::card_gossip::Gossip;

impl Nest {
    /// The time at which the driver must send [`Input::Tick`](crate::Input::Tick), unless it sends
    /// another input earlier.
    pub fn deadline(&self) -> Time {
        if self.io.peers().has_left {
            return Time::NEVER;
        }
        if self.birds.has_unfinished_passes() {
            // The next step of a pass is due at once. Other inputs can come between the steps.
            return self.io.now();
        }
        let mut earliest = Time::NEVER;
        Timer::for_each(
            #[inline(always)]
            |timer| earliest = earliest.min(self.due_at(timer)),
        );
        earliest
    }

    pub(super) fn on_tick(&mut self) {
        self.stalls.on_tick(&mut self.io);
        // The failure detector goes first, because its verdicts may set or stop other timers.
        self.fire(Timer::Swim);
        let mut due = [None; Timer::ALL.len()];
        Timer::for_each(
            #[inline(always)]
            |timer| due[timer as usize] = (self.due_at(timer) <= self.io.now()).then_some(timer),
        );
        for timer in due.into_iter().flatten() {
            self.fire(timer);
        }
    }

    #[inline(always)]
    fn due_at(&self, timer: Timer) -> Time {
        let birds = self.birds.parts();
        match timer {
            Timer::Redial
            | Timer::Heartbeat
            | Timer::Gossip
            | Timer::Sync
            | Timer::Flush
            | Timer::Ack
            | Timer::Probe
            | Timer::NameRetry
            | Timer::Seeds
            | Timer::Refresh
            | Timer::RingChange
            | Timer::Introduction
            | Timer::Join
            | Timer::Leave => self.io.timers.get(timer),
            // These follow from the state of a component, so they can't be out of date.
            Timer::Swim => self.io.peers().swim.deadline(),
            Timer::Requests => birds.requests.deadline(),
            Timer::CoolDown => self.balance.share_at(self.io.peers(), &self.io.config),
            Timer::Move => birds.moves.next_queued_move(&self.io),
            // A new nest has no birds to suspend or take over.
            Timer::Quorum if self.io.peers().is_first_join() => Time::NEVER,
            Timer::Quorum => birds.quorum.deadline(&self.io.config).min(birds.missing.deadline()),
            Timer::Seal => birds.agreement.outgoing.next_update(),
            Timer::Barrier => birds.replication.barrier_deadline(),
            Timer::Reminders => birds.reminders.deadline(&self.io),
        }
    }

    pub(super) fn fire(&mut self, timer: Timer) {
        match timer {
            Timer::Swim => {
                let heard = self.io.lately_heard();
                self.with_swim(|swim, now| swim.on_time(now, &heard));
            }
            Timer::Redial => self.redial(),
            Timer::Heartbeat => self.heartbeat(),
            Timer::Gossip => Gossip::pass_news_on(&mut self.io),
            Timer::Sync => self.sync(),
            Timer::Flush => self.birds.push_operations(&mut self.io),
            Timer::Ack => self.birds.ask_for_acks(&mut self.io),
            Timer::Probe => self.probes.redial_dead(&mut self.io),
            Timer::NameRetry => self.seeds.ask_for_name(&mut self.io),
            Timer::Seeds => self.seeds.retry_seeds(&mut self.io),
            Timer::Requests => self.birds.repeat_requests(&mut self.io),
            // `reconcile` runs after every tick, and its steps compare the time themselves.
            Timer::Refresh
            | Timer::RingChange
            | Timer::Introduction
            | Timer::Join
            | Timer::Leave
            | Timer::CoolDown
            | Timer::Move
            | Timer::Quorum
            | Timer::Seal
            | Timer::Barrier
            | Timer::Reminders => {}
        }
    }

    /// The background work of each second.
    pub(super) fn sync(&mut self) {
        self.io.timers.set(Timer::Sync, self.io.now() + self.io.config.sync_every);
        self.birds.anti_entropy(&mut self.io);
        self.retire_dead();
        self.io.compare_clocks();
        self.birds.maintain(&mut self.io);
    }

    /// Dials missing nests, and repeats frames that may have been lost.
    fn redial(&mut self) {
        let jitter = self.io.rng.below(self.io.config.redial_every.as_micros() as u64 / 4);
        self.io.timers.set(
            Timer::Redial,
            self.io.now() + self.io.config.redial_every + Duration::from_micros(jitter),
        );
        self.seeds.dial_missing(&mut self.io);
        self.announce_to_unknown_peers();
        self.card_requests.begin_second(&mut self.io);
        // `check_dial_backs` may send this nest's card at once. It comes second, so that the same card
        // carries a changed list of unlinked members.
        self.gossip.note_unlinked(&mut self.io, &self.balance);
        self.check_dial_backs();
        self.io.notify_suspects(|_| true);
        self.birds.drop_late(&self.io);
        self.birds.ask_missing_seals(&mut self.io);
        self.repeat_over_relays();
        self.send_held_to_joiners();
        self.birds.expire_temporary_state(&self.io);
    }
}
