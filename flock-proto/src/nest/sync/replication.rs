//! Replicates registry operations.
//!
//! Each nest pushes its own operations to all members in batches. Lost operations are found by
//! anti-entropy: two nests compare digests of their version vectors, and if these differ, the
//! vectors themselves. Each nest does this once a second with one member, and whenever a link
//! opens.
//!
//! A nest that lacks operations gets them from its peer's log. If the log doesn't go back far
//! enough, the nest compares its whole registry with the peer's instead, with one peer at a time.

use crate::collections::nest_map::NestMap;
use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::registry::{
    Change, Compared, Delta, Joined, Ranges, RangesWanted, Standing, Status, Vector,
};
use crate::wire::{Acked, Frame, Ops, OpsWanted};
use crate::{Event, NestId, NestState, Time};

/// Tracks this nest's requests for missing operations, and the peers whose records have diverged.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// When this nest last asked a peer for missing operations. `None` if they have arrived.
    requested_at: Option<Time>,
    /// When the running comparison of registries last made progress.
    last_progress: Time,
    /// Peers whose version vector matched this nest's at the last check, but whose records
    /// differed. The value is `true` once the divergence was reported. Reporting takes two such
    /// checks in a row, because reordered operations can cause a brief difference.
    diverged: NestMap<bool>,
}

impl Nest {
    /// If this nest has issued new operations, schedules a push of them.
    pub(crate) fn schedule_flush(&mut self) {
        if self.registry.last_dot().seq > self.sync.pushed {
            self.io.timers.advance(Timer::Flush, self.io.now() + self.io.config.batch_ops);
        }
    }

    /// Pushes this nest's new operations at once if there are many. Otherwise the log could drop
    /// the first ones before they are pushed.
    pub(crate) fn flush_many(&mut self) {
        if self.registry.last_dot().seq >= self.sync.pushed + self.io.config.push_ops {
            self.flush();
        }
    }

    /// Pushes new registry operations at once if nests have different species or labels. In such a
    /// flock, a start or stop can change a name's owner, and peers need the operation to find the
    /// new owner.
    pub(crate) fn flush_owner_changes(&mut self) {
        if !self.io.view().is_uniform() {
            self.flush();
        }
    }

    /// Pushes this nest's new operations to every member.
    pub(crate) fn flush(&mut self) {
        self.io.timers.stop(Timer::Flush);
        let upto = self.registry.last_dot().seq;
        if upto <= self.sync.pushed {
            return;
        }
        if self.io.view().others().next().is_none() {
            self.sync.pushed = upto;
            return;
        }
        let holder = self.next_holder();
        let members: Vec<NestId> = self.io.view().others().collect();
        while self.sync.pushed < upto {
            // `None` means that the log has already dropped these operations. The other nests will
            // notice that some are missing, and compare registries.
            let Some(delta) = self.registry.delta_to_push(self.sync.pushed) else { break };
            self.sync.pushed = delta.upto(self.io.id());
            self.push(&members, holder, delta);
        }
        if holder.is_some() {
            self.expect_ack();
        }
        self.sync.pushed = upto;
    }

    pub(crate) fn push(&mut self, members: &[NestId], holder: Option<NestId>, delta: Delta) {
        let upto = self.sync.pushed;
        let (mut lacking, ack) = (Vec::new(), self.requests.needs_all_acks());
        for &to in members {
            let sent = self.sync.sent.entry(to).or_default();
            // Skip nests that already got these operations piggybacked on a response. The exception
            // is a push that all members must acknowledge.
            if (std::mem::replace(sent, upto.max(*sent)) < upto || ack) && holder != Some(to) {
                lacking.push(to);
            }
        }
        if let Some(to) = holder {
            self.io.send(to, &Frame::Ops(Ops { delta: delta.clone(), ack: true }));
        }
        self.io.send_to_all(lacking, &Frame::Ops(Ops { delta, ack }));
    }

    /// Requests missing operations from nest `to`, by sending this nest's version vector.
    pub(crate) fn send_status(&mut self, to: NestId, answer: bool) {
        self.send_vector(to, answer, true);
    }

