//! Finds and fetches the registry operations that a push hasn't delivered.
//!
//! Two nests compare digests of their version vectors, and if these differ, the vectors themselves.
//! Each nest does this once a second with one member, and whenever a link opens.
//!
//! A nest that lacks operations gets them from its peer's log. If the log doesn't go back far
//! enough, the nest compares its whole registry with the peer's instead, with one peer at a time.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::collections::nest_map::NestMap;
use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::nest::replication::Replication;
use crate::registry::{
    Change, Changes, Compared, Delta, Joined, Ranges, RangesWanted, Registry, Status, SyncState,
    Vector,
};
use crate::wire::{Frame, Ops, OpsWanted};
use crate::{Config, Event, NestId, NestState, Time, View};

/// How long the records of two nests with equal version vectors must differ before they are
/// repaired. A delta or an unfinished comparison can bring records ahead of their operations.
const REPAIR_AFTER: Duration = Duration::from_secs(4);

/// A delta of at least this many bytes counts as large, because encoding many of them would stall the nest.
const LARGE_DELTA: usize = 32 << 10;

/// Tracks this nest's requests for missing operations, and the peers whose records have diverged.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// When this nest last asked a peer for missing operations. `None` if they have arrived.
    requested_at: Option<Time>,
    /// When the running comparison of registries last made progress.
    last_progress: Time,
    /// Peers whose version vector matched this nest's at the last check, but whose records
    /// differed. The value is the time of the next check, and [`Time::NEVER`] once the divergence
    /// was reported.
    diverged: NestMap<Time>,
}

/// What one step of a comparison of registries has found.
#[derive(Debug)]
pub(crate) struct Difference {
    pub(crate) changes: Vec<Change>,
    /// True if both nests have the same operations, but different records.
    pub(crate) is_repair: bool,
    pub(crate) next: Next,
}

/// How a comparison of registries goes on.
#[derive(Debug)]
pub(crate) enum Next {
    /// With the ranges to ask for, unless the answer to the last request is incomplete.
    Going(Option<RangesWanted>),
    Done,
}

impl Replication {
    /// Requests missing operations from nest `to`, by sending this nest's version vector.
    pub(crate) fn request_ops(&mut self, io: &mut Io, registry: &Registry, to: NestId) {
        self.send_vector(io, registry, to, true, true);
    }

    /// Requests missing operations from nest `to`, unless an earlier request is still pending. Call this when a frame
    /// refers to operations that this nest lacks, because thousands of further frames may refer to them, too.
    pub(crate) fn request_ops_once(&mut self, io: &mut Io, registry: &Registry, to: NestId) {
        if !self.is_catching_up(io.now(), &io.config, registry) {
            self.request_ops(io, registry, to);
        }
    }

    /// Sends digests to nest `to`, to check whether both registries are equal. A short version
    /// vector is sent too, which saves a round trip if the registries differ.
    pub(crate) fn send_digests(&mut self, io: &mut Io, registry: &Registry, to: NestId) {
        let vector = registry.vector();
        let short = (vector.len() <= io.config.short_vector).then(|| vector.clone());
        let wants = !self.is_catching_up(io.now(), &io.config, registry);
        if wants && vector.is_empty() {
            // A peer that receives an empty version vector answers with all its operations, so this
            // counts as a request.
            self.catch_up.requested_at = Some(io.now());
        }
        Self::send_status_frame(io, registry, to, short, true, wants);
    }

    /// Sends this nest's complete version vector. If `wants` is true, also requests missing
    /// operations.
    fn send_vector(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        to: NestId,
        answer: bool,
        wants: bool,
    ) {
        let vector = Some(registry.vector().clone());
        if wants {
            self.catch_up.requested_at = Some(io.now());
        }
        Self::send_status_frame(io, registry, to, vector, answer, wants);
    }

