//! Views beside a released nest that lacks them, and changes birds. Version 0.1.2 knows no views at all.

use std::collections::BTreeMap;

use flock_tests::eventually;
use flock_tests::protocol::JournalCommand::{Delete, Start, Stop};
use flock_tests::protocol::Viewed;

use crate::mixed_store::pair::{BOTH, Pair, SOON, on_each_store};

const OLD: &str = BOTH[0];
const NEW: &str = BOTH[1];

/// Two nests, and the lines that their birds have acknowledged.
struct Journals {
    pair: Pair,
    lines: BTreeMap<String, Vec<String>>,
}

#[test]
fn views_follow_an_old_nest_that_was_running_before_them() {
    on_each_store(|pair| {
        let mut all = Journals { pair, lines: BTreeMap::new() };
        all.pair.join(OLD);
        all.create(OLD, "earlier", "a");
        all.pair.join_with_views();
        all.await_right_views();

        let (mut tried, mut bird) = (0, String::new());
        eventually(SOON, || {
            tried += 1;
            bird = format!("book-{tried}");
            all.create(OLD, &bird, "a");
            (all.pair.read(OLD, &bird).nest == OLD).then_some(()).ok_or("the old nest gets no bird")
        });
        all.await_right_views();
        for nest in BOTH {
            all.write(nest, &bird, &format!("changed through {nest}"));
            all.await_right_views();
            all.delete(nest, &bird);
            all.await_right_views();
            all.create(nest, &bird, &format!("created through {nest}"));
            all.await_right_views();
        }
    });
}

#[test]
fn views_miss_the_birds_that_a_rollback_has_changed_until_the_next_deploy() {
    on_each_store(|pair| {
        let mut all = Journals { pair, lines: BTreeMap::new() };
        all.pair.join_with_views();
        for bird in ["untouched", "changed", "stopped", "deleted", "reused"] {
            all.create(NEW, bird, "a");
            all.write(NEW, bird, "b");
        }
        assert_eq!(all.query(), all.wanted());
        all.pair.nests.leave(NEW);

        all.pair.join(OLD);
        all.create(OLD, "created", "c");
        all.write(OLD, "changed", "c");
        all.write(OLD, "stopped", "c");
        all.pair.tell(OLD, "stopped", Stop);
        all.delete(OLD, "deleted");
        all.delete(OLD, "reused");
        all.create(OLD, "reused", "c");

        // This nest can query the views, but doesn't fill them.
        all.pair.join(NEW);
        assert_eq!(all.query(), [Viewed::Missing(4), Viewed::Missing(4)]);
        all.pair.nests.leave(NEW);

        all.pair.join_with_views();
        all.await_right_views();
    });
}

impl Journals {
    fn create(&mut self, nest: &str, bird: &str, line: &str) {
        self.pair.tell(nest, bird, Start("title".into()));
        self.write(nest, bird, line);
    }

    fn write(&mut self, nest: &str, bird: &str, line: &str) {
        self.pair.write(nest, bird, line);
        self.lines.entry(bird.into()).or_default().push(line.into());
    }

    fn delete(&mut self, nest: &str, bird: &str) {
        self.pair.tell(nest, bird, Delete);
        self.lines.remove(bird);
    }

    /// Waits until both views are complete. Each must be right whenever it is.
    fn await_right_views(&self) {
        let wanted = self.wanted();
        eventually(SOON, || {
            let found = self.query();
            for (found, wanted) in found.iter().zip(&wanted) {
                let is_honest = found == wanted || matches!(found, Viewed::Missing(_));
                assert!(is_honest, "a complete view has {found:?} instead of {wanted:?}");
            }
            if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }

    fn query(&self) -> [Viewed; 2] {
        self.pair.query(NEW)
    }

    fn wanted(&self) -> [Viewed; 2] {
        let counts = self.lines.iter().map(|(bird, lines)| format!("{bird}: {}", lines.len()));
        let lines = (self.lines.iter())
            .flat_map(|(bird, lines)| lines.iter().map(move |line| format!("{bird}: {line}")));
        [Viewed::Rows(counts.collect()), Viewed::Rows(lines.collect())]
    }
}
