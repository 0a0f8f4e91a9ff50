//! Claims that birds own, `if_exists` and patches, which both nests know. Needs version 0.1.7 or later.

use flock_actix::calls::CallError;
use flock_tests::protocol::JournalCommand::Patch;
use flock_tests::protocol::MeterCommand::{Delete, Note, NoteIfExists, Own};

use crate::mixed_store::meters::Meters;
use crate::mixed_store::pair::{BOTH, both_ways_on_each_store, on_each_store};
use crate::mixed_store::since_0_1_5::readings;

#[test]
fn the_claim_of_a_bird_holds_for_the_other_build_until_that_deletes_the_bird() {
    both_ways_on_each_store(|pair, home, other| {
        let meters = Meters::start(pair.release, pair.store, "released", [home, other]);
        let owner = meters.ids[0];
        let rival = meters.ids[1];
        meters.tell_all(home, &Note(1));
        for serial in 0..4 {
            assert_eq!(meters.ask(home, owner, Own(serial)), Ok(()));
            let taken = meters.ask::<()>(other, rival, Own(serial));
            assert_eq!(taken, Err("this serial is taken".into()));
        }
        assert_eq!(meters.ask(other, owner, Delete), Ok(()));
        for serial in 0..4 {
            assert_eq!(meters.ask(other, rival, Own(serial)), Ok(()));
        }
        meters.assert_all_frames_were_understood();
    });
}

#[test]
fn a_call_with_if_exists_creates_no_bird_on_either_build() {
    on_each_store(|pair| {
        let meters = Meters::start(pair.release, pair.store, "released", BOTH);
        meters.tell_all("released", &Note(1));
        meters.tell_all("released", &NoteIfExists(2));
        meters.tell_all("current", &NoteIfExists(3));
        for &id in &meters.ids {
            assert_eq!(readings(&meters, "current", id), [1, 2, 3]);
            assert_eq!(meters.ask("current", id, Delete), Ok(()));
            for nest in BOTH {
                let refused = meters.ask::<()>(nest, id, NoteIfExists(4));
                assert_eq!(refused, Err(CallError::NoSuchBird.to_string()), "{nest}");
            }
        }
        meters.assert_all_frames_were_understood();
    });
}

#[test]
fn each_build_patches_the_birds_of_the_other_once() {
    both_ways_on_each_store(|pair, first, second| {
        let (pair, birds) = pair.with_birds(first, second);
        let patch = |nest, bird| pair.ask(nest, bird, Patch(r#"{"count": 10}"#.into()));
        for bird in &birds {
            assert_eq!(patch(first, bird), Ok(true));
            assert_eq!(pair.write(second, bird, "a"), 11);
            // It has the same key, and so gets the first answer.
            assert_eq!(patch(second, bird), Ok(true));
            assert_eq!(pair.write(first, bird, "b"), 12);
        }
    });
}
