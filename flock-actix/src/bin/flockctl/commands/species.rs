//! The parts of `status` that show which calls fail, which are slow, and which wake their birds.

use flock_actix::__private::documents::nests::{CallFigures, Named, Species};

use crate::failure::Result;
use crate::output::{Field, Output, tally};

/// The first calls of any nest wake their birds, so fewer wakes mean nothing.
const MANY_WAKES: u64 = 100;

/// A method is slow if a recent run has taken this many seconds.
const SLOW_RUN: f64 = 0.1;

/// It is also slow if its runs take this long on average, once they add up to [`SLOW_TOTAL`].
const SLOW_MEAN: f64 = 0.002;
const SLOW_TOTAL: f64 = 1.0;

const MAX_SLOW_METHODS: usize = 10;

pub(super) fn show_failures(output: &Output, all: &[Species]) -> Result {
    let messages = all
        .iter()
        .flat_map(|species| species.messages.iter().map(move |message| (species, message)));
    let failing = messages.filter(|(_, message)| !message.figures.failures.is_empty());
    let rows = failing.map(|(species, Named { name, figures })| {
        let [species, name, failures] =
            [&species.name, name, &tally(&figures.failures)].map(Field::text);
        vec![species, name, Field::number(figures.calls), failures]
    });
    let heads = ["SPECIES", "MESSAGE", "CALLS", "FAILED"];
    output.section("Failed calls since the nests began", &heads, rows.collect())
}

pub(super) fn show_slow_methods(output: &Output, all: &[Species]) -> Result {
    let mut slow = Vec::new();
    for species in all {
        for Named { name, figures } in &species.messages {
            let CallFigures { handled, handler_seconds, longest_handler_seconds, .. } = *figures;
            let Some((total, longest)) = handler_seconds.zip(longest_handler_seconds) else {
                continue;
            };
            // A message from the bird's own `Addr` has a time, but isn't counted.
            let mean = (handled > 0).then(|| total / handled as f64);
            if longest >= SLOW_RUN || (total >= SLOW_TOTAL && mean >= Some(SLOW_MEAN)) {
                let row = vec![
                    Field::text(species.renamed_to.as_ref().unwrap_or(&species.name)),
                    Field::text(name),
                    Field::number(handled),
                    Field::number(mean.map_or("-".into(), milliseconds)),
                    Field::number(milliseconds(longest)),
                    Field::number(format!("{total:.1} s")),
                ];
                slow.push((longest, row));
            }
        }
    }
    slow.sort_by(|(one, _), (other, _)| other.total_cmp(one));
    let rows = slow.into_iter().take(MAX_SLOW_METHODS).map(|(_, row)| row);
    let title = "Slow methods (the other birds of their thread wait for them)";
    let heads = ["SPECIES", "MESSAGE", "HANDLED", "MEAN", "LONGEST LATELY", "TOTAL"];
    output.section(title, &heads, rows.collect())
}

fn milliseconds(seconds: f64) -> String {
    format!("{:.1} ms", seconds * 1e3)
}

pub(super) fn suggest_staying_awake(output: &Output, all: &[Species]) -> Result {
    let often_woken = all.iter().filter(|species| {
        species.could_stay_awake
            && species.wakes >= MANY_WAKES
            && species.wakes > species.all.handled / 2
    });
    let rows = often_woken.map(|species| {
        let name = species.renamed_to.as_ref().unwrap_or(&species.name);
        vec![Field::text(name), Field::number(species.all.handled), Field::number(species.wakes)]
    });
    let title = "Most calls wake their bird (`Builder::stay_awake()` keeps birds in memory)";
    output.section(title, &["SPECIES", "HANDLED", "WAKES"], rows.collect())
}
