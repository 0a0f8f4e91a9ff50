//! Replicates reminders. A nest pushes its changes to all members. Anti-entropy repairs lost
//! pushes: nests compare digests, and pull the buckets that differ. A nest pulls from one peer at a
//! time.

use std::collections::BTreeSet;

use crate::collections::nest_map::NestMap;
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::reminders::Reminders;
use crate::nest::reminders::digests::{BUCKETS, Id};
use crate::nest::reminders::pages::{fitting, page};
use crate::nest::replication::Replication;
use crate::registry::Registry;
use crate::wire::{Frame, ReminderEntry, RemindersDigest, RemindersWanted};
use crate::{BirdName, Event, NestId, NestState, Time, View, wire};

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
}

#[derive(Debug, Default)]
struct Pull {
    next_bucket: u16,
    /// Where to go on within `next_bucket`.
    resume: Option<Id>,
    urgent: bool,
}

impl Reminders {
    pub(super) fn reminder_peers(peers: &Peers) -> impl Iterator<Item = &crate::Member> {
        peers.view.members().iter().filter(|member| member.id != peers.id)
    }

    /// Whether this nest's replica of the reminders is up to date. False while this nest still has
    /// to pull reminders from a member and that pull is marked `urgent`, as it is after birds have
    /// changed owners.
    pub(crate) fn knows_all_reminders(&self, view: &View) -> bool {
        !self.sync.pulls.iter().any(|(id, pull)| pull.urgent && view.member(*id).is_some())
    }

    /// Stores a change, and schedules its push.
    pub(super) fn write(&mut self, now: Time, entry: ReminderEntry) {
        self.map.merge(entry.clone(), now);
        self.sync.outbox.push(entry);
    }

    #[inline]
    pub(crate) fn push(&mut self, io: &mut Io, registry: &Registry, replication: &mut Replication) {
        if self.sync.outbox.is_empty() {
            return;
        }
        // Push registry operations first: peers reject a reminder if they lack its bird's record.
        replication.flush(io, registry);
        let peers: Vec<NestId> = io.view().others().collect();
        let outbox = std::mem::take(&mut self.sync.outbox);
        let mut rest = outbox.as_slice();
        while !rest.is_empty() && !peers.is_empty() {
            let batch;
            (batch, rest) = rest.split_at(fitting(rest.iter()));
            let push = wire::Reminders { entries: batch.to_vec(), ..wire::Reminders::default() };
            io.send_to_all(peers.iter().copied(), &Frame::Reminders(push));
        }
    }

    /// Merges the reminders that a peer has sent. Returns the birds that have lost a reminder, or
    /// got a mark.
    pub(crate) fn receive(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        replication: &mut Replication,
        from: NestId,
        frame: wire::Reminders,
    ) -> Vec<BirdName> {
        let mut changed = Vec::new();
        let mut has_records = true;
        for entry in frame.entries {
            let (bird, is_known) = (entry.bird.clone(), registry.covers(entry.birth));
            has_records &= is_known;

            let affects_sleep = !entry.is_live() || entry.is_mark;
            if self.merge(io.now(), registry, entry) && affects_sleep {
                changed.push(bird);
            }
        }
        if !has_records {
            replication.request_ops(io, registry, from);
            return changed;
        }
        if let Some(number) = frame.ack {
            io.send(from, &Frame::RemindersStored(number));
        }
        let sync = &mut self.sync;
        if frame.page.is_some() && sync.asked.0 == from {
            sync.asked.1 = io.now();
        }
        if let Some((first, next)) = frame.page
            && let Some(pull) = sync.pulls.get_mut(&from).filter(|pull| pull.next_bucket == first)
        {
            (pull.next_bucket, pull.resume) = (next, frame.resume);
            if next <= first && frame.resume.is_none() {
                sync.pulls.remove(&from);
            }
        }
        changed
    }

    pub(crate) fn send_digest(&self, io: &mut Io, to: NestId, urgent: bool) {
        if !self.map.is_empty() {
            let digest = self.map.digests().total;
            io.send(to, &Frame::RemindersDigest(RemindersDigest { digest, urgent }));
        }
    }