    fn send_status_frame(
        io: &mut Io,
        registry: &Registry,
        to: NestId,
        vector: Option<Vector>,
        answer: bool,
        wants: bool,
    ) {
        let (known, digest) = (registry.vector_digest(), registry.digest());
        io.send(to, &Frame::Status(Status { known, digest, vector, answer, wants }));
    }

    /// Whether missing operations have been requested and are probably on their way.
    fn is_catching_up(&self, now: Time, config: &Config, registry: &Registry) -> bool {
        registry.comparing_with().is_some()
            || self.catch_up.requested_at.is_some_and(|at| now < at + config.ask_every)
    }

    /// Runs anti-entropy with one member, and returns that member. Also retries or abandons a
    /// stalled comparison of registries.
    pub(crate) fn anti_entropy(&mut self, io: &mut Io, registry: &mut Registry) -> Option<NestId> {
        if let Some(peer) = registry.comparing_with() {
            if io.now() >= self.catch_up.last_progress + io.config.compare_for {
                registry.forget_comparison(peer);
            } else if io.now() >= self.catch_up.last_progress + io.config.sync_every {
                Self::go_on_comparing(io, registry, peer);
            }
        }
        let suspect = self.catch_up.diverged.iter().find(|(_, due)| **due <= io.now());
        let with = suspect.map(|(&id, _)| id).or_else(|| Self::next_partner(io))?;
        self.send_digests(io, registry, with);
        Some(with)
    }

    /// Chooses the next member for anti-entropy. The digest doubles as a heartbeat, so this usually
    /// picks the link on which nothing was sent for the longest time. One time in four it picks a
    /// random member, so that members without a link are checked too.
    fn next_partner(io: &mut Io) -> Option<NestId> {
        if io.rng.one_in(4) {
            return io.rng.pick(&io.view().others().collect::<Vec<_>>()).copied();
        }
        let linked = io.peers().links.iter().filter(|(id, _)| io.view().member(**id).is_some());
        linked.min_by_key(|(_, link)| link.last_sent).map(|(id, _)| *id)
    }

    pub(crate) fn on_status(
        &mut self,
        io: &mut Io,
        registry: &mut Registry,
        from: NestId,
        status: Status,
    ) {
        let sync_state = registry.sync_state(&status);
        if sync_state != Some(SyncState::Diverged) {
            self.catch_up.diverged.remove(&from);
        }
        match (&status.vector, sync_state) {
            (_, Some(SyncState::Equal)) => self.note_known(io.peers(), registry, from, None),
            (_, Some(SyncState::Diverged)) => {
                self.note_known(io.peers(), registry, from, None);
                self.on_divergence(io, registry, from);
            }
            (Some(vector), Some(_)) => {
                self.note_known(io.peers(), registry, from, Some(vector));
                self.exchange_missing(io, registry, from, vector, &status);
            }
            // The digests differ, but don't show which nest lacks operations. Version vectors do.
            (None, _) | (_, None) => {
                return self.send_vector(
                    io,
                    registry,
                    from,
                    true,
                    !self.is_catching_up(io.now(), &io.config, registry),
                );
            }
        }
        if status.answer && Self::is_peer_leaving(io.view(), from) {
            match sync_state {
                Some(SyncState::Equal | SyncState::Diverged) => {
                    Self::send_status_frame(io, registry, from, None, false, false);
                }
                _ => self.send_vector(
                    io,
                    registry,
                    from,
                    false,
                    !self.is_catching_up(io.now(), &io.config, registry),
                ),
            }
        }
    }

    /// Sends a nest the operations that it lacks, and requests those that are missing here.
    fn exchange_missing(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        with: NestId,
        vector: &Vector,
        status: &Status,
    ) {
        if status.wants && !vector.covers_all(registry.vector()) {
            Self::send_missing(io, registry, with, || registry.delta_since(vector));
        }
        let after = registry.lacking(vector);
        if status.answer
            && !after.is_empty()
            && !self.is_catching_up(io.now(), &io.config, registry)
        {
            self.catch_up.requested_at = Some(io.now());
            io.send(with, &Frame::OpsWanted(OpsWanted { after }));
        }
    }

