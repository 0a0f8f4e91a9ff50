//! Tests of copying a dead nest's records, and of removing such copies.

use crate::registry::tests::*;

/// Returns replicas 1, 3 and 4. Each holds one record, written by the dead nest 2.
fn after_a_death() -> [Registry; 3] {
    let [mut one, mut gone, mut three, mut four] = [1, 2, 3, 4].map(registry);
    let _change = start(&mut gone, "robin", 5);
    for registry in [&mut one, &mut three, &mut four] {
        assert_eq!(sync(&gone, registry).len(), 1);
    }
    [one, three, four]
}

fn write_anew(registry: &mut Registry) -> Record {
    let (written, _) = registry.written_by(|id| id == NestId(2), 0, usize::MAX);
    for (name, dot) in written {
        assert!(registry.rewrite(&name, dot).is_some());
    }
    assert_eq!(registry.live_of(NestId(2)), 0);
    let record = registry.winner(&name("robin")).unwrap();
    assert!(record.is_copy && record.birth == Dot { origin: NestId(2), seq: 1 });
    record
}

/// Synchronizes all replicas completely. Returns for each replica whether it still has the bird's
/// record.
fn meet(registries: &mut [Registry]) -> Vec<bool> {
    for _ in 0..4 {
        for at in 0..registries.len() {
            for from in 0..registries.len() {
                let delta = registries[from].delta_since(registries[at].vector()).unwrap();
                let _changes = applied(registries[at].join(&delta));
                let _changes = registries[at].remove_racing_rewrites();
            }
        }
    }
    let digests: BTreeSet<_> = registries.iter().map(Registry::digest).collect();
    assert_eq!(digests.len(), 1, "the replicas differ");
    registries.iter().map(|registry| registry.winner(&name("robin")).is_some()).collect()
}

#[test]
fn a_removal_also_removes_a_copy_written_concurrently() {
    let [mut one, mut three, mut four] = after_a_death();
    write_anew(&mut one);
    assert!(three.remove(&name("robin"), Cause::Stopped).is_some());
    // Replica 4 first receives the copy of the dead nest's record, and later the removal of the
    // original record.
    sync(&one, &mut four);
    assert_eq!(meet(&mut [one, three, four]), [false; 3]);
}

#[test]
fn a_removal_that_arrived_before_the_copy_is_found_in_the_log() {
    let [mut one, mut three, _] = after_a_death();
    write_anew(&mut one);
    assert!(three.remove(&name("robin"), Cause::Stopped).is_some());
    assert_eq!(sync(&one, &mut three).len(), 1, "the copy arrives as a change");
    let removed = three.remove_racing_rewrites();
    assert_eq!(removed.len(), 1);
    assert_eq!((removed[0].after, &removed[0].cause), (None, &Some(Cause::Stopped)));
    sync(&three, &mut one);
    assert!(one.is_empty() && three.is_empty());
    assert_eq!(
        (one.remove_racing_rewrites(), three.remove_racing_rewrites()),
        (vec![], vec![]),
        "nothing remains to be removed"
    );
}

#[test]
fn a_removal_is_found_in_the_log_after_the_birds_first_nest_is_retired() {
    let [_, mut three, mut four] = after_a_death();
    write_anew(&mut four);
    assert!(three.remove(&name("robin"), Cause::Stopped).is_some());
    assert!(three.retire(NestId(2), &[NestId(2)]));
    assert_eq!(sync(&four, &mut three).len(), 1, "the copy arrives as a change");
    assert_eq!(three.remove_racing_rewrites().len(), 1);
    assert!(three.is_empty());
}

#[test]
fn a_restored_record_survives_an_idle_end_after_the_birds_first_nest_is_retired() {
    let [_, mut three, mut four] = after_a_death();
    let _change = four.re_add(&four.winner(&name("robin")).unwrap(), Hlc(7));
    assert!(three.remove(&name("robin"), Cause::Idle).is_some());
    assert!(three.retire(NestId(2), &[NestId(2)]));
    sync(&four, &mut three);
    assert_eq!(three.remove_racing_rewrites(), vec![]);
    assert!(three.winner(&name("robin")).is_some());
}

#[test]
fn removing_one_copy_removes_the_other_copies() {
    let [mut one, mut three, four] = after_a_death();
    let [left, right] = [&mut one, &mut three].map(write_anew);
    assert_ne!(left.dot, right.dot);
    assert!(one.remove(&name("robin"), Cause::Stopped).is_some());
    assert_eq!(meet(&mut [one, three, four]), [false; 3]);
}

#[test]
fn removing_a_copy_reports_the_fence_of_the_end() {
    let [mut one, mut three, _] = after_a_death();
    write_anew(&mut one);
    assert!(three.end(&name("robin"), Fence(9)).is_some());
    sync(&three, &mut one);
    let removed = one.remove_racing_rewrites();
    assert_eq!((&removed[0].cause, removed[0].fence), (&Some(Cause::Ended), Fence(9)));
}

