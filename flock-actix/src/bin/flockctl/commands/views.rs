//! `views` and `views remove`.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::arguments::Confirmed;
use crate::client::Client;
use crate::failure::{Code, Result};
use crate::output::{Field, Output};

#[derive(Deserialize)]
struct Version {
    name: String,
    version: String,
    species: String,
    state: String,
    missing: Option<u64>,
    birds: Option<u64>,
    failing: Option<u64>,
    first_failure: Option<FailingBird>,
    in_use: bool,
    in_sql: bool,
}

#[derive(Deserialize)]
struct FailingBird {
    bird: String,
    error: String,
}

pub(super) fn list(client: &Client, output: &Output) -> Result {
    let document = fetch(client)?;
    let all: Vec<Version> = client.read(&document)?;
    if output.is_json || all.is_empty() {
        return output.result(&document, "the flock has no views");
    }
    let heads = ["NAME", "VERSION", "SPECIES", "STATE", "MISSING BIRDS", "ON A NEST", "IN SQL"];
    output.table(&heads, all.iter().map(Version::row).collect())?;
    let heads = ["VIEW", "VERSION", "BIRDS", "FIRST", "ERROR"];
    output.section("Failing birds", &heads, all.iter().filter_map(Version::failure_row).collect())
}

pub(super) fn remove(
    client: &Client,
    output: &Output,
    Confirmed { name, yes }: &Confirmed,
) -> Result {
    let all: Vec<Version> = client.read(&fetch(client)?)?;
    let is_in_use = all.iter().any(|it| it.name == *name && it.in_use);
    if is_in_use && !yes {
        output.note(format!(
            "A nest still has {name}, and fills it again. Until then, its queries fail."
        ));
        output.confirm("Remove its rows?")?;
    }
    let done =
        client.post_json("remove-view", &json!({ "name": name, "force": is_in_use || *yes }));
    let done =
        done.map_err(|it| it.hint_for(Code::NotFound, "`flockctl views` lists their names"))?;
    let outcome = match client.read(&done["done"])? {
        true => format!("removed the rows of {name}"),
        false => format!("the nest goes on removing {name}, as `flockctl views` shows"),
    };
    let refill = if is_in_use { "; a nest still has the view, and fills it again" } else { "" };
    output.result(&done, outcome + refill)
}

fn fetch(client: &Client) -> Result<Value> {
    client.get("views", &[]).map_err(|failure| match failure.code {
        Code::NotFound => Code::Refused
            .because("this nest doesn't know views")
            .hint("set --url to a nest with a newer version of Flock"),
        _ => failure,
    })
}

impl Version {
    fn row(&self) -> Vec<Field> {
        let missing = match (self.missing, self.birds) {
            (Some(missing), Some(birds)) => format!("{missing} of {birds}"),
            (Some(missing), None) => missing.to_string(),
            (None, _) => String::new(),
        };
        let [name, version] = self.title();
        let [in_use, in_sql] =
            [self.in_use, self.in_sql].map(|it| Field::text(if it { "yes" } else { "no" }));
        let (species, state) = (Field::text(&self.species), Field::state(&self.state));
        vec![name, version, species, state, Field::number(missing), in_use, in_sql]
    }

    fn failure_row(&self) -> Option<Vec<Field>> {
        let (FailingBird { bird, error }, [name, version]) =
            (self.first_failure.as_ref()?, self.title());
        Some(vec![
            name,
            version,
            Field::number(self.failing?),
            Field::text(bird),
            Field::text(error),
        ])
    }

    fn title(&self) -> [Field; 2] {
        [Field::text(&self.name), Field::text(format!("{:.8}", self.version))]
    }
}
