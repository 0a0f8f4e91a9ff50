//! `views` and `views remove`.

use flock_actix::__private::documents::work::{FailingBird, Version};
use serde_json::json;

use crate::arguments::Confirmed;
use crate::client::Client;
use crate::failure::{Code, Result};
use crate::output::{Field, Output};

pub(super) fn list(client: &Client, output: &Output) -> Result {
    let document = client.get("views", &[])?;
    let all: Vec<Version> = client.read(&document)?;
    if output.is_json || all.is_empty() {
        return output.result(&document, "the flock has no views");
    }
    let heads = ["NAME", "VERSION", "SPECIES", "STATE", "MISSING BIRDS", "ON A NEST", "IN SQL"];
    output.table(&heads, all.iter().map(row).collect())?;
    let heads = ["VIEW", "VERSION", "BIRDS", "FIRST", "ERROR"];
    output.section("Failing birds", &heads, all.iter().filter_map(failure_row).collect())
}

pub(super) fn remove(
    client: &Client,
    output: &Output,
    Confirmed { name, yes }: &Confirmed,
) -> Result {
    let all: Vec<Version> = client.read(&client.get("views", &[])?)?;
    let is_in_use = all.iter().any(|view| view.name == *name && view.in_use);
    if is_in_use && !yes {
        output.note(format!(
            "A nest still has {name}, and fills it again. Until then, its queries fail."
        ));
        output.confirm(*yes, "Remove its rows?")?;
    }
    let done =
        client.post_json("remove-view", &json!({ "name": name, "force": is_in_use || *yes }));
    let done = done.map_err(|failure| {
        failure.hint_for(Code::NotFound, "`flockctl views` lists their names")
    })?;
    let is_done: bool = client.read(&done["done"])?;
    let outcome = if is_done {
        format!("removed the rows of {name}")
    } else {
        format!("the nest goes on removing {name}, as `flockctl views` shows")
    };
    let refill = if is_in_use { "; a nest still has the view, and fills it again" } else { "" };
    output.result(&done, outcome + refill)
}

fn row(view: &Version) -> Vec<Field> {
    let missing = match (view.missing, view.birds) {
        (Some(missing), Some(birds)) => format!("{missing} of {birds}"),
        (Some(missing), None) => missing.to_string(),
        (None, _) => String::new(),
    };
    let [name, version] = title(view);
    let [in_use, in_sql] =
        [view.in_use, view.in_sql].map(|is_set| Field::text(if is_set { "yes" } else { "no" }));
    let (species, state) = (Field::text(&view.species), Field::state(&view.state));
    vec![name, version, species, state, Field::number(missing), in_use, in_sql]
}

fn failure_row(view: &Version) -> Option<Vec<Field>> {
    let FailingBird { bird, error } = view.first_failure.as_ref()?;
    let [name, version] = title(view);
    let birds = Field::number(view.failing?);
    Some(vec![name, version, birds, Field::text(bird.as_str()), Field::text(error)])
}

fn title(view: &Version) -> [Field; 2] {
    [Field::text(&view.name), Field::text(format!("{:.8}", view.version))]
}
