//! The part of `status` that shows which calls fail.

use flock_actix::__private::documents::nests::{Named, Species};

use crate::failure::Result;
use crate::output::{Field, Output, tally};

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
