//! Keeps durable birds away from nests that run their species without a store (non-durable hosts).
//!
//! A bird can get a row as soon as it hatches on a durable host. So it hatches only when its
//! registry record says that it needs a store, and every non-durable host has acknowledged that
//! record. If the durable host then dies or is cut off, no non-durable host takes the bird over.
//!
//! The need is written even if the flock has no non-durable host, because it may merge with one
//! that has.

use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::registry::Record;
use crate::wire::{Frame, Ops};
use crate::{Arguments, Dot, Needs, NestId, SpeciesId, Time};

/// The acknowledgements for which hatches wait. One request covers all birds that wait.
#[derive(Debug, Default)]
pub(crate) struct AwaitedAcks {
    /// The non-durable hosts that haven't acknowledged the record of a waiting bird.
    from: Vec<NestId>,
    /// The last operation in the open request, and when to give up on the request.
    request: Option<(Dot, Time)>,
}

impl Birds {
    /// Returns the arguments for the record of a new bird. If the bird will hatch here and is
    /// durable, they already say that it needs a store. That saves a second registry operation.
    pub(super) fn args_for_record(io: &Io, species: SpeciesId, args: Arguments) -> Arguments {
        if Self::runs_durably(io, args.needs(species)) { args.with_store() } else { args }
    }

    /// Whether the bird must not hatch yet, because a non-durable host could still take it over. If
    /// so, its name is checked again later.
    pub(super) fn awaits_durable_record(&mut self, io: &mut Io, record: &Record) -> bool {
        if record.halt.is_some() || !Self::runs_durably(io, record.needs()) {
            return false;
        }
        if !record.needs().is_durable() {
            let args = record.args.with_store();
            // Keep the timestamp, which decides conflicts with other birds of this name.
            let change = self.registry.re_add(&Record { args, ..record.clone() }, record.hlc);
            self.on_own_change(io, [change]);
            self.dirty.insert(record.name.clone());
            return true;
        }
        // A record from another nest has reached the non-durable hosts with that nest's operations.
        let is_own = record.dot.origin == io.id();
        let lacks = |host: &NestId| is_own && self.replication.acked_by(*host) < record.dot.seq;
        let lacking: Vec<NestId> =
            io.peers().non_durable_hosts(record.species).filter(lacks).collect();
        if lacking.is_empty() {
            return false;
        }
        let from = &mut self.awaited_acks.from;
        from.extend(lacking);
        from.sort_unstable();
        from.dedup();
        self.on_hold.insert(record.name.clone());
        true
    }

    /// Checks the waiting birds again when the open request has been answered or has timed out. The
    /// timeout needs no timer of its own, because heartbeats make `reconcile` run at least once a
    /// second.
    pub(super) fn check_awaited_acks(&mut self, io: &Io) {
        let AwaitedAcks { from, request: Some((last, until)) } = &self.awaited_acks else {
            return;
        };
        if io.now() >= *until
            || from.iter().all(|&host| self.replication.acked_by(host) >= last.seq)
        {
            self.awaited_acks = AwaitedAcks::default();
            self.check_on_hold();
        }
    }

    /// Asks the non-durable hosts to acknowledge this nest's operations, if birds wait for that.
    pub(super) fn request_awaited_acks(&mut self, io: &mut Io) {
        let awaited = &mut self.awaited_acks;
        if awaited.from.is_empty() || awaited.request.is_some() {
            return;
        }
        let last = self.registry.last_dot();
        awaited.request = Some((last, io.now() + io.config.retry_every));
        for host in awaited.from.clone() {
            // If the log is too short, the host must compare registries before it can acknowledge.
            let delta = self.registry.delta_of_mine(self.replication.acked_by(host));
            if let Some(delta) = delta.or_else(|| self.registry.delta_of_mine(last.seq)) {
                io.send(host, &Frame::Ops(Ops { delta, ack: true }));
            }
        }
    }

    fn runs_durably(io: &Io, needs: Needs<'_>) -> bool {
        io.me.hosting.rules(needs.species).durable && Self::can_run(io, needs)
    }
}
