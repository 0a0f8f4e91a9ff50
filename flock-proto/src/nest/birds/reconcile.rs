//! The birds' part of `Nest::reconcile`, and what their timers do.

use crate::BirdName;
use crate::nest::birds::Birds;
use crate::nest::birds::passes::Table;
use crate::nest::instances::instance::InstancePhase;
use crate::nest::io::Io;
use crate::nest::moves;

impl Birds {
    /// The part of `Nest::reconcile` that concerns birds. The view is up to date when it begins.
    pub(crate) fn reconcile(&mut self, io: &mut Io) {
        self.continue_regrouping(io);
        self.find_due_names(io);
        // One pass is nearly always enough. Only names that change again while they are handled
        // need another.
        for _ in 0..4 {
            self.continue_passes(io);
            self.start_queued_moves(io);
            if self.dirty.is_empty() {
                break;
            }
            let due = self.dirty.take();
            for (hash, name) in &due {
                self.handle_name(io, name, *hash);
            }
            self.dirty.reuse(due);
        }
        self.send_results(io);
    }

    /// Checks the quorum, the seals, acknowledgements and timers, and marks the names whose wait is
    /// over as dirty.
    fn find_due_names(&mut self, io: &mut Io) {
        self.check_reachable(io);
        if self.agreement.check_settled(io, &self.registry, &self.replication) {
            self.check_waiting_names();
        }
        if !self.quorum.lacks_quorum() {
            self.agreement.end_pause_if_confirmed();
        }
        if self.agreement.take_awaited_seals(&self.registry) {
            self.check_on_hold();
        }
        // The steps above may have begun a scan.
        self.dirty.extend(self.agreement.next_gained_names(io, &self.registry));
        self.reminders.check(io, &self.registry, &self.instances, &mut self.dirty);
        self.dirty.extend(self.replication.passed_barriers(io.now(), io.view()));
        self.check_awaited_acks(io);
        self.remove_outdated_diversions(io);
    }

    /// Sends the operations, seals, requests and answers that have resulted from handling the dirty
    /// names. This comes last, so that many names share a frame.
    fn send_results(&mut self, io: &mut Io) {
        // Peers need the operations that change owners before the frames that follow from them.
        self.replication.flush_owner_changes(io, &self.registry);
        // A seal carries the digest of the reminders, so they go first.
        self.reminders.replicate(io, &self.registry, &mut self.replication);
        self.send_due_seals(io);
        // An answer makes room for queued requests, so the answers precede the batches.
        let (requests, cx) = &mut self.requests_with(io);
        requests.release_held(cx);
        requests.retry_early_responses(cx);
        requests.flush_batches(cx);
        self.request_awaited_acks(io);
        // Whatever hasn't been pushed by now can wait for a batch.
        self.replication.schedule_flush(io, &self.registry);
    }

    /// Starts as many queued moves as the limits allow, round-robin by destination.
    fn start_queued_moves(&mut self, io: &mut Io) {
        self.send_held_back(io);
        while let Some(name) = self.moves.next_queued(io) {
            if self.instances.bird(&name).is_some_and(|bird| bird.phase == InstancePhase::Running) {
                moves::prolong_leave(io);
            }
            self.consider(io, &name, name.hash64());
        }
    }

    /// Handles the changes of one name.
    ///
    /// Handling a name may mark names as dirty. If it marks only the same name, that name is
    /// handled again at once. This is typical for requests: the first run changes the registry, and
    /// the second run hatches or ends the bird. In all other cases, dirty names wait for the next
    /// pass of `reconcile`.
    fn handle_name(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        let others = self.dirty.len();
        self.handle_name_once(io, name, hash);
        if self.dirty.take_after(others, hash, name) {
            self.handle_name_once(io, name, hash);
        }
    }

    fn handle_name_once(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        self.demand.check_sleeper(io, &self.registry, name, hash);
        // A first call may write the record from which `consider` hatches the bird.
        self.serve_first_call(io, name, hash);
        self.consider(io, name, hash);
        // The last three steps act on what `consider` has decided.
        self.reminders.fire(io, &self.instances, name);
        self.serve_name(io, name, hash);
        self.route_name(io, name, hash);
    }

    pub(crate) fn push_operations(&mut self, io: &mut Io) {
        self.replication.flush(io, &self.registry);
    }

    pub(crate) fn ask_for_acks(&mut self, io: &mut Io) {
        let (requests, cx) = &mut self.requests_with(io);
        requests.on_ack_timer(cx);
    }

    pub(crate) fn repeat_requests(&mut self, io: &mut Io) {
        let (requests, cx) = &mut self.requests_with(io);
        requests.retry_or_time_out(cx);
    }

    /// Compares the registry and the reminders with those of one member.
    pub(crate) fn anti_entropy(&mut self, io: &mut Io) {
        if let Some(with) = self.replication.anti_entropy(io, &mut self.registry) {
            self.reminders.send_digest(io, with, false);
        }
    }

    /// Repeats checkpoints, and drops what has expired. Runs once a second.
    pub(crate) fn maintain(&mut self, io: &mut Io) {
        io.maintain_transfers(|to, frame| self.still_sends(to, frame));
        self.standby.retry_checkpoints(io, &self.instances);
        self.copies.expire_backups(io.now(), io.view());
        self.demand.expire(io.now(), &mut self.dirty);
        self.merges.saved.expire(io.now());
        self.review_diversions();
        self.duplicate_records.release(&mut self.dirty);
        self.demand.expire_sleepers(io.now(), &mut self.dirty);
        if self.demand.resumes_removals(io, &self.registry, &self.replication, &self.reminders) {
            self.passes.begin(Table::Sleepers);
        }
        self.reminders.maintain(io, &self.replication);
    }

    /// Drops requests and partial lists that will never be completed.
    pub(crate) fn drop_late(&mut self, io: &Io) {
        self.requests.expire(io.now(), io.view(), &mut self.dirty);
        self.agreement.keep_parts_of(|id| io.peers().is_present(id));
    }

    /// Forgets ended instances, hand-overs and states that can no longer matter.
    pub(crate) fn expire_temporary_state(&mut self, io: &Io) {
        self.fences.expire(io);
        self.conflict_reports.expire(io.now());
        self.instances.accepted.expire(io.now(), io.config.names_per_step);
        self.merges.forget_leftovers(io.now());
    }
}
