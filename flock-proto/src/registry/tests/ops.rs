//! Tests of single operations and of the changes that they report.

use crate::registry::tests::*;

const fn running(birth: Dot) -> Option<Registration> {
    Some(Registration { birth, is_halted: false })
}

const fn halted(birth: Dot) -> Option<Registration> {
    Some(Registration { birth, is_halted: true })
}

#[test]
fn a_started_bird_is_found() {
    let mut nest = registry(1);
    let change = start(&mut nest, "robin", 5);
    let dot = Dot { origin: NestId(1), seq: 1 };
    assert_eq!((change.before, change.after), (None, running(dot)));
    let record = nest.winner(&name("robin")).unwrap();
    assert_eq!((record.dot, record.birth, record.hlc), (dot, dot, Hlc(5)));
    assert_eq!(
        (record.args.borrowed().payload, record.started_by),
        (&b"args"[..], crate::StartedBy::Request(7))
    );
    assert_eq!((nest.len(), nest.last_dot()), (1, dot));
    assert!(nest.covers(dot) && nest.is_alive(&name("robin"), dot));
    assert_eq!(nest.winner(&name("wren")), None);
}

#[test]
fn a_removed_bird_is_gone_and_may_start_again() {
    let mut nest = registry(1);
    let first = start(&mut nest, "robin", 1).after;
    let change = nest.remove(&name("robin"), Cause::Stopped).unwrap();
    assert_eq!((change.before, change.after), (first, None));
    assert_eq!(change.cause, Some(Cause::Stopped));
    assert_eq!((nest.len(), nest.digest()), (0, 0));
    let again = start(&mut nest, "robin", 2);
    assert_eq!(again.after, running(Dot { origin: NestId(1), seq: 3 }));
}

#[test]
fn removing_an_absent_bird_does_nothing() {
    let mut nest = registry(1);
    assert_eq!(nest.remove(&name("robin"), Cause::Stopped), None);
    assert_eq!(nest.overwrite(&name("robin"), Hlc(1), None), None);
    assert_eq!(nest.last_dot().seq, 0);
}

#[test]
fn an_overwrite_keeps_birth_and_arguments_and_grounds() {
    let mut nest = registry(1);
    let birth = start(&mut nest, "robin", 1).after.unwrap().birth;
    let grounding = crate::Halt::Grounded(Grounding { reason: "boom".into(), crashes: 5 });
    let change = nest.overwrite(&name("robin"), Hlc(2), Some(grounding.clone())).unwrap();
    assert_eq!((change.before, change.after), (running(birth), halted(birth)));
    assert_eq!(change.conflict, None);
    let record = nest.winner(&name("robin")).unwrap();
    assert_eq!(
        (record.birth, record.dot.seq, record.args.borrowed().payload),
        (birth, 2, &b"args"[..])
    );
    assert_eq!(record.halt, Some(grounding));
    let mut peer = registry(2);
    sync(&nest, &mut peer);
    assert_eq!(peer.winner(&name("robin")), Some(record));
    nest.overwrite(&name("robin"), Hlc(3), None).unwrap();
    assert_eq!(nest.registration(&name("robin")), running(birth));
}

#[test]
fn the_later_of_two_starts_wins_everywhere_until_the_owner_merges_them() {
    let (mut a, mut b, mut late) = (registry(1), registry(2), registry(3));
    let loser = start(&mut a, "robin", 1).after.unwrap().birth;
    sync(&a, &mut late);
    let winner = start(&mut b, "robin", 2).after.unwrap().birth;
    let change = sync(&a, &mut b).pop().unwrap();
    assert_eq!(change.conflict, Some((winner, loser)));
    assert_eq!(change.after, running(winner));
    let change = sync(&b, &mut a).pop().unwrap();
    assert_eq!(change.conflict, Some((winner, loser)));
    assert_eq!((change.before, change.after), (running(loser), running(winner)));
    assert!(a.is_alive(&name("robin"), loser));
    assert_eq!((a.len(), a.siblings(&name("robin")).len()), (1, 2));
    a.overwrite(&name("robin"), Hlc(3), None).unwrap();
    assert!(!a.is_alive(&name("robin"), loser));
    assert_eq!(a.siblings(&name("robin")).len(), 1);
    // The replica `late` never had both records at once, but must still report the conflict between
    // the two starts.
    let change = sync(&a, &mut late).pop().unwrap();
    assert_eq!(change.conflict, Some((winner, loser)));
    assert_eq!(change.cause, None);
}

