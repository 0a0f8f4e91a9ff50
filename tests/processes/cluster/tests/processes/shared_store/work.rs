//! Methods, named maps, `deliver`, jobs, asks, cron and views.

use flock_tests::eventually;
use flock_tests::protocol::JournalCommand::{
    Ask, Chime, Deliver, Index, Read, RunErrand, Spoil, Start,
};
use flock_tests::protocol::{Errand, Hitch, Journal, Viewed};

use crate::shared_store::pair::{BOTH, Pair, SOON, on_each_store};

#[test]
fn turns_that_are_kept_or_undone_look_the_same_on_both_nests_and_their_views_across_a_move() {
    on_each_store(|pair, leaver, heir| {
        let (mut pair, birds) = Pair { has_views: true, ..pair }.with_birds(leaver, heir);
        let mut kept = Vec::new();
        let mut take_turns = |pair: &Pair, caller: &str, line: &'static str| {
            kept.push(line);
            for bird in &birds {
                let spoil = Spoil { line: "spoiled".into(), to: birds[0].clone() };
                assert_eq!(pair.ask::<()>(caller, bird, spoil), Err("spoiled is undone".into()));
                pair.tell(caller, bird, Index(line.into()));
            }
            for bird in &birds {
                let journal = pair.read(caller, bird);
                assert_eq!([&journal.lines, &journal.index], [&kept; 2], "{bird}");
                assert_eq!([journal.outbox, journal.reminders, journal.jobs.len()], [0; 3]);
            }
            views_of(&birds, &kept)
        };
        for (caller, line) in [(leaver, "a"), (heir, "b")] {
            let wanted = take_turns(&pair, caller, line);
            BOTH.into_iter().for_each(|nest| assert_eq!(pair.query(nest), wanted, "{nest}"));
        }
        pair.nests.leave(leaver);
        let wanted = take_turns(&pair, heir, "c");
        assert_eq!(pair.query(heir), wanted);

        // The first nest comes back without views, so it can't fill what the other has written.
        pair.has_views = false;
        pair.join(leaver);
        assert_eq!(pair.query(leaver), wanted);
    });
}

#[test]
fn asks_and_deliveries_cross_between_the_nests_and_work_passes_to_the_other_after_a_kill() {
    on_each_store(|pair, victim, heir| {
        let (mut pair, mut birds) = pair.with_birds(victim, heir);
        birds.sort_by_cached_key(|bird| pair.read(heir, bird).nest != victim);
        let [worker, asker, _, signer] = &birds[..] else { panic!("each nest runs two birds") };
        for (from, to) in [(asker, signer), (signer, asker)] {
            ask_and_deliver(&pair, heir, from, to);
        }

        let hitches = [Hitch::AttemptHangs, Hitch::AttemptFails, Hitch::ResultIsRefused];
        let [hanging, failing, refused] =
            hitches.map(|hitch| begin(&pair, victim, worker, heir, hitch));
        pair.tell(heir, worker, Chime);
        await_chimes(&pair, victim, worker);
        assert_eq!(pair.read(heir, worker).jobs.len(), 3);

        pair.kill(victim);
        let mut results = [(hanging, heir), (failing, heir), (refused, victim)]
            .map(|(key, nest)| format!("{key} ran on {nest}"));
        results.sort();
        assert_eq!(settled_lines(&pair, heir, worker), results);
        await_chimes(&pair, heir, worker);
    });
}