    /// Sends digests to nest `to`, to check whether both registries are equal. A short version
    /// vector is sent too, which saves a round trip if the registries differ.
    pub(crate) fn look_at(&mut self, to: NestId) {
        let vector = self.registry.vector();
        let short = (vector.len() <= self.io.config.short_vector).then(|| vector.clone());
        let wants = !self.is_catching_up();
        if wants && vector.is_empty() {
            // A peer that receives an empty version vector answers with all its operations, so this
            // counts as a request.
            self.sync.catch_up.requested_at = Some(self.io.now());
        }
        self.send_status_frame(to, short, true, wants);
    }

    /// Sends this nest's complete version vector. If `wants` is true, also requests missing
    /// operations.
    fn send_vector(&mut self, to: NestId, answer: bool, wants: bool) {
        let vector = Some(self.registry.vector().clone());
        if wants {
            self.sync.catch_up.requested_at = Some(self.io.now());
        }
        self.send_status_frame(to, vector, answer, wants);
    }

    fn send_status_frame(&mut self, to: NestId, vector: Option<Vector>, answer: bool, wants: bool) {
        let (known, digest) = (self.registry.vector_digest(), self.registry.digest());
        self.io.send(to, &Frame::Status(Status { known, digest, vector, answer, wants }));
    }

    /// Whether missing operations have been requested and are probably on their way.
    fn is_catching_up(&self) -> bool {
        self.registry.comparing_with().is_some()
            || self
                .sync
                .catch_up
                .requested_at
                .is_some_and(|at| self.io.now() < at + self.io.config.ask_every)
    }

    /// Runs anti-entropy with one member, and retries or abandons a stalled comparison of
    /// registries. Also runs the other background tasks that are due once a second.
    pub(crate) fn sync(&mut self) {
        self.io.timers.set(Timer::Sync, self.io.now() + self.io.config.sync_every);
        if let Some(peer) = self.registry.comparing_with() {
            if self.io.now() >= self.sync.catch_up.last_progress + self.io.config.compare_for {
                self.registry.forget_comparison(peer);
            } else if self.io.now() >= self.sync.catch_up.last_progress + self.io.config.sync_every
            {
                self.go_on_comparing(peer);
            }
        }
        let suspect = self.sync.catch_up.diverged.iter().find(|(_, told)| !**told);
        let with = suspect.map(|(&id, _)| id).or_else(|| self.next_to_look_at());
        if let Some(with) = with {
            self.look_at(with);
            self.send_reminders_digest(with, false);
        }
        self.retire_dead();
        self.io.compare_clocks();
        self.retry_checkpoints();
        self.maintain_demand();
    }

    /// Chooses the next member for anti-entropy. The digest doubles as a heartbeat, so this usually
    /// picks the link on which nothing was sent for the longest time. One time in four it picks a
    /// random member, so that members without a link are checked too.
    fn next_to_look_at(&mut self) -> Option<NestId> {
        if self.io.rng.one_in(4) {
            return self.io.rng.pick(&self.io.view().others().collect::<Vec<_>>()).copied();
        }
        let linked =
            self.io.peers().links.iter().filter(|(id, _)| self.io.view().member(**id).is_some());
        linked.min_by_key(|(_, link)| link.last_sent).map(|(id, _)| *id)
    }

    pub(crate) fn on_status(&mut self, from: NestId, status: Status) {
        self.agreement.note_knowledge(from, status.known);
        let standing = self.registry.standing(&status);
        if standing != Some(Standing::Diverged) {
            self.sync.catch_up.diverged.remove(&from);
        }
        match (&status.vector, standing) {
            (_, Some(Standing::Equal)) => self.note_known(from, None),
            (_, Some(Standing::Diverged)) => {
                self.note_known(from, None);
                self.on_divergence(from);
            }
            (Some(vector), Some(_)) => {
                self.note_known(from, Some(vector));
                self.exchange_missing(from, vector, &status);
            }
            // The digests differ, but don't show which nest lacks operations. Version vectors do.
            (None, _) | (_, None) => return self.send_vector(from, true, !self.is_catching_up()),
        }
        if status.answer && self.is_peer_leaving(from) {
            match standing {
                Some(Standing::Equal | Standing::Diverged) => {
                    self.send_status_frame(from, None, false, false);
                }
                _ => self.send_vector(from, false, !self.is_catching_up()),
            }
        }
    }

