//! Replicates reminders. A nest pushes its changes to all members. Anti-entropy repairs lost
//! pushes: nests compare digests, and pull the buckets that differ. A nest pulls from one peer at a
//! time.

use std::collections::BTreeSet;

use crate::collections::nest_map::NestMap;
use crate::nest::Nest;
use crate::nest::demand::reminder_digests::{BUCKETS, Id};
use crate::nest::demand::reminder_pages::{fitting, page};
use crate::wire::{Frame, ReminderEntry, Reminders, RemindersDigest, RemindersWanted};
use crate::{Event, Features, NestId, NestState, Time};

#[derive(Debug, Default)]
pub(super) struct ReminderSync {
    /// Changes that haven't been pushed yet.
    outbox: Vec<ReminderEntry>,
    /// The peers whose reminders differ from this nest's.
    pulls: NestMap<Pull>,
    /// The peer that received the last pull request, and the request's deadline. After the
    /// deadline, the next peer is asked.
    asked: (NestId, Time),
    /// The members that have pulled all reminders from this nest. Used only while this nest is
    /// leaving.
    handed_to: BTreeSet<NestId>,
    /// The members for which [`Event::ReminderValuesUnsupported`] was reported.
    reported: BTreeSet<NestId>,
}

#[derive(Debug, Default)]
struct Pull {
    next_bucket: u16,
    /// Where to go on within `next_bucket`.
    resume: Option<Id>,
    urgent: bool,
    /// Whether both nests support values.
    with_values: bool,
}

impl Nest {
    /// The other members that replicate reminders.
    pub(super) fn reminder_peers(&self) -> impl Iterator<Item = &crate::Member> {
        self.io.view().members().iter().filter(|it| it.id != self.io.id() && it.profile.is_some())
    }

    pub(super) fn supports_values(&self, peer: NestId) -> bool {
        self.io.peers().features_of(peer).has(Features::REMINDER_VALUES)
    }

    /// Reports, once for each, the members that hold only placeholders of some reminders.
    pub(super) fn report_members_without_values(&mut self) {
        self.demand.sync.reported.retain(|id| self.io.view().member(*id).is_some());
        if !self.demand.map.has_values() {
            return;
        }
        let peers = self.reminder_peers().filter(|it| {
            self.io.peers().features_of(it.id) != Features::NONE && !self.supports_values(it.id)
        });
        for (id, name) in peers.map(|it| (it.id, it.name.clone())).collect::<Vec<_>>() {
            if self.demand.sync.reported.insert(id) {
                self.io.report(Event::ReminderValuesUnsupported(name));
            }
        }
    }

    /// Whether this nest's replica of the reminders is up to date. False while this nest still has
    /// to pull reminders from a member and that pull is marked `urgent`, as it is after birds have
    /// changed owners.
    pub(super) fn knows_all_reminders(&self) -> bool {
        !self
            .demand
            .sync
            .pulls
            .iter()
            .any(|(id, pull)| pull.urgent && self.io.view().member(*id).is_some())
    }

    /// Stores a change, and schedules its push.
    pub(super) fn write_reminder(&mut self, entry: ReminderEntry) {
        self.demand.map.merge(entry.clone(), self.io.now());
        self.demand.sync.outbox.push(entry);
    }

    pub(crate) fn push_reminders(&mut self) {
        if self.demand.sync.outbox.is_empty() {
            return;
        }
        // Push registry operations first: peers reject a reminder if they lack its bird's record.
        self.replication.flush(&mut self.io, &self.registry);
        let (new, old): (Vec<NestId>, Vec<NestId>) =
            self.reminder_peers().map(|it| it.id).partition(|&id| self.supports_values(id));
        let outbox = std::mem::take(&mut self.demand.sync.outbox);
        for (peers, with_values) in [(new, true), (old, false)] {
            let mut rest = outbox.as_slice();
            while !rest.is_empty() && !peers.is_empty() {
                let batch;
                (batch, rest) = rest.split_at(fitting(rest.iter()));
                let entries = batch.iter().map(|it| it.for_peer(with_values)).collect();
                let push = Reminders { entries, ..Reminders::default() };
                self.io.send_to_all(peers.iter().copied(), &Frame::Reminders(push));
            }
        }
    }

    pub(crate) fn on_reminders(&mut self, from: NestId, frame: Reminders) {
        let mut has_records = true;
        for entry in frame.entries {
            let (bird, is_known) = (entry.bird.clone(), self.registry.covers(entry.birth));
            has_records &= is_known;

            let is_deletion = !entry.is_live();
            if self.merge_reminder(entry) && is_deletion && self.is_asleep(&bird) {
                self.dirty.insert(bird);
            }
        }
        if !has_records {
            return self.replication.request_ops(&mut self.io, &self.registry, from);
        }
        if let Some(number) = frame.ack {
            self.io.send(from, &Frame::RemindersStored(number));
        }
        let sync = &mut self.demand.sync;
        if frame.page.is_some() && sync.asked.0 == from {
            sync.asked.1 = self.io.now();
        }
        if let Some((first, next)) = frame.page
            && let Some(pull) = sync.pulls.get_mut(&from).filter(|pull| pull.next_bucket == first)
        {
            (pull.next_bucket, pull.resume) = (next, frame.resume);
            if next <= first && frame.resume.is_none() {
                sync.pulls.remove(&from);
            }
        }
    }

