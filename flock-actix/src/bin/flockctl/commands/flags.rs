//! `flagged` and `unflag`: the birds that need attention after a release or a restore.

use flock_actix::__private::documents::repairs::{FlaggedBird, Flags};
use serde_json::json;

use crate::arguments::Unflag;
use crate::client::Client;
use crate::failure::{Code, Result};
use crate::output::{Field, Output, count};

pub(super) fn list(client: &Client, output: &Output) -> Result {
    let document = client.get("flagged", &[])?;
    let Flags { birds, more } = client.read(&document)?;
    let outcome = if birds.is_empty() { Ok(()) } else { Err(Code::Problems.because("")) };
    if output.is_json || birds.is_empty() {
        return output.result(&document, "no bird is flagged").and(outcome);
    }
    let row =
        |bird: FlaggedBird| [bird.name, bird.species, bird.flag.replace('_', " "), bird.subject];
    let rows = birds.into_iter().map(|bird| row(bird).map(Field::text).into());
    output.table(&["BIRD", "SPECIES", "FLAG", "ABOUT"], rows.collect())?;
    if more {
        output.note("there may be more; they appear as these are lowered");
    }
    output.note("`flockctl status` says what to do");
    outcome
}

pub(super) fn lower(client: &Client, output: &Output, Unflag { name, species }: &Unflag) -> Result {
    let body =
        name.as_ref().map_or_else(|| json!({ "species": species }), |name| json!({ "name": name }));
    let done = client.post_json("unflag", &body)?;
    match client.read(&done["lowered"])? {
        0 => Err(Code::NotFound
            .because("there is no such flag to lower")
            .hint("`flockctl flagged` lists them. The flag of a view goes when the view has the bird again")),
        lowered => output.result(&done, format!("lowered {}", count(lowered, "flag"))),
    }
}