    /// Sends a nest the operations that it lacks, and requests those that are missing here.
    fn exchange_missing(&mut self, with: NestId, vector: &Vector, status: &Status) {
        if status.wants && !vector.covers_all(self.registry.vector()) {
            let delta = self.registry.delta_since(vector);
            self.send_missing(with, delta);
        }
        let after = self.registry.lacking(vector);
        if status.answer && !after.is_empty() && !self.is_catching_up() {
            self.sync.catch_up.requested_at = Some(self.io.now());
            self.io.send(with, &Frame::OpsWanted(OpsWanted { after }));
        }
    }

    /// Whether nest `from` is leaving. A leaving nest always needs a reply to its `Status` message,
    /// because it waits until all peers have its operations.
    fn is_peer_leaving(&self, from: NestId) -> bool {
        self.io.view().member(from).is_some_and(|m| m.state == NestState::Leaving)
    }

    fn send_missing(&mut self, to: NestId, delta: Option<Delta>) {
        match delta {
            Some(delta) => self.io.send(to, &Frame::Ops(Ops { delta, ack: false })),
            None => self.io.send(to, &Frame::Ranges(self.registry.opening(false, false))),
        }
    }

    pub(crate) fn on_ops_wanted(&mut self, from: NestId, wanted: &OpsWanted) {
        if let Some(&mine) = wanted.after.get(&self.io.id()) {
            self.sync.note_acked(from, mine);
        }
        let delta = self.registry.delta_after(&wanted.after);
        self.send_missing(from, delta);
    }

    pub(crate) fn on_ops(&mut self, from: NestId, ops: Ops) {
        let more = ops.delta.more();
        if !self.join(from, &ops.delta) {
            return;
        }
        if ops.ack {
            let seq = self.registry.vector().seq(from);
            self.io.send(from, &Frame::Acked(Acked { seq }));
        }
        if more {
            self.send_status(from, true);
        }
    }

    /// Applies operations that were received from another nest. Returns `false` if earlier
    /// operations are missing here, or if the received ones are invalid.
    pub(crate) fn join(&mut self, from: NestId, delta: &Delta) -> bool {
        match self.registry.join(delta) {
            Joined::Applied(changes) => {
                self.sync.catch_up.requested_at = None;
                self.on_changes(changes);
                self.remove_outdone();
                self.finish_early_ends();
                true
            }
            Joined::Gap => {
                // Every later delta from that nest will hit the same gap. Request the missing
                // operations only once.
                if !self.is_catching_up() {
                    self.send_status(from, true);
                }
                false
            }
            Joined::Bad(error) => {
                self.on_bad_ops(from, &error.to_string());
                false
            }
        }
    }

    fn remove_outdone(&mut self) {
        for change in self.registry.remove_outdone() {
            // Treat the removal as remote (`own = false`), because it only repeats another nest's
            // removal.
            self.on_change(change, false);
        }
    }

    pub(crate) fn on_ranges(&mut self, from: NestId, told: &Ranges) {
        let repairs = told.opening.as_ref().filter(|opening| opening.repair);
        if let Some(opening) = repairs {
            if told.known != self.registry.vector_digest() {
                // Skip the repair. The two version vectors are no longer equal, so the records may
                // differ simply because one nest is behind.
                return;
            }
            self.report_divergence(from);
            if opening.wanted {
                self.io.send(from, &Frame::Ranges(self.registry.opening(true, false)));
            }
        }
        let is_repair = self.registry.is_repairing() || repairs.is_some();
        let (changes, wanted) = match self.registry.compare(from, told) {
            Compared::Going(changes, wanted) => (changes, Some(wanted)),
            Compared::Done(changes) => (changes, None),
            Compared::Stray => return,
            Compared::Bad(error) => return self.on_bad_ops(from, &error.to_string()),
        };
        for change in changes {
            if self.matters(&change) {
                self.on_compared(change, is_repair);
            }
        }
        self.sync.catch_up.last_progress = self.io.now();
        match wanted {
            Some(Some(wanted)) => {
                self.io.send(from, &Frame::RangesWanted(wanted));
            }
            Some(None) => {}
            None => {
                self.io.counters.full_syncs += 1;
                self.on_comparison_done(from);
            }
        }
        self.remove_outdone();
        self.finish_early_ends();
    }

