//! `nests`: one row for each nest.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::client::Client;
use crate::failure::Result;
use crate::output::{Field, Output};

#[derive(Deserialize)]
pub(super) struct Nest {
    pub(super) name: String,
    pub(super) state: String,
    pub(super) weight: u32,
    /// How many names belong to it. Their birds may still be on their way.
    pub(super) birds: u64,
    pub(super) stale_reason: Option<String>,
    address: Option<String>,
    pending_weight: u32,
    labels: Option<Vec<String>>,
    zone: Option<String>,
    stale: bool,
    figures: Option<Figures>,
}

#[derive(Deserialize)]
pub(super) struct Figures {
    /// The birds that are on the nest, by state.
    pub(super) birds: BTreeMap<String, u64>,
    pub(super) moving: u64,
    pub(super) waiting_to_move: u64,
    version: String,
    app_version: Option<String>,
    queued: u64,
}

impl Nest {
    pub(super) fn fresh_figures(&self) -> Option<&Figures> {
        self.figures.as_ref().filter(|_| !self.stale)
    }

    /// What the columns don't say.
    fn remarks(&self) -> Vec<String> {
        let labels = self.labels.as_ref().filter(|it| !it.is_empty());
        let waits = self.weight == 0 && self.pending_weight > 0;
        let remarks = [
            self.stale_reason.clone(),
            waits.then(|| format!("waits to take weight {}", self.pending_weight)),
            self.zone.as_ref().map(|zone| format!("zone {zone}")),
            labels.map(|labels| format!("labels {}", labels.join(", "))),
        ];
        remarks.into_iter().flatten().collect()
    }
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
            Field::text(nest.address.as_deref().unwrap_or_default()),
            Field::number(nest.weight),
            Field::number(nest.birds),
            Field::number(nest.fresh_figures().map(|it| it.queued.to_string()).unwrap_or_default()),
            Field::text(nest.figures.as_ref().map_or("", |it| &it.version)),
            Field::text(
                nest.figures.as_ref().and_then(|it| it.app_version.as_deref()).unwrap_or(""),
            ),
        ]
    };
    let heads = ["NAME", "STATE", "ADDRESS", "WEIGHT", "BIRDS", "QUEUED", "FLOCK", "APP"];
    output.table(&heads, nests.iter().map(row).collect())?;
    let remarks = nests.iter().map(|nest| (nest, nest.remarks())).filter(|(_, it)| !it.is_empty());
    let rows = remarks.map(|(nest, it)| vec![Field::text(&nest.name), Field::text(it.join("; "))]);
    output.section("Remarks", &[], rows.collect())
}
