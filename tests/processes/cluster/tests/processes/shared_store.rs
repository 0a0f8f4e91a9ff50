//! Tests durable birds on two nests that share a store: keys, outboxes, maps, reminders, feeds, and
//! names that are used again. `.ci/long` also runs these tests behind PgBouncer.
//!
//! - `pair`: the two nests. `meters`: the same with birds that have logs.
//! - `work`: methods, named maps, `deliver`, jobs, asks, cron and views.
//! - `limits_and_logs`: the limits of jobs, logs and the inbox.
//! - `lost_store`: one nest's packets to PostgreSQL vanish.

mod limits_and_logs;
mod lost_store;
mod meters;
mod pair;
mod work;

use flock_actix::feeds::FollowError;
use flock_tests::eventually;
use flock_tests::protocol::JournalCommand::{
    self, Delete, Follow, Read, Remind, Start, Stop, Write,
};
use flock_tests::protocol::{Followed, Journal};

use pair::{BOTH, Pair, SOON, on_each_store};

#[test]
fn keys_maps_and_reminders_pass_to_the_other_nest_after_a_kill() {
    on_each_store(|pair, victim, heir| {
        let (mut pair, birds) = pair.with_birds(victim, heir);
        for bird in &birds {
            assert_eq!([victim, heir].map(|nest| pair.write(nest, bird, "a")), [1, 1]);
            assert_eq!([heir, victim].map(|nest| pair.write(nest, bird, "b")), [2, 2]);
            pair.tell(victim, bird, Remind("tea".into()));
        }
        pair.kill(victim);
        let reminded = format!("tea on {heir}");
        for bird in &birds {
            pair.until(heir, bird, Read, |journal: &Journal| journal.reminded.contains(&reminded));
            assert_eq!(["a", "b", "c"].map(|line| pair.write(heir, bird, line)), [1, 2, 3]);
            let reused = pair.ask::<u64>(heir, bird, Write { key: "a".into(), line: "z".into() });
            assert!(
                reused
                    .as_ref()
                    .is_err_and(|error| error.starts_with("the idempotency key was already used")),
                "{reused:?}"
            );
            assert_eq!(pair.read(heir, bird).lines, ["a", "b", "c"]);
        }
    });
}

#[test]
fn outboxes_deliver_once_and_in_order_between_the_nests_and_across_a_move() {
    on_each_store(|pair, leaver, heir| {
        let (mut pair, birds) = pair.with_birds(leaver, heir);
        let others = |bird| birds.iter().filter(move |other| *other != bird);
        let post_all = |pair: &Pair, round| {
            for from in &birds {
                others(from).for_each(|to| pair.post(heir, from, to, &format!("{from}: {round}")));
            }
        };
        let await_lines = |pair: &Pair, count| {
            let is_settled =
                |journal: &Journal| journal.outbox == 0 && journal.lines.len() >= count;
            birds.iter().for_each(|bird| pair.until(heir, bird, Read, is_settled));
        };
        birds.iter().for_each(|from| pair.post(leaver, from, "journal-gone", "hello"));
        post_all(&pair, 1);
        await_lines(&pair, 1 + 3);
        post_all(&pair, 2);
        pair.nests.leave(leaver);
        post_all(&pair, 3);
        await_lines(&pair, 1 + 3 * 3);
        for bird in &birds {
            let lines = pair.read(heir, bird).lines;
            let from = |sender: &str| -> Vec<_> {
                lines.iter().filter_map(|line| line.strip_prefix(&format!("{sender}: "))).collect()
            };
            assert_eq!(from("returned"), ["hello"]);
            others(bird).for_each(|sender| assert_eq!(from(sender), ["1", "2", "3"], "{bird}"));
        }
    });
}

