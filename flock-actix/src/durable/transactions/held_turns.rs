//! The turns of a held bird: one for each member that calls it, and the write of them all.
//!
//! A member's turn stays open until a later step says whether its closure has returned `Ok`. It is then sealed or undone in place. A sealed turn
//! can't be undone, so the bird hatches again if the round doesn't commit.

use std::rc::Rc;
use std::time::Duration;

use crate::base::error::{CallError, TransactionRefusal};
use crate::durable::format::receipts::CallReceipt;
use crate::durable::storage::gate::hand_off::ReservedWrite;
use crate::durable::transactions::members::{MemberOutcomes, Members};
use crate::durable::transactions::wire::{KeyedAnswer, STEP_REFUSED};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::engine::calls::deferred_casts::DeferredCastsGuard;
use crate::store::Write;

pub(super) struct HeldTurns {
    turns: Rc<Turns>,
    only_reads: bool,
    /// The number of the first turn that may have seen the round.
    first_turn: u64,
    open: Option<MemberTurn>,
    /// Keeps the sealed turns from the committer.
    reserved_write: Option<ReservedWrite>,
    /// Whether a turn that has ended had side effects, which an undo doesn't reverse.
    has_side_effects: bool,
    /// The number of a turn that was undone, but had side effects. No later member may see those.
    tainted_from: Option<u64>,
    /// The member whose turn couldn't be kept. A later one may have seen its turn on another bird.
    pub(super) failed_member: Option<usize>,
    pub(super) changed_by: Members,
    /// What the kept turns have sent.
    pub(super) deferred: Vec<DeferredCastsGuard>,
}

pub(super) struct MemberTurn {
    member: usize,
    number: u64,
    /// Whether a method may have changed something that isn't undone, such as a plain field or a timer.
    pub(super) has_side_effects: bool,
    pub(super) has_used_context: bool,
    pub(super) deferred: DeferredCastsGuard,
}

impl HeldTurns {
    pub(super) fn begin(turns: Rc<Turns>, only_reads: bool) -> Self {
        Self {
            first_turn: turns.keep_open(),
            turns,
            only_reads,
            open: None,
            reserved_write: None,
            has_side_effects: false,
            tainted_from: None,
            failed_member: None,
            changed_by: Members::default(),
            deferred: Vec::new(),
        }
    }

    /// Returns this member's turn, and ends that of an earlier one. If this is refused, the member needs another round.
    pub(super) fn enter(
        &mut self,
        member: usize,
        outcomes: MemberOutcomes,
    ) -> Result<&mut MemberTurn, CallError> {
        let deletes = self.turns.parts().row.deletes();
        // Sealing a deletion ends the instance. And what a method has spawned must get to run, before a later
        // member's error restarts the bird.
        let must_be_last = deletes || self.open.as_ref().is_some_and(|turn| turn.has_used_context);
        match self.open.as_ref().map(|turn| turn.member) {
            Some(open) if open == member && deletes => {
                return Err(TransactionRefusal::Deleted(self.name()).into());
            }
            // This member has left the round while its call was on the way.
            Some(open) if open > member => return Err(STEP_REFUSED),
            Some(open) if must_be_last && outcomes.kept.has(open) => {
                return Err(STEP_REFUSED);
            }
            Some(open) if open < member => self.end_turn_for_next(outcomes),
            _ => {}
        }
        self.check_not_failed()?;
        if self.tainted_from.is_some() {
            return Err(STEP_REFUSED);
        }
        Ok(self.open.get_or_insert_with(|| MemberTurn {
            member,
            number: self.turns.keep_open(),
            has_side_effects: false,
            has_used_context: false,
            deferred: DeferredCastsGuard::new(self.turns.send_queue()),
        }))
    }

    pub(super) fn is_deleted_by(&self, member: usize) -> bool {
        self.turns.parts().row.deletes()
            && self.open.as_ref().is_some_and(|turn| turn.member == member)
    }

    fn end_turn_for_next(&mut self, outcomes: MemberOutcomes) {
        // An error sets `failed_member`, which the coordinator learns at the hand-over or the check.
        let _ =
            if self.only_reads { self.end_reading(outcomes) } else { self.end_writing(outcomes) };
        if !self.turns.is_halted() {
            self.turns.keep_open();
        }
    }

