//! Claims, shared rounds and new columns, which both nests know. Needs version 0.1.6 or later.

use flock_tests::protocol::MeterCommand::{Claim, Trim};
use flock_tests::{Release, eventually};

use crate::mixed_store::meters::Meters;
use crate::mixed_store::new_column::query_through_a_canary_and_a_rollback;
use crate::mixed_store::pair::{SOON, both_ways_on_each_store};
use crate::mixed_store::since_0_1_5::{readings, rush, shared_rounds};

#[test]
fn a_value_that_one_build_claims_is_taken_for_the_other_also_after_a_kill() {
    both_ways_on_each_store(|pair, victim, heir| {
        let mut meters = Meters::start(pair.release, pair.store, "released", [victim, heir]);
        let owner = meters.ids[0];
        let rival = meters.ids[1];
        let claim = |meters: &Meters, nest, id, step: &str, old, new| {
            meters.ask::<()>(nest, id, Claim { key: format!("{step} {new}"), old, new })
        };
        let taken = Err("this serial is taken".to_owned());
        for serial in 0..4 {
            assert_eq!(claim(&meters, victim, owner, "first", None, serial), Ok(()));
            assert_eq!(claim(&meters, heir, rival, "second", None, serial), taken);
        }
        meters.assert_all_frames_were_understood();

        meters.nests.kill(victim);
        for serial in 0..4 {
            assert_eq!(claim(&meters, heir, rival, "third", None, serial), taken);
            assert_eq!(claim(&meters, heir, owner, "change", Some(serial), serial + 10), Ok(()));
            assert_eq!(claim(&meters, heir, rival, "fourth", None, serial), Ok(()));
        }
    });
}

#[test]
fn each_build_shares_rounds_on_a_hot_bird_of_the_other() {
    both_ways_on_each_store(|pair, home, coordinator| {
        let mut meters = Meters::start(pair.release, pair.store, "released", [home, coordinator]);
        let hot = meters.ids[0];
        let mut last = 0;
        eventually(SOON, || {
            let batch = last + 1..=last + 24;
            last = *batch.end();
            rush(&mut meters, &[coordinator], batch.clone(), |_| {});
            let mut noted = readings(&meters, home, hot);
            noted.sort_unstable();
            assert_eq!(noted, Vec::from_iter(batch));
            // `readings` returns only one page.
            assert_eq!(meters.ask(home, hot, Trim(last.unsigned_abs())), Ok(()));
            (shared_rounds(&meters, coordinator) > 0).then_some(()).ok_or("no round was shared")
        });
        meters.assert_all_frames_were_understood();
    });
}

#[test]
fn no_query_fails_or_is_stale_while_a_view_gains_and_loses_a_column() {
    query_through_a_canary_and_a_rollback(Release::tested());
}
