//! The scenarios and stories with transactions.

use flock_actix::turmoil::Bug;
use flock_simulator::{Counts as _, TransactionStory as Story, run_transaction_scenario};

use crate::runs::{assert_holds, assert_same, check_all, seeds};

const OPTIONS: &[&str] = &["--transactions"];

#[test]
fn a_scenario_with_transactions_violates_no_invariant_and_its_seed_replays_it() {
    let result = run_transaction_scenario(1, None);
    assert_holds(1, OPTIONS, &result);
    assert_same(&result.trace, &run_transaction_scenario(1, None).trace);
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_transactions_violates_an_invariant() {
    let did = check_all(seeds(2), OPTIONS, |seed| run_transaction_scenario(seed, None));
    println!("{did:?}");
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}

/// Checks that the story passes as it is, and violates the invariant with each of these bugs.
fn assert_finds(story: Story, invariant: &str, bugs: &[Bug]) {
    for seed in seeds(1) {
        for bug in [None].into_iter().chain(bugs.iter().copied().map(Some)) {
            let result = story.run(seed, bug);
            println!("{story:?}, seed {seed}, {bug:?}: {:?}", result.broken);
            let violated = result.broken.map(|violation| violation.invariant);
            assert_eq!(violated, bug.and(Some(invariant)), "{}", result.trace);
        }
    }
}

#[test]
fn a_commit_that_was_given_up_leaves_no_trace() {
    let bugs = [Bug::NoFence, Bug::FenceReleases, Bug::UnknownIsCommitted];
    assert_finds(Story::LateCommit, "I37", &bugs);
}

#[test]
fn birds_without_rows_fence_too() {
    assert_finds(Story::LateFirstCommit, "I37", &[Bug::NoMarkerFence]);
}

#[test]
fn the_successors_of_dead_birds_never_show_half_a_transaction() {
    assert_finds(Story::DeadBirds, "I37", &[Bug::TrustingSuccessor]);
}

#[test]
fn the_fence_of_one_bird_stops_the_whole_commit() {
    assert_finds(Story::CutOffBird, "I37", &[Bug::SplitGroups, Bug::EqualFence]);
}

#[test]
fn a_coordinator_sends_no_old_commit() {
    assert_finds(Story::StrandedCoordinator, "I37", &[Bug::LateGroups]);
}

#[test]
fn birds_forget_a_transaction_that_the_store_has_lost() {
    assert_finds(Story::LostCommit, "I37", &[Bug::NoWitness]);
}

#[test]
fn a_read_transaction_sees_what_a_second_instance_has_written() {
    assert_finds(Story::AuditAfterStranger, "I37", &[Bug::UncheckedReads]);
}

#[test]
fn all_birds_have_a_transaction_when_its_repeat_is_answered() {
    assert_finds(Story::RepeatAfterStranger, "I37", &[Bug::NoConfirmation]);
    assert_finds(Story::RepeatOfFinder, "I37", &[Bug::UnlistedFinds]);
}

#[test]
fn a_declined_transaction_skips_no_number() {
    assert_finds(Story::DeclinedNumber, "I37", &[Bug::KeptPlainFields]);
}

#[test]
fn crossing_transactions_do_not_deadlock() {
    assert_finds(Story::Crossing, "L20", &[Bug::UnorderedTakes]);
}

#[test]
fn a_waiting_transaction_brings_no_erased_bird_back() {
    assert_finds(Story::Erasure, "I37", &[Bug::RenewedTime]);
}

#[test]
fn the_members_of_a_round_are_serializable_and_take_effect_once() {
    assert_finds(
        Story::HotBird,
        "I37",
        &[Bug::UnorderedMembers, Bug::TwinMembers, Bug::BlindQueries],
    );
}

#[test]
fn members_keep_their_order_at_the_birds_that_they_find() {
    assert_finds(Story::Finders, "I37", &[Bug::HastyFinders]);
}
