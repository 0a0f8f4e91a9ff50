//! The part of `status` that shows which calls fail.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::failure::Result;
use crate::output::{Field, Output, tally};

#[derive(Deserialize)]
pub(super) struct Species {
    name: String,
    messages: Vec<Message>,
}

#[derive(Deserialize)]
struct Message {
    name: String,
    calls: u64,
    failures: BTreeMap<String, u64>,
}

pub(super) fn show_failures(output: &Output, all: &[Species]) -> Result {
    let messages =
        all.iter().flat_map(|species| species.messages.iter().map(move |it| (species, it)));
    let rows = messages.filter(|(_, it)| !it.failures.is_empty()).map(|(species, message)| {
        let [species, name, failures] =
            [&species.name, &message.name, &tally(&message.failures)].map(Field::text);
        vec![species, name, Field::number(message.calls), failures]
    });
    let heads = ["SPECIES", "MESSAGE", "CALLS", "FAILED"];
    output.section("Failed calls since the nests began", &heads, rows.collect())
}