    /// Whether nest `from` is leaving. A leaving nest always needs a reply to its `Status` message,
    /// because it waits until all peers have its operations.
    fn is_peer_leaving(view: &View, from: NestId) -> bool {
        view.member(from).is_some_and(|m| m.state == NestState::Leaving)
    }

    /// Sends nest `to` the operations that it lacks, unless it has already got a large delta in this step. While this
    /// nest works off a backlog, one step can contain hundreds of requests for the same operations. A peer whose request
    /// is ignored asks again later.
    fn send_missing(
        io: &mut Io,
        registry: &Registry,
        to: NestId,
        delta: impl FnOnce() -> Option<Delta>,
    ) {
        if io.served.contains(&to) {
            return;
        }
        match delta() {
            Some(delta) => {
                io.served.extend((delta.len() >= LARGE_DELTA).then_some(to));
                io.send(to, &Frame::Ops(Ops { delta, ack: false }));
            }
            None => io.send(to, &Frame::Ranges(registry.opening(false, false))),
        }
    }

    pub(crate) fn on_ops_wanted(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        from: NestId,
        wanted: &OpsWanted,
    ) {
        if let Some(&mine) = wanted.after.get(&io.id()) {
            self.note_acked(from, mine);
        }
        Self::send_missing(io, registry, from, || registry.delta_after(&wanted.after));
    }

