//! `status`: the flock in a few lines.

use std::collections::BTreeMap;

use flock_actix::__private::documents::WaitedFor;
use flock_actix::__private::documents::nests::{Cause, Cluster, Nest, Species};
use serde_json::json;

use crate::client::Client;
use crate::commands::events::{self, deduplicated};
use crate::commands::nests::fresh_figures;
use crate::commands::{sleepers, species};
use crate::failure::{Code, Result};
use crate::output::{Field, Output, tally, time};

/// How many of the birds that have crashed last are listed.
const MAX_CRASHES: usize = 5;

/// If more nests have a problem, only their number is shown.
const MAX_NAMED_NESTS: usize = 3;

pub(super) fn run(client: &Client, output: &Output) -> Result {
    let mut document = client.get("cluster", &[])?;
    let cluster: Cluster = client.read(&document)?;
    let flock: String = client.read(&client.get("config", &[])?["flock"])?;
    let nests: Vec<Nest> = client.read(&client.get("nests", &[])?)?;
    let calls = client.get("species", &[])?;
    let all_species: Vec<Species> = client.read(&calls)?;

    let (mut nest_states, mut bird_states) = (BTreeMap::new(), BTreeMap::new());
    for nest in &nests {
        *nest_states.entry(nest.state.as_str()).or_default() += 1;
    }
    let figures = nests.iter().filter_map(fresh_figures);
    for (state, birds) in figures.clone().flat_map(|figures| &figures.birds) {
        *bird_states.entry(state.as_str()).or_default() += *birds as u64;
    }
    let moving: usize = figures.map(|figures| figures.moving + figures.waiting_to_move).sum();

    let drained = nests.iter().filter(|nest| nest.state == "up" && nest.weight == 0);
    let drained: Vec<_> = drained.map(|nest| nest.name.as_str()).collect();

    if output.is_json {
        (document["flock"], document["moving"]) = (json!(flock), json!(moving));
        (document["nest_states"], document["bird_states"]) =
            (json!(nest_states), json!(bird_states));
        (document["calls"], document["stored"]) = (calls, sleepers::fetch(client, output));
        output.json(&document)?;
    } else {
        output.facts([
            ("flock", Field::text(format!("{flock}, as {} sees it", cluster.nest))),
            ("nests", Field::text(tally(&nest_states))),
            ("weight 0", Field::text(drained.join(", "))),
            (
                "birds",
                Field::text(if bird_states.is_empty() {
                    "none awake".into()
                } else {
                    tally(&bird_states)
                }),
            ),
            ("moving", Field::text(if moving > 0 { moving.to_string() } else { String::new() })),
            ("species", Field::text(cluster.species.join(", "))),
            ("problems", Field::text(if cluster.problems.is_empty() { "none" } else { "" })),
        ])?;
        output.section("Problems", &[], problem_rows(&cluster))?;
        species::show_failures(output, &all_species)?;
        show_crashes(client, output)?;
        let stored: Option<_> = client.read(&sleepers::fetch(client, output))?;
        stored.map_or(Ok(()), |counts| sleepers::show(output, &counts))?;
        let busiest = cluster.busiest.iter().map(|bird| {
            let rate = Field::number(format!("{:.1}", bird.handled_per_second));
            let [name, nest] = [bird.name.as_str(), bird.nest.as_str()].map(Field::text);
            let events = Field::number(format!("{:.1}", bird.events_per_second));
            vec![name, nest, rate, Field::number(bird.queued), events]
        });
        let heads = ["NAME", "NEST", "HANDLED/S", "QUEUED", "EVENTS/S"];
        output.section("Busiest birds", &heads, busiest.collect())?;
        show_waits(output, &cluster.waited_for)?;
        species::suggest_staying_awake(output, &all_species)?;
        species::show_slow_methods(output, &all_species)?;
    }
    if cluster.problems.is_empty() { Ok(()) } else { Err(Code::Problems.because("")) }
}

fn problem_rows(cluster: &Cluster) -> Vec<Vec<Field>> {
    let row = |nests: &str, text: &str| vec![Field::text(nests), Field::text(text)];
    let rows = cluster.causes.iter().map(|Cause { nests, text, error, effects, .. }| {
        let nests = match nests.len() {
            ..=MAX_NAMED_NESTS => nests.join(", "),
            many => format!("{many} nests"),
        };
        let mut sentences = vec![text.clone()];
        sentences.extend(effects.iter().map(|effect| format!("As a result, {effect}")));
        sentences.extend(error.iter().map(|error| format!("Last error: {error}")));
        let join = |all: String, next| format!("{}. {next}", all.trim_end_matches('.'));
        row(&nests, &sentences.into_iter().reduce(join).unwrap_or_default())
    });
    rows.collect()
}

fn show_waits(output: &Output, birds: &[WaitedFor]) -> Result {
    let rows = birds.iter().map(|WaitedFor { name, waits, seconds }| {
        let mean = format!("{:.1} ms", seconds * 1e3 / *waits as f64);
        let total = format!("{seconds:.3} s");
        let name = Field::text(name.as_str());
        vec![name, Field::number(waits), Field::number(mean), Field::number(total)]
    });
    let title = "Birds that transactions wait for";
    output.section(title, &["NAME", "WAITS", "MEAN", "TOTAL"], rows.collect())
}

fn show_crashes(client: &Client, output: &Output) -> Result {
    // A nest serves only so many streams of events, and the rest of the status needs none.
    let events = events::recent(client).unwrap_or_else(|failure| {
        output.note(format!("recent crashes are missing: {}", failure.text));
        Vec::new()
    });
    let crashes = events.iter().filter(|event| matches!(&*event.line.kind, "Crashed" | "Grounded"));
    let birds = deduplicated(crashes, |event| &event.line.bird).into_iter().rev().take(MAX_CRASHES);
    let rows = birds.map(|(last, _)| {
        let name = last.line.bird.as_ref().map_or("", |name| name.as_str());
        [name, last.nest.as_str(), &time(last.line.time_ms)].map(Field::text).into()
    });
    let title = "Birds that have crashed (`flockctl bird NAME` says why)";
    output.section(title, &["NAME", "NEST", "LAST TIME"], rows.collect())
}
