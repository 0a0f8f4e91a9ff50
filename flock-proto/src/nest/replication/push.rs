//! Pushes this nest's registry operations to all members, in batches.

use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::nest::replication::Replication;
use crate::registry::{Delta, Registry};
use crate::wire::{Frame, Ops};
use crate::{NestId, SpeciesId};

impl Replication {
    /// If this nest has issued new operations, schedules a push of them.
    #[inline]
    pub(crate) fn schedule_flush(&self, io: &mut Io, registry: &Registry) {
        let unpushed = registry.last_dot().seq.saturating_sub(self.pushed);
        if unpushed > 0 {
            let is_urgent = unpushed > self.unpushed_wakes;
            let delay = if is_urgent { io.config.batch_ops } else { io.config.batch_wakes };
            io.timers.advance(Timer::Flush, io.now() + delay);
        }
    }

    /// Call this after an operation that has woken a bird of this species, or has let it sleep.
    pub(crate) fn note_wake_or_sleep(&mut self, io: &Io, species: SpeciesId) {
        let rules = io.me.hosting.rules(species);
        self.unpushed_wakes += u64::from(rules.batches_wakes());
    }

    /// Pushes this nest's new operations at once if there are many. Otherwise the log could drop
    /// the first ones before they are pushed.
    #[inline]
    pub(crate) fn flush_many(&mut self, io: &mut Io, registry: &Registry) {
        if registry.last_dot().seq >= self.pushed + io.config.push_ops {
            self.flush(io, registry);
        }
    }

    /// Pushes new registry operations at once if nests have different species or labels. In such a
    /// flock, a start or stop can change a name's owner, and peers need the operation to find the
    /// new owner.
    #[inline]
    pub(crate) fn flush_owner_changes(&mut self, io: &mut Io, registry: &Registry) {
        if !io.view().is_uniform() {
            self.flush(io, registry);
        }
    }

    /// Pushes this nest's new operations to every member.
    pub(crate) fn flush(&mut self, io: &mut Io, registry: &Registry) {
        io.timers.stop(Timer::Flush);
        self.unpushed_wakes = 0;
        let upto = registry.last_dot().seq;
        if upto <= self.pushed {
            return;
        }
        if io.view().others().next().is_none() {
            self.pushed = upto;
            return;
        }
        let holder = self.next_holder(io.peers());
        let members: Vec<NestId> = io.view().others().collect();
        while self.pushed < upto {
            // `None` means that the log has already dropped these operations. The other nests will
            // notice that some are missing, and compare registries.
            let Some(delta) = registry.delta_to_push(self.pushed) else { break };
            self.pushed = delta.upto(io.id());
            self.push(io, &members, holder, delta);
        }
        if holder.is_some() {
            Self::expect_ack(io);
        }
        self.pushed = upto;
    }

    pub(crate) fn push(
        &mut self,
        io: &mut Io,
        members: &[NestId],
        holder: Option<NestId>,
        delta: Delta,
    ) {
        let upto = self.pushed;
        let (mut lacking, ack) = (Vec::new(), !self.barriers.is_empty());
        for &to in members {
            let sent = self.sent.entry(to).or_default();
            // Skip nests that already got these operations piggybacked on a response. The exception
            // is a push that all members must acknowledge.
            if (std::mem::replace(sent, upto.max(*sent)) < upto || ack) && holder != Some(to) {
                lacking.push(to);
            }
        }
        if let Some(to) = holder {
            io.send(to, &Frame::Ops(Ops { delta: delta.clone(), ack: true }));
        }
        io.send_to_all(lacking, &Frame::Ops(Ops { delta, ack }));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::nest::io::testing::bird;
    use crate::nest::replication::push::*;
    use crate::{Config, SpeciesRules};

    #[test]
    fn a_wake_of_a_durable_bird_waits_for_a_batch_until_another_operation_follows() {
        let mut io = Io::with_peers(1, Config::default());
        let idle_after = Some(Duration::from_secs(60));
        let rules = SpeciesRules { durable: true, idle_after, ..SpeciesRules::default() };
        io.me.hosting.species.insert(SpeciesId(1), rules);
        let mut registry = io.registry();
        let mut replication = Replication::default();
        replication.flush(&mut io, &registry);
        for (species, delay) in [(1, io.config.batch_wakes), (2, io.config.batch_ops)] {
            registry.start(&bird("a"), SpeciesId(species), &[], species, io.stamp());
            replication.note_wake_or_sleep(&io, SpeciesId(species));
            replication.schedule_flush(&mut io, &registry);
            assert_eq!(io.timers.get(Timer::Flush), io.now() + delay);
        }
    }
}
