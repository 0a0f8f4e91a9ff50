//! The parts of `status` that show which calls fail, and which wake their birds.

use flock_actix::__private::documents::nests::{Named, Species};

use crate::failure::Result;
use crate::output::{Field, Output, tally};

/// The first calls of any nest wake their birds, so fewer wakes mean nothing.
const MANY_WAKES: u64 = 100;

pub(super) fn show_failures(output: &Output, all: &[Species]) -> Result {
    let messages =
        all.iter().flat_map(|species| species.messages.iter().map(move |it| (species, it)));
    let failing = messages.filter(|(_, it)| !it.figures.failures.is_empty());
    let rows = failing.map(|(species, Named { name, figures })| {
        let [species, name, failures] =
            [&species.name, name, &tally(&figures.failures)].map(Field::text);
        vec![species, name, Field::number(figures.calls), failures]
    });
    let heads = ["SPECIES", "MESSAGE", "CALLS", "FAILED"];
    output.section("Failed calls since the nests began", &heads, rows.collect())
}

pub(super) fn suggest_staying_awake(output: &Output, all: &[Species]) -> Result {
    let sleepy = all.iter().filter(|it| {
        it.could_stay_awake && it.wakes >= MANY_WAKES && it.wakes > it.all.handled / 2
    });
    let rows = sleepy.map(|it| {
        let name = it.renamed_to.as_ref().unwrap_or(&it.name);
        vec![Field::text(name), Field::number(it.all.handled), Field::number(it.wakes)]
    });
    let title = "Most calls wake their bird (`Builder::stay_awake()` keeps birds in memory)";
    output.section(title, &["SPECIES", "HANDLED", "WAKES"], rows.collect())
}