#[test]
fn a_replica_that_knew_only_the_winner_reports_a_conflict_resolved_elsewhere() {
    let (mut owner, mut other) = (registry(1), registry(2));
    let (mut pushed, mut synced) = (registry(3), registry(4));
    let winner = start(&mut owner, "robin", 2).after.unwrap().birth;
    sync(&owner, &mut pushed);
    sync(&owner, &mut synced);
    let loser = start(&mut other, "robin", 1).after.unwrap().birth;
    assert_eq!(sync(&other, &mut owner).pop().unwrap().conflict, Some((winner, loser)));
    owner.overwrite(&name("robin"), Hlc(3), None).unwrap();
    let own = owner.delta_of_mine(1).unwrap();
    let change = applied(pushed.join(&own)).pop().unwrap();
    assert_eq!(change.conflict, Some((winner, loser)), "from the owner's own operations");
    assert_eq!(sync(&owner, &mut pushed), [], "the conflict is reported once");
    let change = sync(&owner, &mut synced).pop().unwrap();
    assert_eq!(change.conflict, Some((winner, loser)), "from the operations of all nests");
    assert_eq!(pushed.digest(), synced.digest());
}

#[test]
fn a_conflict_that_two_nests_resolved_at_once_is_reported_by_a_third() {
    let (mut a, mut b, mut c) = (registry(1), registry(2), registry(3));
    let loser = start(&mut a, "robin", 1).after.unwrap().birth;
    let winner = start(&mut b, "robin", 2).after.unwrap().birth;
    sync(&b, &mut c);
    sync(&a, &mut b);
    sync(&b, &mut a);
    a.overwrite(&name("robin"), Hlc(3), None).unwrap();
    b.overwrite(&name("robin"), Hlc(3), None).unwrap();
    sync(&b, &mut a);
    a.overwrite(&name("robin"), Hlc(4), None).unwrap();
    sync(&a, &mut b);
    // B resolved the conflict by writing a record, which A then replaced. C never receives B's
    // record, but must still report the conflict.
    let change = sync(&b, &mut c).pop().unwrap();
    assert_eq!(change.conflict, Some((winner, loser)));
    assert_eq!(live(&c), live(&a));
}

#[test]
fn missing_a_grounding_and_its_revival_is_no_conflict() {
    let (mut owner, mut late) = (registry(1), registry(2));
    start(&mut owner, "robin", 1);
    sync(&owner, &mut late);
    let grounding = crate::Halt::Grounded(Grounding { reason: "boom".into(), crashes: 6 });
    owner.overwrite(&name("robin"), Hlc(2), Some(grounding)).unwrap();
    owner.overwrite(&name("robin"), Hlc(3), None).unwrap();
    let change = sync(&owner, &mut late).pop().unwrap();
    assert_eq!((change.conflict, change.cause), (None, None));
}

#[test]
fn a_restored_record_keeps_its_birth() {
    let (mut a, mut b) = (registry(1), registry(2));
    let birth = start(&mut a, "robin", 1).after;
    sync(&a, &mut b);
    let record = b.winner(&name("robin")).unwrap();
    b.remove(&name("robin"), Cause::Ended).unwrap();
    let change = sync(&b, &mut a).pop().unwrap();
    assert_eq!((change.after, change.cause), (None, Some(Cause::Ended)));
    let change = a.re_add(&record, Hlc(9));
    assert_eq!((change.before, change.after), (None, birth));
    assert_eq!(sync(&a, &mut b).pop().unwrap().after, birth);
}