    pub(crate) fn on_ranges_wanted(&mut self, from: NestId, wanted: &RangesWanted) {
        match self.registry.ranges(wanted) {
            Ok(told) => {
                for ranges in told {
                    self.io.send(from, &Frame::Ranges(ranges));
                }
            }
            Err(error) => self.on_bad_ops(from, &error.to_string()),
        }
    }

    /// Requests the operations that are still missing after a full comparison of registries, from
    /// `peer` and from other nests that are ahead. The comparison covered only what `peer` had when
    /// it began.
    fn on_comparison_done(&mut self, peer: NestId) {
        self.sync.catch_up.requested_at = None;
        self.send_status(peer, true);
        let known = self.registry.vector();
        let ahead = self
            .agreement
            .sealed_vectors()
            .chain(self.joining.told_vectors())
            .filter(|(id, vector)| *id != peer && !known.covers_all(vector));
        let ahead: std::collections::BTreeSet<NestId> = ahead.map(|(id, _)| id).collect();
        for id in ahead {
            self.send_status(id, true);
        }
    }

    /// If this nest is comparing its registry with that of nest `with`, requests the remaining
    /// parts again.
    pub(crate) fn go_on_comparing(&mut self, with: NestId) {
        if self.registry.comparing_with() == Some(with)
            && let Some((_, wanted)) = self.registry.ranges_wanted()
        {
            self.io.send(with, &Frame::RangesWanted(wanted));
        }
    }

    /// Drops the replication state of a nest that is gone, so that missing operations are requested
    /// from another nest.
    pub(crate) fn forget_peer(&mut self, id: NestId) {
        self.sync.catch_up.diverged.remove(&id);
        self.sync.acked.remove(&id);
        self.sync.sent.remove(&id);
        if self.registry.comparing_with() == Some(id) {
            self.registry.forget_comparison(id);
            self.io.timers.set(Timer::Sync, self.io.now());
        }
        self.sync.catch_up.requested_at = None;
    }

    /// Records that nest `with` has the same version vector as this nest, but different records.
    /// Starts a repair if that happens at two checks in a row.
    fn on_divergence(&mut self, with: NestId) {
        if self.sync.catch_up.diverged.contains_key(&with) {
            self.report_divergence(with);
            // Send this at every check while the records differ, because the message may be lost.
            self.io.send(with, &Frame::Ranges(self.registry.opening(true, true)));
        } else {
            self.sync.catch_up.diverged.insert(with, false);
        }
    }

    fn report_divergence(&mut self, with: NestId) {
        if self.sync.catch_up.diverged.insert(with, true) != Some(true) {
            self.io.counters.repairs += 1;
            if let Some(nest) = self.io.peers().nest_name(with) {
                self.io.report(Event::Diverged { nest });
            }
        }
    }

    /// Handles a change that resulted from comparing registries.
    ///
    /// `is_repair` means that the two nests have the same operations but different records. A
    /// record that only this nest has is then ambiguous: the peer may have lost it, or this nest
    /// may have failed to remove it. If the bird still runs here, this nest restores the record.
    fn on_compared(&mut self, change: Change, is_repair: bool) {
        let lost = change.before.filter(|_| is_repair && change.after.is_none());
        let bird = self.ownership.bird(&change.name).filter(|bird| bird.is_alive());
        if let Some((birth, _)) = lost
            && let Some(record) = bird.map(|bird| bird.record(&change.name))
            && record.birth == birth
        {
            let stamp = self.io.stamp();
            let change = self.registry.re_add(&record, stamp);
            self.dirty.insert(change.name);
            return;
        }
        self.on_change(change, false);
    }

    fn on_bad_ops(&mut self, from: NestId, why: &str) {
        self.io.counters.bad_frames += 1;
        let from = self.io.peers().roster.card(from).map(|card| card.name.clone());
        self.io.report(Event::BadFrame { from, why: why.to_owned() });
    }
}
