//! `nests`: one row for each nest.

use flock_actix::__private::documents::nests::{Figures, Nest};

use crate::client::Client;
use crate::failure::Result;
use crate::output::{Field, Output};

pub(super) fn fresh_figures(nest: &Nest) -> Option<&Figures> {
    nest.figures.as_ref().filter(|_| !nest.stale)
}

/// The facts about a nest for which the table has no column.
fn remarks(nest: &Nest) -> Vec<String> {
    let labels = nest.labels.as_ref().filter(|labels| !labels.is_empty());
    let waits = nest.weight == 0 && nest.pending_weight > 0;
    let remarks = [
        nest.stale_reason.clone(),
        waits.then(|| format!("waits to take weight {}", nest.pending_weight)),
        nest.zone.as_ref().map(|zone| format!("zone {zone}")),
        labels.map(|labels| format!("labels {}", labels.join(", "))),
    ];
    remarks.into_iter().flatten().collect()
}

pub(super) fn run(client: &Client, output: &Output) -> Result {
    let document = client.get("nests", &[])?;
    let nests: Vec<Nest> = client.read(&document)?;
    if output.is_json {
        return output.json(&document);
    }
    let row = |nest: &Nest| {
        vec![
            Field::text(&nest.name),
            Field::state(&nest.state),
            Field::optional(nest.address.as_ref()),
            Field::number(nest.weight),
            Field::number(nest.birds),
            Field::number(
                fresh_figures(nest).map(|figures| figures.queued.to_string()).unwrap_or_default(),
            ),
            Field::optional(nest.figures.as_ref().map(|figures| &figures.version)),
            Field::optional(nest.figures.as_ref().and_then(|figures| figures.app_version.as_ref())),
        ]
    };
    let heads = ["NAME", "STATE", "ADDRESS", "WEIGHT", "BIRDS", "QUEUED", "FLOCK", "APP"];
    output.table(&heads, nests.iter().map(row).collect())?;
    let remarks =
        nests.iter().map(|nest| (nest, remarks(nest))).filter(|(_, texts)| !texts.is_empty());
    let rows =
        remarks.map(|(nest, texts)| vec![Field::text(&nest.name), Field::text(texts.join("; "))]);
    output.section("Remarks", &[], rows.collect())
}
