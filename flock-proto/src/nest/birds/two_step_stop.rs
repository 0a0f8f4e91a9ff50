//! Stops a bird in two steps. The owner first marks the bird's record as stopping, and removes the
//! record once all instances have ended.
//!
//! Removing the record can give the name a new owner, which may not know where the bird ran. If the
//! record were removed at once, that owner could start a new bird while the old instance still
//! runs. The mark is replicated, so another nest completes the stop if this nest dies.
//!
//! A bird that starts on demand needs more care: calls made before the stop must fail, but later
//! calls must start a new bird. To tell them apart, each call's timestamp is compared with the
//! removal's. The timestamps come from hybrid logical clocks, and the stop synchronizes these
//! clocks by waiting for acks twice:
//!
//! - All members acknowledge the mark. The removal then gets a greater timestamp than every earlier
//!   call.
//! - All members acknowledge the removal. Calls made after the stop returns then get greater
//!   timestamps than the removal.
//!
//! Each wait times out after a second, so that a frozen member can't block the stop.

use crate::BirdName;
use crate::nest::birds::Birds;
use crate::nest::demand::Demand;
use crate::nest::io::Io;
use crate::nest::requests::owner::{Key, Stage};
use crate::registry::Record;

impl Birds {
    /// Pauses a stop request until all members have acknowledged this nest's last registry
    /// operation. Applies only to birds that start on demand.
    fn add_barrier(&mut self, io: &Io, record: &Record) {
        if Demand::is_on_demand(&io.me, record) {
            self.replication.await_all_acks(io.now(), io.view(), &self.registry, &record.name);
        }
    }

    /// Begins a two-step stop by marking the bird's record as stopping. Returns `false` if the
    /// caller should remove the record directly instead.
    pub(super) fn begin_stop(&mut self, io: &mut Io, name: &BirdName, key: Key) -> bool {
        let Some(record) = self.registry.winner(name) else { return false };
        let is_simple = io.view().owner(name.hash64()) == Some(io.id())
            && !self.agreement.is_new_on_ring(name.hash64())
            && self.elsewhere.listed(name).next().is_none()
            && self.instances.handover(name).is_none()
            && !Demand::is_on_demand(&io.me, &record);
        if is_simple {
            return false;
        }
        let change = self.registry.mark_stopping(name);
        self.add_barrier(io, &record);
        self.on_own_change(io, change);
        self.requests.wait(&mut self.dirty, name, key, Stage::Stopping(record.birth));
        true
    }

    /// Completes a two-step stop: removes the bird's record after its last instance has ended.
    pub(super) fn finish_stop(&mut self, io: &mut Io, record: &Record) {
        let (name, birth) = (&record.name, record.birth);
        if self.replication.awaits_members(io.peers(), record.dot) {
            return;
        }
        let at = Demand::is_on_demand(&io.me, record).then(|| io.stamp());
        let change = self.registry.stop_at(name, birth, at);
        // Advance the clock, so that later local calls get a greater timestamp than the stop.
        // Sending a frame would advance the clock too, but this nest may send none.
        io.stamp();
        self.add_barrier(io, record);
        let op = self.registry.last_dot();
        self.on_own_change(io, change);
        let (requests, cx) = &mut self.requests_with(io);
        requests.fail_start(cx, (name, birth), None, "it was stopped before it hatched");
        for (key, stage) in self.requests.stages(name).collect::<Vec<_>>() {
            if matches!(stage, Stage::Stopping(stopped) if stopped == birth) {
                self.requests.wait(&mut self.dirty, name, key, Stage::Stopped(op));
            }
        }
    }
}
