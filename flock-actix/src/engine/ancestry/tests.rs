use crate::engine::ancestry::*;

const KEPT: Verdict = Verdict { rival_wins: false, lost: Difference::None };
const REPLACED: Verdict = Verdict { rival_wins: true, lost: Difference::None };
const CONFLICT: Verdict = Verdict { rival_wins: false, lost: Difference::Content };

fn encoded(state: &[u32]) -> Vec<u8> {
    codec::encode_plainly(&state.to_vec()).unwrap()
}

/// The time at which the instance with this id begins.
const fn at(id: u64) -> Time {
    Time::from_micros(id)
}

fn hatched(id: u64) -> Ancestry {
    let mut ancestry = Ancestry::hatched(id, at(id), b"");
    ancestry.begins_with(&encoded(&[]));
    ancestry
}

fn restored(from: &mut Ancestry, id: u64, state: &[u32]) -> Ancestry {
    from.next_snapshot().restored(id, at(id), b"", &encoded(state))
}

fn with(ancestry: &mut Ancestry, state: &[u32]) -> CandidateState {
    CandidateState::new(ancestry.next_snapshot(), Some(&encoded(state)))
}

#[test]
fn a_return_to_the_first_state_is_a_change() {
    let old = &mut hatched(1);
    let new = &mut restored(old, 2, &[7]);
    assert_eq!(with(old, &[7]).against(&with(new, &[])), REPLACED);
    assert_eq!(with(new, &[]).against(&with(old, &[7])), KEPT);
}

#[test]
fn of_two_restored_checkpoints_the_later_wins() {
    let dead = &mut hatched(1);
    let early = &mut restored(dead, 2, &[1]);
    let late = &mut restored(dead, 3, &[2]);
    assert_eq!(with(early, &[1]).against(&with(late, &[2])), REPLACED);
    assert_eq!(with(late, &[2]).against(&with(early, &[1])), KEPT);
    assert_eq!(with(early, &[3]).against(&with(late, &[2])), CONFLICT);
}

#[test]
fn a_new_order_beats_no_change_and_never_loses_silently() {
    let old = &mut hatched(1);
    let new = &mut restored(old, 2, &[1, 2]);
    assert_eq!(with(old, &[1, 2]).against(&with(new, &[2, 1])), REPLACED);
    let verdict = with(new, &[2, 1]).against(&with(old, &[3]));
    assert_eq!(verdict, Verdict { rival_wins: true, lost: Difference::Order });
}

#[test]
fn a_state_of_unknown_origin_or_of_other_arguments_never_wins() {
    for mut rival in [Ancestry::default(), Ancestry::hatched(2, at(2), b"other")] {
        assert_eq!(with(&mut hatched(1), &[]).against(&with(&mut rival, &[1])), CONFLICT);
    }
}

#[test]
fn a_change_outlasts_any_number_of_moves() {
    let mut moved = hatched(1);
    for id in 2..100 {
        moved = restored(&mut moved, id, &[1]);
        assert_eq!(with(&mut hatched(0), &[]).against(&with(&mut moved, &[1])), REPLACED);
    }
    assert_eq!(moved.branches.len(), MAX_BRANCHES);
}

#[test]
fn a_frozen_instance_loses_only_to_changes_that_build_on_its_checkpoint() {
    let old = &mut hatched(1);
    let new = &mut restored(old, 2, &[1]);
    let frozen = with(old, &[1, 2]).frozen_if(true);
    assert_eq!(frozen.against(&with(new, &[1, 3])), Verdict { rival_wins: true, ..CONFLICT });
    assert_eq!(frozen.against(&with(new, &[1])), KEPT);
    assert_eq!(frozen.against(&with(&mut hatched(3), &[3])), CONFLICT);
}

#[test]
fn of_two_changed_states_the_one_with_messages_wins() {
    let old = &mut hatched(1);
    old.note_message(at(2));
    for new in [&mut restored(old, 10, &[1]), &mut hatched(10)] {
        let mut old = old.clone();
        old.note_message(at(3));
        let winners = |old: &mut Ancestry, new: &mut Ancestry| {
            let (old, new) = (with(old, &[1, 2]), with(new, &[1, 3]));
            (new.against(&old).rival_wins, old.against(&new).rival_wins)
        };
        assert_eq!(winners(&mut old, new), (true, false), "only timers have changed the new one");
        new.note_message(at(12));
        assert_eq!(winners(&mut old, new), (false, true), "only timers have changed the old one");
        old.note_message(at(11));
        assert_eq!(winners(&mut old, new), (false, false), "the owner keeps its state");
    }
}

#[test]
fn reads_do_not_make_an_unchanged_state_win() {
    let (old, new) = (&mut hatched(1), &mut hatched(10));
    new.note_message(at(11));
    assert_eq!(with(old, &[1]).against(&with(new, &[])), KEPT);
}
