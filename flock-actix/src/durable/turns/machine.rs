//! The state machine of an instance's turns. [`Machine::end`] is the one way to end a turn, and
//! [`Machine::take_output`] returns what to commit and what to release.
//!
//! Flock sees the end of a turn after each handler, and before and after each poll of the actor.
//! The actor futures and timers that run within one poll count as one turn. For example, the first
//! of two futures produces an answer, and the second panics. The answer then fails with `Crashed`.
//!
//! What a turn encodes is decoded once as a check, so that a state that can't be stored costs only
//! its own turn. If undoing a turn fails, the instance ends, as after a panic. A species without
//! methods doesn't undo its state and maps in place: its instance ends, and the next one reads them
//! from the store.

use std::mem::take;

use bytes::Bytes;

use crate::base::error::CallError;
use crate::base::runtime::panics::caught;
use crate::durable::format::effects::Effects;
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::{CreationId, Record};
use crate::durable::storage::gate::{Gate, HeldAnswer, MAX_WEIGHT};
use crate::durable::storage::version::Version;
use crate::durable::turns::discards::Discards;
use crate::durable::turns::participant::{Committed, Participant as _, Turn, Unsealed};
use crate::durable::turns::parts::Participants;
use crate::engine::calls::deferred_casts::Deferral;
use crate::store::{Changes, Status};

pub(crate) struct Machine {
    phase: Phase,
    pub(super) parts: Participants,
    identity: Identity,
    /// The number of the newest sealed version.
    version: u64,
    /// Whether the end of the open turn has anything to do.
    is_dirty: bool,
    /// The answers that wait for the open turn. They are held for its commit if it is sealed, and fail if it is
    /// discarded.
    waiters: Vec<HeldAnswer>,
    /// Set if the open turn has sent casts. One of the `waiters` stands for them.
    pub(super) casts: Option<Deferral>,
    unpublished: Option<Box<Unpublished>>,
    pub(crate) discards: Discards,
}

/// The fields of the record that never change. The participants write all others.
#[derive(Clone)]
struct Identity {
    creation_id: CreationId,
    args: Bytes,
    labels: Vec<String>,
}

impl Identity {
    fn of(record: Record) -> Self {
        // This names each field, so that a new one doesn't compile until it is listed. Keep it here, unless a
        // participant writes it in `record`. Otherwise the next commit drops it.
        let Record {
            creation_id,
            args,
            labels,
            reminders: _,
            state: _,
            outbox: _,
            has_map: _,
            has_named_maps: _,
            logs: _,
            jobs: _,
            claims: _,
            effects: _,
            transaction: _,
            // The first commit is meant to drop it.
            crash_marker: _,
        } = record;
        Self { creation_id, args, labels }
    }
}

enum Phase {
    Hatching,
    Running,
    /// A future has held a borrow guard of the state or of a map since this turn. The open turn can't be sealed until
    /// the guard is dropped, so it takes in all that happens meanwhile.
    Guarded {
        since: u64,
    },
    /// A transaction has kept the turn open since this one.
    Held {
        since: u64,
    },
    /// The actor must end, and nothing more is sealed.
    Halted(Halt),
    Closed(Option<Halt>),
}

/// Why an instance can't go on, although its code hasn't panicked.
#[derive(Clone, Debug)]
pub(crate) enum Halt {
    /// The gate is closed: another instance has written the bird's row, or the store has lost commits.
    Superseded,
    /// A turn has left a state that can't be stored. `is_reported` is set if a caller got this error.
    NotEncodable { why: String, is_reported: bool },
    /// The bird has deleted itself.
    Deleted,
    /// A method has stopped the actor in a turn that was undone.
    StopUndone,
    /// An operator wants a new instance, or a transaction was undone.
    Restarted,
}

#[derive(Debug)]
pub(crate) enum End {
    /// Seals the changes. If they can't be stored, the instance halts.
    Keep,
    /// Seals the changes of a method. If they can't be stored, they are undone.
    KeepOrUndo,
    /// Undoes the changes of a method.
    Undo,
    Halt(Halt),
    /// Discards the changes, because the actor has ended. No turn follows.
    Close {
        stops_bird: bool,
    },
}

impl End {
    pub(crate) const fn of_method(has_failed: bool) -> Self {
        if has_failed { Self::Undo } else { Self::KeepOrUndo }
    }
}

