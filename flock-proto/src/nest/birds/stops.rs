//! Executes requests to stop a bird, or to undo its start.

use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::nest::requests::claims::Grant;
use crate::nest::requests::owner::{Key, Stage};
use crate::registry::StartedBy;
use crate::wire::Outcome;
use crate::{BirdName, Cause, Dot};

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

    /// Whether a stop with this permission may end the current bird of this name. `again` is true if
    /// an earlier attempt may have been executed.
    ///
    /// If the permission names another bird, or none, the name has been free since the stop was
    /// requested. The stop then counts as executed at that moment.
    pub(super) fn may_end(&self, name: &BirdName, grant: Grant, again: bool) -> bool {
        let Some(record) = self.registry.winner(name) else { return false };
        // The requesting nest may have named a bird that was gone already. No attempt can have ended
        // that one if its successor is older than the request. A rewritten record only looks younger.
        let started = record.hlc.before_yielding();
        let is_older = grant.made.is_some_and(|made| started.time() < made.time());
        let may_have_ended_another = again && grant.is_retargeted && !is_older;
        grant.birth == Some(record.birth) && !may_have_ended_another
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

    use crate::nest::birds::stops::*;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::Requests;
    use crate::{Config, SpeciesId};

    #[test]
    fn a_stop_that_may_have_ended_another_bird_ends_only_one_that_is_older_than_the_request() {
        let mut io = Io::with_peers(1, Config::default());
        let mut birds = Birds::new(io.registry(), Requests::new(1));
        let name = bird("a");
        let [before, started, after] = [(); 3].map(|()| {
            io.pass(Duration::from_millis(1));
            io.stamp()
        });
        birds.registry.start(&name, SpeciesId(1), b"", 1, started);
        let birth = Some(birds.registry.last_dot());
        birds.registry.keep_winner(&name);
        for (made, birth, is_retargeted, ends) in [
            (Some(before), birth, false, true),
            (Some(before), birth, true, false),
            (Some(after), birth, true, true),
            (None, birth, true, false),
            (Some(after), None, false, false),
        ] {
            let grant = Grant { made, birth, is_retargeted, is_fully_tracked: false };
            assert_eq!(birds.may_end(&name, grant, true), ends, "{grant:?}");
        }
    }
}