    /// Ends the open turn of a round that only reads.
    pub(super) fn end_reading(&mut self, outcomes: MemberOutcomes) -> Result<(), CallError> {
        self.check_not_failed()?;
        self.turns.release();
        if self.undo_unless(outcomes.returned)?.is_none() {
            return Ok(());
        }
        if self.turns.parts().change_bird() || self.turns.parts().events.has_any() {
            self.failed_member = self.open.as_ref().map(|turn| turn.member);
            return Err(TransactionRefusal::ReadOnly(self.name()).into());
        }
        self.close_turn(outcomes.kept);
        Ok(())
    }

    fn end_writing(&mut self, outcomes: MemberOutcomes) -> Result<(), CallError> {
        self.check_not_failed()?;
        self.turns.release();
        match self.undo_unless(outcomes.kept)? {
            Some(member) => self.seal(Some(member), Vec::new(), Duration::ZERO),
            None => Ok(()),
        }
    }

    /// Ends the last turn, and returns the write of all. The receipts are kept for `life`.
    pub(super) fn hand_over(
        &mut self,
        outcomes: MemberOutcomes,
        receipts: Vec<KeyedAnswer>,
        life: Duration,
    ) -> Result<Write, CallError> {
        self.check_not_failed()?;
        self.turns.release();
        let last = self.undo_unless(outcomes.kept)?;
        self.seal(last, receipts, life)?;
        self.turns.publish();
        self.reserved_write.take().and_then(ReservedWrite::into_write).ok_or(STEP_REFUSED)
    }

    fn check_not_failed(&self) -> Result<(), CallError> {
        if self.failed_member.is_some() || self.turns.is_halted() {
            Err(STEP_REFUSED)
        } else {
            Ok(())
        }
    }

    /// Returns the member whose turn is still open.
    fn undo_unless(&mut self, spared: Members) -> Result<Option<usize>, CallError> {
        if let Some(turn) = self.open.take_if(|turn| !spared.has(turn.member)) {
            self.has_side_effects |= turn.has_side_effects;
            self.tainted_from = turn.has_side_effects.then_some(turn.number);
            self.turns
                .end_call(End::Undo)
                .inspect_err(|_| self.failed_member = Some(turn.member))?;
        }
        Ok(self.open.as_ref().map(|turn| turn.member))
    }

    fn seal(
        &mut self,
        member: Option<usize>,
        receipts: Vec<KeyedAnswer>,
        life: Duration,
    ) -> Result<(), CallError> {
        self.turns.change(|parts, turn| {
            if let Some(member) = member.filter(|_| turn.has_changes) {
                parts.copies.note_transaction();
                self.changed_by.add(member);
            }
            // Even a turn without changes needs a version, or its events would leave at once.
            parts.receipts.restamp();
            for KeyedAnswer { key, digest, answer } in receipts {
                let receipt = CallReceipt { digest, outcome: Some(Ok(answer)) };
                parts.receipts.put(CallReceipt::key(&key), receipt.encode(life));
            }
        });
        let sealed = self.turns.end_call(End::KeepOrUndo);
        if sealed.is_err() || self.turns.machine().is_guarded() {
            self.failed_member = member;
            return sealed.and(Err(STEP_REFUSED));
        }
        self.reserved_write.get_or_insert_with(|| self.turns.gate().reserve_write());
        self.close_turn(member.map(Members::only).unwrap_or_default());
        Ok(())
    }

    fn close_turn(&mut self, kept: Members) {
        let Some(turn) = self.open.take() else { return };
        self.has_side_effects |= turn.has_side_effects;
        if kept.has(turn.member) && !turn.deferred.is_empty() {
            self.deferred.push(turn.deferred);
        }
    }

    /// Ends the instance if an undone turn had side effects. The sealed turns aren't lost by that.
    pub(super) fn restart_if_tainted(&self) {
        if let Some(turn) = self.tainted_from {
            self.turns.restart_without(turn);
        }
    }

    /// Undoes the turns of all members.
    pub(super) fn abort(self) {
        self.turns.release();
        self.turns.end(End::Undo);
        if self.reserved_write.is_some()
            || self.has_side_effects
            || self.open.is_some_and(|turn| turn.has_side_effects)
        {
            self.turns.restart_without(self.first_turn);
        }
    }

    fn name(&self) -> Box<str> {
        self.turns.gate().name().as_str().into()
    }
}