#[test]
fn followers_on_both_nests_see_events_presence_a_move_and_an_end() {
    on_each_store(|pair, leaver, heir| {
        let (mut pair, birds) = pair.with_birds(leaver, heir);
        for bird in &birds {
            pair.write(heir, bird, "a");
            BOTH.into_iter().for_each(|nest| pair.tell(nest, bird, Follow(nest.into())));
            pair.write(leaver, bird, "b");
            for nest in BOTH {
                pair.until(nest, bird, JournalCommand::Followed, |followed: &Followed| {
                    followed.lines == ["a", "b"] && followed.present.len() == 2
                });
            }
        }
        // A follower on a busy machine may get a line with a new snapshot, but not all of them.
        for nest in BOTH {
            let mut remote = birds.iter().filter(|bird| pair.read(nest, bird).nest != nest);
            let seen = |bird| pair.ask::<Followed>(nest, bird, JournalCommand::Followed).unwrap();
            assert!(remote.any(|bird| seen(bird).events > 0), "{nest} has got no event");
        }
        pair.nests.leave(leaver);
        let stopped = Some(FollowError::Stopped.to_string());
        for bird in &birds {
            pair.write(heir, bird, "c");
            pair.until(heir, bird, JournalCommand::Followed, |followed: &Followed| {
                followed.lines == ["a", "b", "c"] && followed.present.keys().eq([heir])
            });
            pair.tell(heir, bird, Stop);
            pair.until(heir, bird, JournalCommand::Followed, |followed: &Followed| {
                followed.end == stopped
            });
        }
    });
}

#[test]
fn a_name_that_one_nest_stops_starts_again_with_its_state_on_the_other() {
    use_names_again(&Stop, &["old", "new"]);
}

#[test]
fn a_name_that_one_nest_deletes_starts_again_empty_on_the_other() {
    use_names_again(&Delete, &["new"]);
}

/// Ends birds, and starts their names again: some while both nests run, and the others once the
/// nest that ended them is dead.
fn use_names_again(end: &JournalCommand, expected: &[&str]) {
    on_each_store(|pair, ender, heir| {
        let (mut pair, mut birds) = pair.with_birds(heir, ender);
        birds.sort_by_cached_key(|bird| pair.read(heir, bird).nest);
        for bird in &birds {
            pair.write(heir, bird, "old");
            pair.tell(heir, bird, Remind("tea".into()));
            pair.tell(ender, bird, end.clone());
            assert_is_free(&pair, heir, bird);
        }
        let start_again = |pair: &Pair, bird| {
            pair.tell(heir, bird, Start("second".into()));
            assert_eq!(pair.write(heir, bird, "new"), expected.len() as u64);
        };
        birds.iter().step_by(2).for_each(|bird| start_again(&pair, bird));
        pair.kill(ender);
        birds.iter().skip(1).step_by(2).for_each(|bird| start_again(&pair, bird));
        for bird in &birds {
            let Journal { title, lines, reminders, .. } = pair.read(heir, bird);
            assert_eq!((title.as_str(), reminders), ("second", 0), "{bird}");
            assert_eq!(lines, expected, "{bird}");
        }
    });
}

#[test]
fn each_nest_takes_over_a_store_that_only_the_other_has_written() {
    on_each_store(|mut pair, writer, reader| {
        pair.join(writer);
        let receiver = format!("journal-on-{reader}");
        for bird in ["kept", "stopped", "deleted"] {
            pair.tell(writer, bird, Start("first".into()));
            pair.write(writer, bird, "a");
        }
        pair.tell(writer, "stopped", Stop);
        pair.tell(writer, "deleted", Delete);
        pair.post(writer, "journal-sender", &receiver, "letter");
        pair.tell(writer, "journal-reminded", Remind("tea".into()));
        pair.nests.leave(writer);

        pair.join(reader);
        // Only the letter and the reminder wake these birds.
        eventually(SOON, || match pair.nests.census() {
            awake
                if [&receiver, "journal-reminded"].iter().all(|name| awake.contains_key(*name)) =>
            {
                Ok(())
            }
            awake => Err(format!("only {awake:?} are awake")),
        });
        pair.until(reader, &receiver, Read, |journal: &Journal| journal.lines == ["letter"]);
        assert_eq!(["a", "b"].map(|line| pair.write(reader, "kept", line)), [1, 2]);
        for (bird, lines) in [("stopped", &["a"][..]), ("deleted", &[])] {
            assert_is_free(&pair, reader, bird);
            pair.tell(reader, bird, Start("second".into()));
            assert_eq!(pair.read(reader, bird).lines, lines);
        }
    });
}

#[track_caller]
fn assert_is_free(pair: &Pair, nest: &str, bird: &str) {
    let error = pair.ask::<Journal>(nest, bird, Read).expect_err("the bird has ended");
    assert!(error.starts_with("no bird of this name exists"), "{bird}: {error}");
}