    /// Applies operations that were received from another nest. Returns `None` if earlier
    /// operations are missing here, or if the received ones are invalid.
    pub(crate) fn apply_delta<'d>(
        &mut self,
        io: &mut Io,
        registry: &mut Registry,
        from: NestId,
        delta: &'d Delta,
    ) -> Option<Changes<'d>> {
        match registry.join(delta) {
            Joined::Applied(changes) => {
                self.catch_up.requested_at = None;
                Some(changes)
            }
            Joined::Gap => {
                self.request_ops_once(io, registry, from);
                None
            }
            Joined::Bad(error) => {
                Self::on_bad_ops(io, from, &error.to_string());
                None
            }
        }
    }

    pub(crate) fn on_ranges_wanted(
        io: &mut Io,
        registry: &Registry,
        from: NestId,
        wanted: &RangesWanted,
    ) {
        match registry.ranges(wanted) {
            Ok(ranges) => {
                for ranges in ranges {
                    io.send(from, &Frame::Ranges(ranges));
                }
            }
            Err(error) => Self::on_bad_ops(io, from, &error.to_string()),
        }
    }

    pub(crate) fn go_on_comparing(io: &mut Io, registry: &mut Registry, with: NestId) {
        if registry.comparing_with() == Some(with)
            && let Some((_, wanted)) = registry.ranges_wanted()
        {
            io.send(with, &Frame::RangesWanted(wanted));
        }
    }

    /// Drops the replication state of a nest that is gone, so that missing operations are requested
    /// from another nest.
    pub(crate) fn forget_peer(&mut self, io: &mut Io, registry: &mut Registry, id: NestId) {
        self.catch_up.diverged.remove(&id);
        self.acked.remove(&id);
        self.sent.remove(&id);
        if registry.comparing_with() == Some(id) {
            registry.forget_comparison(id);
            io.timers.set(Timer::Sync, io.now());
        }
        self.catch_up.requested_at = None;
    }

    /// Records that nest `with` has the same version vector as this nest, but different records.
    /// Starts a repair if that has lasted for [`REPAIR_AFTER`].
    fn on_divergence(&mut self, io: &mut Io, registry: &Registry, with: NestId) {
        let due = *self.catch_up.diverged.entry(with).or_insert(io.now() + REPAIR_AFTER);
        if due <= io.now() || due == Time::NEVER {
            self.report_divergence(io, with);
            // Send this at every check while the records differ, because the message may be lost.
            io.send(with, &Frame::Ranges(registry.opening(true, true)));
        }
    }

    fn report_divergence(&mut self, io: &mut Io, with: NestId) {
        if self.catch_up.diverged.insert(with, Time::NEVER) != Some(Time::NEVER) {
            io.counters.repairs += 1;
            if let Some(nest) = io.peers().nest_name(with) {
                io.report(Event::Diverged { nest });
            }
        }
    }

    fn on_bad_ops(io: &mut Io, from: NestId, why: &str) {
        io.counters.bad_frames += 1;
        let from = io.peers().roster.card(from).map(|card| card.name.clone());
        io.report(Event::BadFrame { from, why: why.to_owned() });
    }

    /// Compares a part of the registry with that of nest `from`. If that has an effect, the caller
    /// must handle the changes and then call [`continue_comparison`](Self::continue_comparison).
    pub(crate) fn compare(
        &mut self,
        io: &mut Io,
        registry: &mut Registry,
        from: NestId,
        ranges: &Ranges,
    ) -> Option<Difference> {
        let repairs = ranges.opening.as_ref().filter(|opening| opening.repair);
        if let Some(opening) = repairs {
            if ranges.known != registry.vector_digest() {
                // Skip the repair. The two version vectors are no longer equal, so the records may
                // differ simply because one nest is behind.
                return None;
            }
            self.report_divergence(io, from);
            if opening.wanted {
                io.send(from, &Frame::Ranges(registry.opening(true, false)));
            }
        }
        let is_repair = registry.is_repairing() || repairs.is_some();
        let (changes, next) = match registry.compare(from, ranges) {
            Compared::Going(changes, wanted) => (changes, Next::Going(wanted)),
            Compared::Done(changes) => (changes, Next::Done),
            Compared::Ignored => return None,
            Compared::Bad(error) => {
                Self::on_bad_ops(io, from, &error.to_string());
                return None;
            }
        };
        Some(Difference { changes, is_repair, next })
    }

    /// Asks for the next part of a comparison. `vectors` are the version vectors that other nests
    /// have reported.
    pub(crate) fn continue_comparison<'a>(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        from: NestId,
        next: Next,
        vectors: impl Iterator<Item = (NestId, &'a Vector)>,
    ) {
        self.catch_up.last_progress = io.now();
        match next {
            Next::Going(Some(wanted)) => io.send(from, &Frame::RangesWanted(wanted)),
            Next::Going(None) => {}
            Next::Done => {
                io.counters.full_syncs += 1;
                self.on_comparison_done(io, registry, from, vectors);
            }
        }
    }

    /// Requests the operations that are still missing after a full comparison of registries, from
    /// `peer` and from other nests that are ahead. The comparison covered only what `peer` had when
    /// it began.
    fn on_comparison_done<'a>(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        peer: NestId,
        vectors: impl Iterator<Item = (NestId, &'a Vector)>,
    ) {
        self.catch_up.requested_at = None;
        self.request_ops(io, registry, peer);
        let known = registry.vector();
        let ahead = vectors.filter(|(id, vector)| *id != peer && !known.covers_all(vector));
        let ahead: BTreeSet<NestId> = ahead.map(|(id, _)| id).collect();
        for id in ahead {
            self.request_ops(io, registry, id);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::SpeciesId;
    use crate::nest::io::testing::bird;
    use crate::nest::replication::anti_entropy::*;

    #[test]
    fn a_peer_gets_one_large_delta_in_each_step() {
        let mut io = Io::with_peers(1, Config::default());
        let mut registry = io.registry();
        for number in 0..5_000 {
            registry.start(&bird(&format!("bird-{number}")), SpeciesId(1), &[], number, io.stamp());
        }
        let wanted = OpsWanted { after: [(io.id(), 0)].into() };
        let mut replication = Replication::default();
        let sent = [(); 2].map(|()| {
            io.begin_step();
            (0..3).for_each(|_| replication.on_ops_wanted(&mut io, &registry, NestId(1), &wanted));
            io.sent().len()
        });
        assert_eq!(sent, [1, 1]);
    }
}