    pub(crate) fn send_reminders_digest(&mut self, to: NestId, urgent: bool) {
        if !self.demand.map.is_empty() && self.io.peers().profile_of(to).is_some() {
            let (map, features) = (&self.demand.map, self.io.config.features);
            let digest = map.digests(false).total;
            let with_values =
                features.has(Features::REMINDER_VALUES).then_some(map.digests(true).total);
            self.io
                .send(to, &Frame::RemindersDigest(RemindersDigest { digest, with_values, urgent }));
        }
    }

    /// If this bird has reminders, asks all linked peers to pull the reminders that they lack.
    ///
    /// Call this after restoring a bird's record, and before sending the record to peers. Otherwise
    /// the owner could receive the record without the reminders, and remove the idle bird again.
    pub(crate) fn announce_reminders(&mut self, name: &crate::BirdName) {
        if self.has_reminders(name) {
            for peer in self.io.peers().linked().collect::<Vec<_>>() {
                self.send_reminders_digest(peer, true);
            }
        }
    }

    /// Merges a reminder or tombstone from a peer. If a name was reused, the old bird's tombstone
    /// must not delete the new bird's reminder.
    fn merge_reminder(&mut self, entry: ReminderEntry) -> bool {
        let is_alive = |it: &ReminderEntry| self.registry.is_alive(&it.bird, it.birth);
        let other =
            self.demand.map.get(&entry.bird, &entry.key).filter(|it| it.birth != entry.birth);
        match (is_alive(&entry), other.map(is_alive)) {
            (false, Some(true)) => return false,
            // Reject a reminder if its bird isn't in the registry. The bird's record may just be
            // delayed, but then anti-entropy delivers the reminder again later.
            (false, _) if entry.is_live() => return false,
            // An old nest has passed the placeholder on to the winner of a name conflict. This nest
            // will do the same with the reminder itself, once it has learnt of the winner.
            (true, Some(true))
                if entry.is_placeholder() && other.is_some_and(|it| it.value.is_some()) =>
            {
                return false;
            }
            (true, Some(false)) => self.demand.map.remove(&entry),
            _ => {}
        }
        self.demand.map.merge(entry, self.io.now())
    }

    pub(crate) fn on_reminders_digest(&mut self, from: NestId, theirs: RemindersDigest) {
        let Some(card) = self.io.peers().roster.card(from) else { return };
        let pulls = &mut self.demand.sync.pulls;
        // The frame itself says which digests to compare. The peer's features may not be known yet.
        let full =
            theirs.with_values.filter(|_| self.io.config.features.has(Features::REMINDER_VALUES));
        let with_values = full.is_some();
        let differs = full.unwrap_or(theirs.digest) != self.demand.map.digests(with_values).total;
        if differs && theirs.urgent {
            // Restart any pull in progress: it may already be past the bucket that differs.
            pulls.insert(from, Pull { urgent: true, with_values, ..Pull::default() });
        } else if differs || card.state == NestState::Leaving {
            // Pull from a leaving nest even if the digests match. The pull tells that nest that its
            // reminders are replicated, and it waits for this before it leaves.
            pulls.entry(from).or_default().with_values = with_values;
        } else {
            pulls.remove(&from);
        }
    }

    /// Pulls the next page of reminders from a peer, round-robin. Does nothing while a pull request
    /// is in flight.
    pub(super) fn pull_reminders(&mut self) {
        let sync = &mut self.demand.sync;
        let (last, until) = sync.asked;
        if sync.pulls.is_empty() || (self.io.now() < until && sync.pulls.contains_key(&last)) {
            return;
        }
        sync.pulls.retain(|id, _| self.io.peers().is_present(*id));
        let Some((&peer, pull)) = sync.pulls.iter().min_by_key(|(id, _)| **id <= last) else {
            return;
        };
        let &Pull { next_bucket: from, resume, with_values, .. } = pull;
        sync.asked = (peer, self.io.now() + self.io.config.retry_every);
        let ours = self.demand.map.digests(with_values);
        let digests = (from..BUCKETS).map(|bucket| (bucket, ours.of(bucket)));
        let digests = digests.filter(|(_, digest)| *digest != 0).collect();
        let wanted = RemindersWanted { from, digests, with_values, resume };
        self.io.send(peer, &Frame::RemindersWanted(wanted));
    }

    pub(crate) fn on_reminders_wanted(&mut self, from: NestId, wanted: &RemindersWanted) {
        let page = page(&self.demand.map, wanted);
        if wanted.from >= BUCKETS && self.io.state() == NestState::Leaving {
            self.demand.sync.handed_to.insert(from);
        }
        self.replication.flush(&mut self.io, &self.registry);
        self.io.send(from, &Frame::Reminders(page));
    }

    /// Reports the reminders that end with this nest. Call it when the nest has left.
    pub(crate) fn report_lost_reminders(&mut self) {
        let count = self.demand.map.count();
        if count > 0 && self.reminder_peers().all(|it| it.state == NestState::Leaving) {
            self.io.report(Event::RemindersLost { count });
        }
    }

    /// The members that must still pull the reminders of this leaving nest.
    pub(crate) fn lacking_reminders(&self) -> Vec<NestId> {
        let staying = self.reminder_peers().filter(|it| it.state == NestState::Up).map(|it| it.id);
        staying
            .filter(|id| self.demand.map.count() > 0 && !self.demand.sync.handed_to.contains(id))
            .collect()
    }
}
