//! Executes requests to stop a bird, or to undo its start.

use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::nest::requests::owner::{Key, Stage};
use crate::registry::StartedBy;
use crate::wire::Outcome;
use crate::{BirdName, Cause, Dot, Hlc};

/// A margin for comparing a copied record's timestamp with that of a stop request. Each copy by
/// `Registry::change_needs` raises the timestamp by 1, which must not make the bird look younger.
const ADDED_BY_COPIES: u64 = 8;

impl Birds {
    /// Executes a stop request. Removes the bird's record if `removes` is true.
    ///
    /// `again` is true for a retry. The first attempt may already have removed the record, so a
    /// retry doesn't fail if the record is missing. It succeeds as soon as no nest runs the bird.
    pub(super) fn decide_stop(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        key: Key,
        removes: bool,
        again: bool,
    ) {
        if removes && self.begin_stop(io, name, key) {
            return;
        }
        let change = if removes { self.registry.remove(name, Cause::Stopped) } else { None };
        let op = change.map(|change| {
            self.on_own_change(io, [change]);
            self.registry.last_dot()
        });
        if op.is_some() || again {
            // The removal must be replicated before the answer is sent. If an earlier attempt
            // removed the record, that operation's ID is unknown here. Wait for this nest's latest
            // operation instead, which covers all its earlier ones.
            let last = Some(self.registry.last_dot()).filter(|last| last.seq > 0);
            self.requests.wait(&mut self.dirty, name, key, Stage::Ending(op.or(last)));
        } else {
            self.answer(io, name, key, Outcome::NoSuchBird, None);
        }
    }

    /// Executes a pending stop request again if the record's "stopping" mark is gone. A concurrent
    /// registry operation may have overwritten the mark.
    pub(super) fn check_stop(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        hash: u64,
        key: Key,
        birth: Dot,
    ) {
        if self.may_decide(name, hash) {
            self.decide_stop(io, name, key, self.is_winner(name, birth), true);
        }
    }

    /// Whether the current bird of this name was started after `made`, the time of a stop request.
    ///
    /// A retried stop request must not stop such a bird: the first attempt may have succeeded, and
    /// somebody may have reused the name since. The registry keeps no trace of the first attempt,
    /// so only the timestamps can tell.
    pub(super) fn is_younger(&self, io: &Io, name: &BirdName, made: Hlc) -> bool {
        // `record.hlc` is the bird's start time in three kinds of records: the original, a copy of a
        // dead nest's record, and a copy with a diversion. It isn't trusted if it is more than
        // `max_clock_skew` ahead of this nest's clock.
        let latest = Hlc::at(io.wall_time() + io.config.max_clock_skew);
        self.registry.winner(name).is_some_and(|record| {
            let started = record.hlc.before_yielding();
            let keeps_time = record.is_copy
                && (io.view().member(record.birth.origin).is_none()
                    || record.needs().diversion().is_some());
            let is_later = (record.dot == record.birth && started > made)
                || (keeps_time && started.0 > made.0.saturating_add(ADDED_BY_COPIES));
            is_later && started <= latest
        })
    }

    /// Undoes a start request. Stops the bird only if that request created it. Late copies of the
    /// start request are no longer executed.
    pub(super) fn decide_undo(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        key: Key,
        (start, token): (u64, u64),
        again: bool,
    ) {
        if !self.requests.cancel_start(name, key, start) {
            return;
        }
        let winner = self.registry.winner(name);
        let created =
            winner.as_ref().is_some_and(|record| record.started_by == StartedBy::Request(token));
        self.decide_stop(io, name, key, created, again && winner.is_none());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::base::diversion::Diversion;
    use crate::nest::birds::stops::*;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::Requests;
    use crate::{BuildId, Config, SpeciesId};

    #[test]
    fn a_retried_stop_spares_a_diverted_bird_only_if_it_was_started_later() {
        let mut io = Io::with_peers(1, Config::default());
        let mut birds = Birds::new(io.registry(), Requests::new(1));
        let name = bird("a");
        let before = io.stamp();
        io.pass(Duration::from_millis(1));
        let started = io.stamp();
        birds.registry.start(&name, SpeciesId(1), b"", 1, started);
        let record = birds.registry.winner(&name).expect("a record");
        let diversion =
            Diversion { to: BuildId(2), left: vec![BuildId(1)], by: io.id(), after_seal: 0 };
        let args = record.args.with_diversion(Some(&diversion));
        birds.registry.change_needs(record, args);
        assert!(birds.is_younger(&io, &name, before));
        // A stop has the very timestamp of the start if the starting nest's clock is ahead.
        assert!(!birds.is_younger(&io, &name, started));
    }
}