#[test]
fn each_nest_finishes_the_work_that_the_other_has_left_in_the_store() {
    on_each_store(|pair, writer, reader| {
        let mut pair = Pair { has_views: true, ..pair };
        pair.join(writer);
        let failing = begin(&pair, writer, "journal-failing", reader, Hitch::AttemptFails);
        let refused = begin(&pair, writer, "journal-refusing", reader, Hitch::ResultIsRefused);
        let signer = format!("journal-on-{reader}");
        pair.tell(writer, "journal-asking", Ask { to: signer.clone(), line: "deed".into() });
        pair.tell(writer, "journal-sending", Deliver("later".into()));
        pair.tell(writer, "journal-chiming", Chime);
        pair.nests.leave(writer);

        pair.join(reader);
        // Only their work wakes these birds.
        let woken =
            ["failing", "refusing", "asking", "chiming"].map(|title| format!("journal-{title}"));
        eventually(SOON, || match pair.nests.census() {
            awake if woken.iter().all(|bird| awake.contains_key(bird)) => Ok(()),
            awake => Err(format!("only {awake:?} are awake")),
        });
        pair.tell(reader, "later", Start("first".into()));
        await_chimes(&pair, reader, "journal-chiming");
        assert_eq!(settled_lines(&pair, reader, "journal-sending"), [""; 0]);
        let lines = [
            ("journal-asking", "deed: Ok(Ok(1))".to_owned()),
            ("journal-failing", format!("{failing} ran on {reader}")),
            (&signer, "deed".to_owned()),
            ("journal-refusing", format!("{refused} ran on {writer}")),
            ("later", "sending".to_owned()),
        ];
        for (bird, line) in &lines {
            assert_eq!(settled_lines(&pair, reader, bird), [line.as_str()], "{bird}");
        }
        let rows = lines.map(|(bird, line)| format!("{bird}: {line}"));
        assert_eq!(pair.query(reader)[1], Viewed::Rows(rows.into()));
    });
}

/// Makes one bird ask another for a line that is kept and for one that is undone, and deliver its title.
fn ask_and_deliver(pair: &Pair, nest: &str, from: &str, to: &str) {
    let mut theirs = pair.read(nest, to).lines;
    let mut own = pair.read(nest, from).lines;
    own.push(format!("deed: Ok(Ok({}))", theirs.len() + 1));
    own.push(r#"forgery: Ok(Err("it is forged"))"#.into());
    theirs.extend(["deed".into(), "first".into()]);
    let ask = |line: &str| Ask { to: to.into(), line: line.into() };
    for command in [ask("deed"), ask("forgery"), Deliver(to.into())] {
        pair.tell(nest, from, command);
        await_settled(pair, nest, from);
    }
    assert_eq!([from, to].map(|bird| pair.read(nest, bird).lines), [own, theirs]);
}

/// Starts a job that only the nest `finisher` can finish, and waits for its hitch. Returns its key.
fn begin(pair: &Pair, nest: &str, bird: &str, finisher: &str, hitch: Hitch) -> String {
    let errand = Errand { nest: finisher.into(), elsewhere: hitch };
    let key: String = pair.ask(nest, bird, RunErrand(errand)).unwrap();
    pair.until(nest, bird, Read, |journal: &Journal| {
        let job = &journal.jobs[&key];
        match hitch {
            Hitch::AttemptHangs => job.is_running,
            Hitch::AttemptFails => job.attempts > 1,
            Hitch::ResultIsRefused => job.attempts == 1 && !job.is_running,
        }
    });
    key
}

/// Waits for two firings on this nest. The second shows that the nest has read the schedule.
fn await_chimes(pair: &Pair, nest: &str, bird: &str) {
    let second = format!("second chime on {nest}");
    pair.until(nest, bird, Read, |journal: &Journal| journal.reminded.contains(&second));
}

fn await_settled(pair: &Pair, nest: &str, bird: &str) {
    pair.until(nest, bird, Read, |journal: &Journal| {
        journal.jobs.is_empty() && journal.outbox == 0
    });
}

/// The sorted lines of a bird, once it has no job and no message left.
fn settled_lines(pair: &Pair, nest: &str, bird: &str) -> Vec<String> {
    await_settled(pair, nest, bird);
    let mut lines = pair.read(nest, bird).lines;
    lines.sort();
    lines
}

/// What the views hold if each of these birds has these lines, and no other has any.
fn views_of(birds: &[String], lines: &[&str]) -> [Viewed; 2] {
    let mut birds = birds.to_vec();
    birds.sort();
    let counts = birds.iter().map(|bird| format!("{bird}: {}", lines.len()));
    let lines =
        birds.iter().flat_map(|bird| lines.iter().map(move |line| format!("{bird}: {line}")));
    [Viewed::Rows(counts.collect()), Viewed::Rows(lines.collect())]
}
