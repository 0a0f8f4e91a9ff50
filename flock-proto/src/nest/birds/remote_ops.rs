//! Applies the registry operations and records that peers send, and reacts to the changes.

use crate::NestId;
use crate::collections::nest_map::NestMap;
use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::nest::replication::anti_entropy::Difference;
use crate::registry::{Change, Delta, Ranges};
use crate::wire::{Acked, Frame, JoinAck, Ops, Responses};

impl Birds {
    pub(super) fn on_ops(&mut self, io: &mut Io, from: NestId, ops: &Ops) {
        let known = self.registry.vector_digest();
        if !self.join(io, from, &ops.delta) {
            return;
        }
        if ops.ack {
            io.send(from, &Frame::Acked(Acked { seq: self.registry.vector().seq(from) }));
        }
        // A nest with a backlog gets the same operations for several of its requests. If it asked for
        // the rest after each copy, the copies would keep it behind.
        if ops.delta.more() && self.registry.vector_digest() != known {
            self.replication.request_ops(io, &self.registry, from);
        }
    }

    /// Applies operations that were received from another nest. Returns `false` if earlier
    /// operations are missing here, or if the received ones are invalid.
    pub(crate) fn join(&mut self, io: &mut Io, from: NestId, delta: &Delta) -> bool {
        let Some(changes) = self.replication.apply_delta(io, &mut self.registry, from, delta)
        else {
            return false;
        };
        self.on_changes(io, changes);
        self.remove_racing_rewrites(io);
        self.finish_early_ends(io);
        true
    }

    /// Handles a part of a peer's registry. `acks` are the confirmations of this nest's join.
    pub(crate) fn on_ranges(
        &mut self,
        io: &mut Io,
        from: NestId,
        ranges: &Ranges,
        acks: &NestMap<JoinAck>,
    ) {
        let Some(Difference { changes, is_repair, next }) =
            self.replication.compare(io, &mut self.registry, from, ranges)
        else {
            return;
        };
        for change in changes {
            if self.matters(io, &change) {
                self.on_compared(io, change, is_repair);
            }
        }
        let acked = acks.iter().map(|(id, ack)| (*id, &ack.vector));
        self.replication.continue_comparison(
            io,
            &self.registry,
            from,
            next,
            self.agreement.sealed_vectors().chain(acked),
        );
        self.remove_racing_rewrites(io);
        self.finish_early_ends(io);
    }

    /// Handles a change that resulted from comparing registries.
    ///
    /// `is_repair` means that the two nests have the same operations but different records. A
    /// record that only this nest has is then ambiguous: the peer may have lost it, or this nest
    /// may have failed to remove it. If the bird still runs here, this nest restores the record.
    fn on_compared(&mut self, io: &mut Io, change: Change, is_repair: bool) {
        let lost = change.before.filter(|_| is_repair && change.after.is_none());
        let bird = self.instances.bird(&change.name).filter(|bird| bird.is_alive());
        if let Some(lost) = lost
            && let Some(record) = bird.map(|bird| bird.record(&change.name))
            && record.birth == lost.birth
        {
            let stamp = io.stamp();
            let change = self.registry.re_add(&record, stamp);
            self.dirty.insert(change.name);
            return;
        }
        self.on_change(io, change, false);
    }

    fn remove_racing_rewrites(&mut self, io: &mut Io) {
        for change in self.registry.remove_racing_rewrites() {
            // Treat the removal as remote (`own = false`), because it only repeats another nest's
            // removal.
            self.on_change(io, change, false);
        }
    }

    pub(super) fn on_responses(&mut self, io: &mut Io, from: NestId, responses: Responses) {
        if let Some(delta) = &responses.delta {
            self.join(io, from, delta);
        }
        let mut lacking = false;
        let (requests, cx) = &mut self.requests_with(io);
        for response in responses.responses {
            lacking |= !requests.on_response(cx, from, response);
        }
        if lacking {
            self.replication.request_ops(io, &self.registry, from);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::birds::remote_ops::*;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::Requests;
    use crate::registry::Registry;
    use crate::{Config, RegistryConfig, SpeciesId};

    #[test]
    fn only_the_first_copy_of_a_partial_delta_asks_for_the_rest() {
        let mut io = Io::with_peers(1, Config::default());
        let mut birds = Birds::new(io.registry(), Requests::new(1));
        let peer = NestId(1);
        let mut theirs =
            Registry::new(peer, RegistryConfig { delta_bytes: 256, ..io.config.registry });
        for number in 0..100 {
            theirs.start(&bird(&format!("bird-{number}")), SpeciesId(1), &[], number, io.stamp());
        }
        let delta = theirs.delta_since(birds.registry.vector()).expect("the log has all");
        let ops = Ops { delta, ack: false };
        let requests = [(); 2].map(|()| {
            birds.on_ops(&mut io, peer, &ops);
            io.sent().iter().filter(|(_, frame)| matches!(frame, Frame::Status(_))).count()
        });
        assert_eq!(requests, [1, 0]);
    }
}
