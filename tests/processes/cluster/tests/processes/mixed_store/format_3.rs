//! Named maps, `deliver` and methods that fail, beside a nest of version 0.1.2, which knows none of them.

use flock_actix::store::Status;
use flock_tests::Release;
use flock_tests::protocol::Journal;
use flock_tests::protocol::JournalCommand::{
    Delete, Deliver, Index, Offer, Read, Remind, Start, Stop,
};

use crate::mixed_store::pair::{BOTH, Pair, on_each_store, on_each_store_with};

const OLD: &str = BOTH[0];
const NEW: &str = BOTH[1];

#[test]
#[ignore = "long: needs version 0.1.2"]
fn named_maps_and_deliver_are_refused_until_the_old_nest_has_left() {
    on_each_store_with(Release::V0_1_2, |pair| {
        let (mut pair, [other, bird]) = with_a_bird_on_each(pair);
        let (index, deliver) = (Index("a".into()), Deliver(other.clone()));
        let before = pair.stored(&bird);
        for (command, lacks) in [(&index, "named maps"), (&deliver, "`deliver`")] {
            let error = pair.ask::<()>(NEW, &bird, command.clone()).unwrap_err();
            assert!([OLD, lacks, "upgrade all"].iter().all(|word| error.contains(word)), "{error}");
        }
        assert_eq!(pair.stored(&bird), before);

        pair.nests.leave(OLD);
        pair.until(NEW, &bird, index, |(): &()| true);
        pair.tell(NEW, &bird, deliver);
        pair.until(NEW, &bird, Read, |journal: &Journal| journal.outbox == 0);
        let Journal { lines, index, .. } = pair.read(NEW, &bird);
        assert_eq!([lines, index, pair.read(NEW, &other).lines], [["a"], ["a"], ["first"]]);
    });
}

#[test]
fn an_old_sender_gets_back_the_message_that_a_method_refuses() {
    on_each_store(|pair| {
        let (pair, [sender, receiver]) = with_a_bird_on_each(pair);
        pair.tell(OLD, &sender, Offer(receiver.clone()));
        pair.post(OLD, &sender, &receiver, "next");
        pair.until(OLD, &sender, Read, |journal: &Journal| journal.outbox == 0);
        let back = pair.read(OLD, &sender).lines;
        assert!(matches!(&back[..], [why] if why.contains("no, thank you")), "{back:?}");
        assert_eq!(pair.read(OLD, &receiver).lines, ["next"]);
    });
}

#[test]
#[ignore = "long: needs version 0.1.2"]
fn a_deletion_by_an_old_nest_leaves_no_entries_of_named_maps() {
    on_each_store_with(Release::V0_1_2, |pair| {
        let (mut pair, [stopped, running]) = with_a_bird_on_each(pair);
        let birds = [&stopped, &running, "journal-asleep"];
        pair.nests.leave(OLD);
        for bird in birds {
            pair.until(NEW, bird, Index("old".into()), |(): &()| true);
        }
        pair.tell(NEW, &stopped, Stop);
        pair.nests.leave(NEW);
        BOTH.into_iter().for_each(|nest| pair.join(nest));
        pair.until(OLD, &running, Read, |journal: &Journal| journal.nest == NEW);

        for bird in birds {
            let (row, entries) = pair.stored(bird);
            assert_eq!((row.record[0], entries.len()), (3, 2), "{bird}");
            pair.tell(OLD, bird, Delete);
            let (row, entries) = pair.stored(bird);
            assert_eq!((row.status, entries), (Status::Deleted, vec![]), "{bird}");
        }
    });
}

#[test]
#[ignore = "long: needs version 0.1.2"]
fn an_old_nest_that_comes_back_refuses_the_format_and_leaves_its_birds_untouched() {
    on_each_store_with(Release::V0_1_2, |mut pair| {
        pair.join(NEW);
        for bird in ["started", "stopped"] {
            pair.tell(NEW, bird, Start("first".into()));
            pair.tell(NEW, bird, Index("a".into()));
        }
        pair.tell(NEW, "stopped", Stop);
        pair.tell(NEW, "journal-sender", Deliver("later".into()));
        pair.post(NEW, "journal-witness", "journal-on-released", "letter");
        pair.nests.leave(NEW);
        let birds = ["started", "stopped", "journal-sender"];
        let before = birds.map(|bird| pair.stored(bird));

        pair.join(OLD);
        // The search for due rows that finds `journal-witness` has found the sender, too.
        pair.until(OLD, "journal-on-released", Read, |journal: &Journal| {
            journal.lines == ["letter"]
        });
        for (bird, command) in [
            ("started", Remind("tea".into())),
            ("journal-sender", Remind("tea".into())),
            ("stopped", Start("second".into())),
        ] {
            let error = pair.ask::<()>(OLD, bird, command).unwrap_err();
            assert!(error.contains("has format 3") && error.contains("upgrade"), "{bird}: {error}");
        }
        pair.nests.leave(OLD);
        assert_eq!(birds.map(|bird| pair.stored(bird)), before);

        pair.join(NEW);
        assert_eq!(pair.read(NEW, "started").index, ["a"]);
        pair.tell(NEW, "later", Start("first".into()));
        pair.until(NEW, "later", Read, |journal: &Journal| journal.lines == ["sender"]);
    });
}

/// Returns a bird on the old nest, and one on the new.
pub(super) fn with_a_bird_on_each(pair: Pair) -> (Pair, [String; 2]) {
    let (pair, birds) = pair.with_birds(OLD, NEW);
    let on = |nest| birds.iter().find(|bird| pair.read(nest, bird).nest == nest).unwrap().clone();
    let birds = BOTH.map(on);
    (pair, birds)
}