    /// If this bird has reminders, asks all linked peers to pull the reminders that they lack.
    ///
    /// Call this after restoring a bird's record, and before sending the record to peers. Otherwise
    /// the owner could receive the record without the reminders, and remove the idle bird again.
    pub(crate) fn announce(&self, io: &mut Io, name: &crate::BirdName) {
        if self.has_reminders(name) {
            for peer in io.peers().linked().collect::<Vec<_>>() {
                self.send_digest(io, peer, true);
            }
        }
    }

    /// Merges a reminder or tombstone from a peer. If a name was reused, the old bird's tombstone
    /// must not delete the new bird's reminder.
    pub(crate) fn merge(&mut self, now: Time, registry: &Registry, entry: ReminderEntry) -> bool {
        let is_alive = |entry: &ReminderEntry| registry.is_alive(&entry.bird, entry.birth);
        let other =
            self.map.get(&entry.bird, &entry.key).filter(|other| other.birth != entry.birth);
        match (is_alive(&entry), other.map(is_alive)) {
            (false, Some(true)) => return false,
            // Reject a reminder if its bird isn't in the registry. The bird's record may just be
            // delayed, but then anti-entropy delivers the reminder again later.
            (false, _) if entry.is_live() => return false,
            (true, Some(false)) => self.map.remove(&entry),
            _ => {}
        }
        self.map.merge(entry, now)
    }

    pub(crate) fn on_digest(&mut self, peers: &Peers, from: NestId, theirs: RemindersDigest) {
        let Some(card) = peers.roster.card(from) else { return };
        let pulls = &mut self.sync.pulls;
        let differs = theirs.digest != self.map.digests().total;
        if differs && theirs.urgent {
            // Restart any pull in progress: it may already be past the bucket that differs.
            pulls.insert(from, Pull { urgent: true, ..Pull::default() });
        } else if differs || card.state == NestState::Leaving {
            // Pull from a leaving nest even if the digests match. The pull tells that nest that its
            // reminders are replicated, and it waits for this before it leaves.
            pulls.entry(from).or_default();
        } else {
            pulls.remove(&from);
        }
    }

    /// Pulls the next page of reminders from a peer, round-robin. Does nothing while a pull request
    /// is in flight.
    #[inline]
    pub(super) fn pull(&mut self, io: &mut Io) {
        let sync = &mut self.sync;
        let (last, until) = sync.asked;
        if sync.pulls.is_empty() || (io.now() < until && sync.pulls.contains_key(&last)) {
            return;
        }
        sync.pulls.retain(|id, _| io.peers().is_present(*id));
        let Some((&peer, pull)) = sync.pulls.iter().min_by_key(|(id, _)| **id <= last) else {
            return;
        };
        let &Pull { next_bucket: from, resume, .. } = pull;
        sync.asked = (peer, io.now() + io.config.retry_every);
        let ours = self.map.digests();
        let digests = (from..BUCKETS).map(|bucket| (bucket, ours.of(bucket)));
        let digests = digests.filter(|(_, digest)| *digest != 0).collect();
        let wanted = RemindersWanted { from, digests, resume };
        io.send(peer, &Frame::RemindersWanted(wanted));
    }

    pub(crate) fn on_wanted(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        replication: &mut Replication,
        from: NestId,
        wanted: &RemindersWanted,
    ) {
        let page = page(&self.map, wanted);
        if wanted.from >= BUCKETS && io.state() == NestState::Leaving {
            self.sync.handed_to.insert(from);
        }
        replication.flush(io, registry);
        io.send(from, &Frame::Reminders(page));
    }

    /// Reports the reminders that end with this nest. Call it when the nest has left.
    pub(crate) fn report_lost_reminders(&self, io: &mut Io) {
        let count = self.reminder_count();
        if count > 0
            && Self::reminder_peers(io.peers()).all(|member| member.state == NestState::Leaving)
        {
            io.report(Event::RemindersLost { count });
        }
    }

    /// The members that must still pull the reminders of this leaving nest.
    pub(crate) fn lacking_reminders(&self, peers: &Peers) -> Vec<NestId> {
        let staying = Self::reminder_peers(peers)
            .filter(|member| member.state == NestState::Up)
            .map(|member| member.id);
        staying.filter(|id| self.map.count() > 0 && !self.sync.handed_to.contains(id)).collect()
    }
}