/// What has become of a turn.
#[must_use]
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Sealed {
        was_guarded: bool,
    },
    /// The turn stays open. Nothing tells when the guard is dropped, so the caller must try again.
    Guarded {
        is_new: bool,
    },
    /// The turn stays open for its transaction.
    Held,
    Discarded,
    /// The changes are discarded for this reason.
    Unstorable(String),
    Closed,
}

/// What the turns have produced since the last call of [`Machine::take_output`].
#[derive(Default)]
struct Unpublished {
    has_version: bool,
    changes: Changes,
    weight: usize,
    held: Vec<HeldAnswer>,
    failed: Vec<(HeldAnswer, CallError)>,
}

pub(super) struct Output {
    pub(crate) version: Option<Version>,
    /// These wait for the commit of the version that each needs.
    pub(super) held: Vec<HeldAnswer>,
    /// These have waited for a turn that was discarded.
    pub(super) failed: Vec<(HeldAnswer, CallError)>,
}

impl Machine {
    pub(super) fn new(mut bird: Committed) -> Self {
        Self {
            phase: Phase::Hatching,
            parts: Participants::load(&mut bird),
            identity: Identity::of(bird.record),
            version: 0,
            is_dirty: false,
            waiters: Vec::new(),
            casts: None,
            unpublished: None,
            discards: Discards::default(),
        }
    }

    /// Returns the stored maps and logs that `hatch` hasn't asked for.
    pub(super) fn on_hatched(&mut self) -> Vec<KeySpace> {
        self.parts.copies.on_hatched();
        if self.is_hatching() {
            self.phase = Phase::Running;
        }
        self.parts.maps.take_unused().chain(self.parts.logs.unused()).collect()
    }