#[test]
fn the_fence_of_a_bird_that_ended_reaches_every_replica() {
    let (mut a, mut b, mut third) = (registry(1), registry(2), registry(3));
    start(&mut a, "robin", 1);
    start(&mut a, "wren", 1);
    sync(&a, &mut b);
    sync(&a, &mut third);
    b.end(&name("robin"), Fence(77)).unwrap();
    b.remove(&name("wren"), Cause::Stopped).unwrap();
    sync(&b, &mut a);
    let causes: Vec<_> = sync(&a, &mut third).into_iter().map(|c| (c.cause, c.fence)).collect();
    assert_eq!(causes, [(Some(Cause::Ended), Fence(77)), (Some(Cause::Stopped), Fence(0))]);
}

#[test]
fn a_removal_affects_only_records_its_issuer_knew() {
    let (mut a, mut b) = (registry(1), registry(2));
    let old = start(&mut a, "robin", 1).after;
    sync(&a, &mut b);
    let new = start(&mut a, "robin", 2).after;
    b.remove(&name("robin"), Cause::Stopped).unwrap();
    let change = sync(&b, &mut a);
    assert_eq!(change, [], "the removal's issuer did not know the new start");
    let change = sync(&a, &mut b).pop().unwrap();
    assert_eq!((change.before, change.after), (None, new));
    assert_ne!(old, new);
}

#[test]
fn names_and_pages_come_in_the_order_of_hashes() {
    let mut nest = registry(1);
    let mut other = registry(2);
    for i in 0..100 {
        start(&mut nest, &format!("bird-{i}"), i);
        start(&mut other, &format!("bird-{i}"), i);
    }
    sync(&other, &mut nest);
    let names: Vec<_> = nest.names_in(0..=u64::MAX).collect();
    assert_eq!((names.len(), nest.len()), (100, 100));
    assert!(names.is_sorted_by_key(BirdName::hash64));
    let some = nest.names_in(1 << 62..=1 << 63).count();
    let expect = names.iter().filter(|n| (1 << 62..=1 << 63).contains(&n.hash64())).count();
    assert_eq!(some, expect);
    #[expect(clippy::reversed_empty_ranges, reason = "tests an empty range")]
    let none = nest.names_in(1 << 63..=1 << 62).count();
    assert_eq!(none, 0);
    let mut paged = Vec::new();
    while let records = nest.page(paged.last(), 7)
        && !records.is_empty()
    {
        paged.extend(records.into_iter().map(|record| record.name));
    }
    assert_eq!(paged, names);
}

#[test]
fn only_a_nest_without_operations_is_renamed() {
    let mut nest = registry(1);
    assert!(nest.rename(NestId(9)));
    start(&mut nest, "robin", 1);
    assert_eq!(nest.last_dot(), Dot { origin: NestId(9), seq: 1 });
    assert!(!nest.rename(NestId(10)));
}

#[test]
fn a_batch_reports_the_stop_of_a_bird_whose_record_was_replaced_or_restored_before() {
    for is_restored in [false, true] {
        let (mut a, mut b) = (registry(1), registry(2));
        start(&mut a, "robin", 1);
        sync(&a, &mut b);
        let record = a.winner(&name("robin")).unwrap();
        if is_restored {
            a.remove(&record.name, Cause::Idle).unwrap();
        }
        a.re_add(&record, Hlc(2));
        a.remove(&record.name, Cause::Stopped).unwrap();
        let causes: Vec<_> = sync(&a, &mut b).into_iter().map(|change| change.cause).collect();
        assert_eq!(causes, [Some(Cause::Stopped)]);
    }
}

#[test]
fn the_mark_of_a_stop_outranks_a_concurrent_copy_but_not_another_bird() {
    let bird = name("a");
    let [mut stopper, mut copier, mut rival] = [1, 2, 3].map(registry);
    start(&mut stopper, "a", 5);
    let birth = stopper.last_dot();
    sync(&stopper, &mut copier);
    stopper.mark_stopping(&bird);
    copier.rewrite(&bird, birth);
    assert_eq!(sync(&stopper, &mut copier)[0].after, halted(birth));
    assert!(copier.is_stopping(bird.hash64(), &bird));

    start(&mut rival, "a", 1);
    sync(&rival, &mut stopper);
    assert!(!stopper.is_stopping(bird.hash64(), &bird));
}
