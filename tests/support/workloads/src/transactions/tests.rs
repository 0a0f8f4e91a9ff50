//! Shows the checker a good history, and then a bad one, for each anomaly.

use super::history::Effect;
use super::*;
use crate::list::{Sighting, View};

#[derive(Default)]
struct Case {
    history: History,
    settled: Settled,
}

fn transfer(from: usize, to: usize) -> Transfer {
    Transfer { from, to, ..Transfer::default() }
}

impl Case {
    /// Operation 1 has moved money from purse 0 to purse 1.
    fn new() -> Self {
        let mut case = Self::default();
        case.answer(1, Action::Transfer(transfer(0, 1)), &[(0, &[]), (1, &[])]);
        case.store(&[&[1], &[1]]);
        case.has(&[]);
        case
    }

    /// All operations overlap, unless a test changes their times.
    fn answer(&mut self, id: u64, action: Action, seen: &[(usize, &[u64])]) -> &mut Record {
        let outcome =
            Outcome::Answered(seen.iter().map(|entry| (entry.0, View::of(entry.1))).collect());
        let operation = Operation { id, action };
        let records = &mut self.history.records;
        records.push(Record { operation, began: 0, ended: 10, outcome, may_be_stale: false });
        records.last_mut().unwrap()
    }

    fn store(&mut self, lists: &[&[u64]]) {
        for (id, list) in lists.iter().enumerate() {
            self.settled.purses.entry(id).or_default().list = list.to_vec();
        }
    }

    fn change_first(&mut self, transfer: Transfer) {
        self.history.records[0].operation.action = Action::Transfer(transfer);
    }

    #[track_caller]
    fn has(&self, expected: &[Anomaly]) {
        let found = check(&self.history, &self.settled);
        let mut kinds: Vec<_> = found.iter().map(|anomaly| anomaly.0).collect();
        kinds.dedup();
        assert_eq!(kinds, expected, "{found:?}");
    }
}

#[test]
fn a_transfer_is_stored_whole_and_once() {
    let mut case = Case::new();
    for (lists, anomaly) in [
        ([&[1][..], &[]], Anomaly::Half),
        ([&[], &[]], Anomaly::Lost),
        ([&[1, 1], &[1]], Anomaly::Twice),
        ([&[1, 2], &[1]], Anomaly::Stray),
    ] {
        case.store(&lists);
        case.has(&[anomaly]);
    }
}

#[test]
fn an_unknown_outcome_may_leave_nothing_and_a_declined_transfer_must() {
    let mut case = Case::new();
    case.history.records[0].outcome = Outcome::Unknown(String::new());
    case.has(&[]);
    case.change_first(Transfer { is_declined: true, ..transfer(0, 1) });
    case.has(&[Anomaly::Stray]);
    case.change_first(transfer(0, 1));
    case.store(&[&[], &[]]);
    case.has(&[]);
    case.history.records[0].outcome = Outcome::Wrong(String::new());
    case.has(&[Anomaly::WrongError]);
}

#[test]
fn a_repeat_gets_the_first_answer() {
    let mut case = Case::new();
    case.answer(1, Action::Transfer(transfer(0, 1)), &[(0, &[1]), (1, &[1])]);
    case.has(&[Anomaly::Twice]);
}

#[test]
fn callers_and_followers_see_only_what_is_stored() {
    let mut case = Case::new();
    case.answer(2, Action::Read(0), &[(0, &[7])]);
    case.has(&[Anomaly::AbortedRead]);
    let mut case = Case::new();
    case.history.sightings.push(Sighting { bird: 0, view: View::of(&[1, 7]), is_event: true });
    case.has(&[Anomaly::AbortedRead]);
}

#[test]
fn writes_in_two_orders_are_a_cycle() {
    let mut case = Case::new();
    case.history.records[0].outcome = Outcome::Unknown(String::new());
    case.answer(2, Action::Transfer(transfer(0, 1)), &[]);
    case.store(&[&[1, 2], &[2, 1]]);
    case.has(&[Anomaly::Cycle]);
}

#[test]
fn a_read_of_half_a_transfer_is_a_cycle() {
    let mut case = Case::new();
    case.answer(2, Action::Audit(vec![0, 1]), &[(0, &[1]), (1, &[])]);
    case.has(&[Anomaly::Cycle]);
}

#[test]
fn write_skew_is_a_cycle() {
    let mut case = Case::default();
    case.answer(1, Action::Transfer(transfer(0, 1)), &[(2, &[])]);
    case.answer(2, Action::Transfer(transfer(2, 3)), &[(0, &[])]);
    case.store(&[&[1], &[1], &[2], &[2]]);
    case.has(&[Anomaly::Cycle]);
}

#[test]
fn only_a_plain_read_beside_a_second_instance_may_be_stale() {
    for (action, began, may_be_stale, expected) in [
        (Action::Read(0), 10, false, None),
        (Action::Read(0), 11, false, Some(Anomaly::Cycle)),
        (Action::Read(0), 11, true, None),
        (Action::Audit(vec![0]), 11, true, Some(Anomaly::Cycle)),
    ] {
        let mut case = Case::new();
        let record = case.answer(2, action, &[(0, &[])]);
        *record = Record { began, ended: 20, may_be_stale, ..record.clone() };
        case.has(expected.as_slice());
    }
}

#[test]
fn numbers_have_no_gaps_and_sums_are_zero() {
    let mut case = Case::new();
    case.change_first(Transfer { is_numbered: true, ..transfer(0, 1) });
    case.settled.numbers = vec![(1, 0)];
    case.has(&[]);
    case.settled.numbers = vec![(1, 1)];
    case.history.sums = vec![0, 5, 0];
    case.has(&[Anomaly::Gap, Anomaly::Sum]);
}

#[test]
fn money_for_a_voucher_is_in_one_place() {
    let mut case = Case::default();
    case.answer(1, Action::Fund { purse: 0, voucher: PURSES }, &[]);
    case.store(&[&[1]]);
    case.has(&[Anomaly::Half]);
    case.settled.purses.entry(PURSES).or_default().list.push(1);
    case.has(&[]);
    case.settled.purses.entry(1).or_default().redeemed.push(1);
    case.has(&[Anomaly::Half]);
}

#[test]
fn a_commit_has_one_job_and_one_message() {
    let effect =
        |job: Option<&str>| Effect { id: 1, seen: View::default(), job: job.map(From::from) };
    let mut case = Case::new();
    case.change_first(Transfer { has_effects: true, ..transfer(0, 1) });
    case.has(&[Anomaly::Effect]);
    case.settled.effects = vec![effect(None), effect(Some("first"))];
    case.has(&[]);
    case.settled.effects.push(effect(Some("second")));
    case.has(&[Anomaly::Effect]);
}

#[test]
fn a_badge_is_claimed_by_exactly_the_voucher_that_has_it() {
    let mut case = Case::new();
    case.settled.badges.push((3, 6));
    case.has(&[Anomaly::Claim]);
    case.settled.purses.entry(6).or_default().badge = Some(3);
    case.has(&[]);
    case.settled.purses.entry(7).or_default().badge = Some(3);
    case.has(&[Anomaly::Claim]);
}