#[test]
fn a_record_restored_for_a_running_instance_survives() {
    let [mut one, mut three, mut four] = after_a_death();
    assert!(three.remove(&name("robin"), Cause::Ended).is_some());
    // Replica 1 restores the record. A nest does so if it still runs an instance of the bird.
    let record = one.winner(&name("robin")).unwrap();
    let _change = one.re_add(&record, Hlc(7));
    assert!(!one.winner(&name("robin")).unwrap().is_copy);
    sync(&one, &mut four);
    assert_eq!(meet(&mut [one, three, four]), [true; 3]);
}

#[test]
fn a_copy_whose_original_was_never_removed_survives() {
    let [_, _, mut four] = after_a_death();
    let mut late = registry(5);
    write_anew(&mut four);
    // The late replica first learns that the original record was replaced, and then receives the
    // copy that replaced it.
    sync(&four, &mut late);
    assert_eq!(late.remove_racing_rewrites(), vec![]);
    assert!(late.winner(&name("robin")).is_some());
}

#[test]
fn merged_copies_are_removed_with_the_original() {
    let [mut one, mut three, mut four] = after_a_death();
    write_anew(&mut one);
    write_anew(&mut four);
    sync(&one, &mut four);
    assert_eq!(four.records(), 2);
    assert!(
        four.overwrite(&name("robin"), Hlc(8), None).is_some_and(|change| change.after.is_some())
    );
    assert!(three.remove(&name("robin"), Cause::Stopped).is_some());
    assert_eq!(meet(&mut [one, three, four]), [false; 3]);
}

#[test]
fn a_copy_of_a_restored_record_survives_the_earlier_removal() {
    let [mut one, mut three, mut four] = after_a_death();
    let record = one.winner(&name("robin")).unwrap();
    assert!(three.end(&name("robin"), Fence(9)).is_some());
    sync(&three, &mut one);
    let _change = one.re_add(&record, Hlc(7));
    // Treat nest 1 as dead, so that replica 5 replaces the restored record by a copy. Replica 4
    // then receives that copy, but has seen neither the removal nor the restored record. The
    // earlier removal must not delete the copy.
    let mut five = registry(5);
    sync(&one, &mut five);
    let (written, _) = five.written_by(|id| id == NestId(1), 0, usize::MAX);
    assert_eq!(written.len(), 1);
    for (name, dot) in written {
        assert!(five.rewrite(&name, dot).is_some());
    }
    sync(&five, &mut four);
    assert_eq!(meet(&mut [three, four, five]), [true; 3]);
}

#[test]
fn a_removal_also_removes_a_record_that_settles_a_conflict_concurrently() {
    let [mut one, mut two] = [1, 2].map(registry);
    let _changes = [start(&mut one, "robin", 5), start(&mut two, "robin", 6)];
    sync(&one, &mut two);
    sync(&two, &mut one);
    assert!(one.overwrite(&name("robin"), Hlc(7), None).is_some());
    assert!(two.remove(&name("robin"), Cause::Stopped).is_some());
    assert_eq!(meet(&mut [one, two]), [false, false]);
}

#[test]
fn a_comparison_removes_a_record_whose_writer_the_peer_has_retired_after_seeing_it() {
    for (last_ops, stays) in [(vec![Dot { origin: NestId(2), seq: 1 }], false), (vec![], true)] {
        let [mut one, mut three, _] = after_a_death();
        assert!(one.remove(&name("robin"), Cause::Stopped).is_some());
        assert!(one.retire(NestId(2), &[NestId(2)]));
        one.note_last_ops(&last_ops);
        copy(&one, &mut three);
        assert_eq!(three.winner(&name("robin")).is_some(), stays);
    }
}

#[test]
fn a_replaced_record_of_a_retired_nest_does_not_return_after_a_comparison() {
    let [mut one, lagging, _] = after_a_death();
    let copied = write_anew(&mut one);
    assert!(one.retire(NestId(2), &[NestId(2)]));
    one.note_last_ops(&[copied.birth]);
    let mut joiner = registry(5);
    copy(&one, &mut joiner);
    copy(&lagging, &mut joiner);
    assert_eq!(joiner.siblings(&name("robin")), [copied]);
}

#[test]
fn a_comparison_refuses_an_impossible_last_operation_of_a_retired_nest() {
    let mut peer = registry(1);
    peer.note_last_ops(&[Dot { origin: NestId(2), seq: u64::MAX }]);
    let compared = registry(3).compare(NestId(1), &peer.opening(false, false));
    assert_eq!(compared, Compared::Bad(DecodeError::Number));
}