    pub(super) fn change<R>(
        &mut self,
        gate: &Gate,
        change: impl FnOnce(&mut Participants, Turn<'_>) -> R,
    ) -> R {
        self.is_dirty = true;
        let turn = self.turn(gate);
        change(&mut self.parts, turn)
    }

    fn turn<'a>(&self, gate: &'a Gate) -> Turn<'a> {
        Turn {
            gate,
            version: self.version + 1,
            has_changes: self.parts.change_bird(),
            is_uncreated: !self.parts.row.exists(),
            is_first: self.discards.turn() <= 1,
            is_method: false,
            deletes: self.parts.row.deletes(),
        }
    }

    /// Holds an answer that needs the open turn. Drops it if no turn will be sealed.
    pub(super) fn await_open_turn(&mut self, answer: HeldAnswer) {
        if !self.is_halted() {
            self.is_dirty = true;
            self.waiters.push(answer);
        }
    }

    /// Holds the answer of a turn that has ended, or that only a guard keeps open.
    pub(super) fn hold(&mut self, answer: HeldAnswer) {
        if self.is_guarded() {
            self.waiters.push(answer);
        } else {
            self.unpublished.get_or_insert_default().held.push(answer);
        }
    }

    pub(super) fn end(&mut self, gate: &Gate, how: End) -> Outcome {
        let outcome = match how {
            End::Close { stops_bird } => self.close(gate, stops_bird),
            _ if self.is_halted() => Outcome::Discarded,
            End::Halt(halt) => self.halt(halt),
            _ if self.is_held() => Outcome::Held,
            End::Undo => self.undo(),
            _ if !self.is_dirty => Outcome::Sealed { was_guarded: false },
            End::Keep => self.try_to_seal(gate, false),
            End::KeepOrUndo => self.try_to_seal(gate, true),
        };
        self.discards.next_turn();
        outcome
    }

    pub(super) fn keep_open(&mut self) -> u64 {
        let since = self.discards.turn();
        self.phase = Phase::Held { since };
        // Keeps the answers of the transaction's methods off the fast path for reads, which would send them past the
        // transaction.
        self.is_dirty = true;
        since
    }

    pub(super) fn release(&mut self) {
        if self.is_held() {
            self.phase = Phase::Running;
        }
    }

    fn try_to_seal(&mut self, gate: &Gate, is_method: bool) -> Outcome {
        let turn = Turn { is_method, ..self.turn(gate) };
        let prepared = self.parts.each().try_for_each(|part| part.prepare(turn));
        let Participants { views, state, maps, logs, .. } = &mut self.parts;
        match prepared.and_then(|()| views.prepare_from(turn, state, maps, logs)) {
            Ok(()) => self.seal(gate),
            Err(Unsealed::Guarded) if self.is_guarded() => Outcome::Guarded { is_new: false },
            Err(Unsealed::Guarded) => {
                self.phase = Phase::Guarded { since: self.discards.turn() };
                Outcome::Guarded { is_new: true }
            }
            Err(Unsealed::Unstorable(why)) if is_method => match self.undo() {
                Outcome::Discarded => Outcome::Unstorable(why),
                failed => failed,
            },
            Err(Unsealed::Unstorable(why)) => self.give_up(why),
        }
    }

    fn seal(&mut self, gate: &Gate) -> Outcome {
        let turn = self.turn(gate);
        let mut changes = Changes::default();
        let makes_version = turn.has_changes || self.parts.receipts.has_changes();
        let changes_jobs = self.parts.jobs.has_changes();
        let last_before_stranding = self.parts.last_before_stranding();
        if !last_before_stranding.is_empty() {
            let effects = Effects::of(&self.sealed_record());
            self.parts.copies.keep_before_stranding(
                turn,
                last_before_stranding,
                effects,
                &mut changes,
            );
        }
        let losing_fields = self.parts.losing_fields();
        if !losing_fields.is_empty() && !turn.deletes {
            let effects = Effects::of(&self.sealed_record());
            self.parts.copies.keep_before_loss(turn, losing_fields, effects, &mut changes);
        }
        self.parts.each().for_each(|part| part.seal(turn, &mut changes));
        self.parts.copies.seal_last(turn, self.parts.state.sealed(), changes_jobs, &mut changes);
        if self.parts.copies.has_patch() {
            let effects = Effects::of(&self.sealed_record());
            self.parts.copies.keep_patched(turn, self.parts.state.sealed(), effects, &mut changes);
        }
        self.version += u64::from(makes_version);
        let needs = self.version;
        self.casts = None;
        let out = self.unpublished.get_or_insert_default();
        out.has_version |= makes_version;
        out.weight += changes.weight();
        out.changes.absorb(changes);
        out.held.extend(
            take(&mut self.waiters).into_iter().map(|waiter| HeldAnswer { needs, ..waiter }),
        );
        // While a reminder fires, the end of each turn must check whether its handler has finished.
        self.is_dirty = self.parts.reminders.is_firing();
        let was_guarded = self.is_guarded();
        self.phase = if turn.deletes { Phase::Halted(Halt::Deleted) } else { Phase::Running };
        if turn.deletes {
            self.discards.all_from(self.discards.turn() + 1);
        }
        Outcome::Sealed { was_guarded }
    }

    fn undo(&mut self) -> Outcome {
        if self.is_guarded() {
            // The open turn has the changes of others, too.
            return self.give_up("a method has failed while a future held a guard".into());
        }
        if self.parts.has_changes() {
            self.discards.this_turn();
        }
        let discarded = self.parts.each().try_for_each(|part| part.discard());
        if let Err(why) = discarded {
            return self.give_up(format!("the turn can't be undone in place: {why}"));
        }
        self.fail_waiters(|_, _| CallError::NotStored { reason: "the turn was undone".into() });
        self.is_dirty = self.parts.reminders.is_firing();
        Outcome::Discarded
    }

    fn give_up(&mut self, why: String) -> Outcome {
        self.discards.all_from(self.discards.turn());
        self.leave_running(Phase::Halted(Halt::NotEncodable {
            why: why.clone(),
            is_reported: false,
        }));
        Outcome::Unstorable(why)
    }

    fn halt(&mut self, halt: Halt) -> Outcome {
        self.leave_running(Phase::Halted(halt));
        Outcome::Discarded
    }

    fn close(&mut self, gate: &Gate, stops_bird: bool) -> Outcome {
        if matches!(self.phase, Phase::Closed(_)) {
            return Outcome::Discarded;
        }
        if stops_bird && !self.is_halted() && self.parts.row.exists() {
            self.parts.row.status = Status::Stopped;
            self.parts.jobs.report_stop(gate);
            self.version += 1;
            let out = self.unpublished.get_or_insert_default();
            out.has_version = true;
            // The answers of this poll must not leave before the stop is committed.
            out.held.iter_mut().for_each(|held| held.needs = self.version);
        }
        self.leave_running(Phase::Closed(self.why_halted()));
        self.discards.close(self.parts.has_changes());
        for part in self.parts.each() {
            // Dropping the user's values runs their code. Without them, discarding can't fail.
            let _ = caught(|| part.close(gate));
            let _ = part.discard();
        }
        Outcome::Closed
    }

    /// Enters a phase in which nothing is sealed, so that nobody may wait for the open turn.
    fn leave_running(&mut self, next: Phase) {
        if let Phase::Guarded { since } | Phase::Held { since } =
            std::mem::replace(&mut self.phase, next)
        {
            self.discards.guarded_from(since);
            self.fail_waiters(Self::error_for_discarded);
        }
        self.fail_waiters(|_, _| CallError::Crashed);
    }

    fn fail_waiters(&mut self, error: impl Fn(&Self, u64) -> CallError) {
        self.casts = None;
        for waiter in take(&mut self.waiters) {
            let error = error(self, waiter.since);
            self.unpublished.get_or_insert_default().failed.push((waiter, error));
        }
    }

    #[inline]
    pub(super) fn take_output(&mut self) -> Option<Output> {
        let Unpublished { has_version, changes, held, failed, .. } = *self.unpublished.take()?;
        Some(Output { version: has_version.then(|| self.newest_version(changes)), held, failed })
    }

    fn newest_version(&mut self, changes: Changes) -> Version {
        if let Some(version) = self.parts.row.version_without_bird(self.version) {
            return version.after(changes);
        }
        Version::new(self.version, self.parts.row.status, self.sealed_record())
            .after(changes)
            .keeping(self.parts.views.kept())
    }

    fn sealed_record(&mut self) -> Record {
        let Identity { creation_id, args, labels } = self.identity.clone();
        let mut record = Record::new(creation_id, args, labels);
        self.parts.each().for_each(|part| part.record(&mut record));
        record
    }

    pub(super) fn note_failed_call(&mut self) -> Option<String> {
        let (Phase::Halted(halt) | Phase::Closed(Some(halt))) = &mut self.phase else {
            return None;
        };
        let Halt::NotEncodable { why, is_reported } = halt else { return None };
        *is_reported = true;
        Some(why.clone())
    }

    #[inline]
    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    #[inline]
    pub(super) const fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    pub(crate) const fn is_hatching(&self) -> bool {
        matches!(self.phase, Phase::Hatching)
    }

    #[inline]
    pub(crate) const fn is_guarded(&self) -> bool {
        matches!(self.phase, Phase::Guarded { .. })
    }

    #[inline]
    pub(crate) const fn is_held(&self) -> bool {
        matches!(self.phase, Phase::Held { .. })
    }

    #[inline]
    pub(super) const fn is_halted(&self) -> bool {
        matches!(self.phase, Phase::Halted(_) | Phase::Closed(_))
    }

    pub(crate) fn why_halted(&self) -> Option<Halt> {
        let (Phase::Halted(halt) | Phase::Closed(Some(halt))) = &self.phase else { return None };
        Some(halt.clone())
    }

    /// Whether the open turn has changed nothing, and nothing waits for the gate.
    #[inline]
    pub(crate) const fn is_quiet(&self) -> bool {
        !self.is_dirty && !self.is_halted() && self.unpublished.is_none()
    }

    /// Whether the bird must stay awake for its outbox or its jobs.
    pub(crate) fn has_work(&self) -> bool {
        self.parts.outbox.has_work() || self.parts.jobs.has_work()
    }

    /// Whether the bird must yield before its next message: for a guard, or so that no commit grows
    /// too large.
    #[inline]
    pub(crate) fn must_yield(&self) -> bool {
        self.is_guarded() || self.unpublished.as_ref().is_some_and(|out| out.weight >= MAX_WEIGHT)
    }

    /// Whether this turn may have seen changes that were discarded.
    pub(crate) fn was_discarded(&self, turn: u64) -> bool {
        // A future that shares the state can outlive the instance, and go on changing it.
        self.discards.has(turn)
            || (matches!(self.phase, Phase::Closed(_)) && self.parts.has_changes())
    }

    /// The error for a call whose answer may show discarded changes. `since` is the version before the
    /// call.
    pub(crate) fn error_for_discarded(&self, since: u64) -> CallError {
        match self.why_halted() {
            Some(Halt::NotEncodable { why, .. }) if self.version == since => {
                CallError::NotEncodable(why)
            }
            None if self.is_halted() => CallError::Crashed,
            _ => CallError::Interrupted,
        }
    }
}
