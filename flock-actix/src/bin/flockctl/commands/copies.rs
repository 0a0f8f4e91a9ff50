//! `copies`: what the store has kept of a bird, or of a species.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::arguments::Copies;
use crate::client::Client;
use crate::commands::{NO_SUCH_BIRD, NO_SUCH_COPY, no_bird_of};
use crate::failure::{Code, Result};
use crate::output::{Field, Output, count, json_line, time};

#[derive(Deserialize)]
struct OfBird {
    copies: Vec<Copy>,
    more: bool,
    withheld: Option<String>,
}

#[derive(Deserialize)]
struct Copy {
    #[serde(flatten)]
    head: Head,
    #[serde(flatten)]
    values: Values,
    #[serde(default)]
    more_entries: bool,
}

#[derive(Serialize, Deserialize)]
struct Head {
    id: String,
    made_ms: u64,
    expires_ms: u64,
    reason: String,
}

#[derive(Default, Serialize, Deserialize)]
struct Values {
    state: Option<Value>,
    #[serde(default)]
    entries: Vec<Value>,
}

/// A nest that ignores the parameter `copy` answers without `entries`, which must be an error.
#[derive(Deserialize)]
struct PageOfCopy {
    state: Option<Value>,
    entries: Vec<Value>,
}

#[derive(Default, Serialize, Deserialize)]
struct OfSpecies {
    birds: Vec<Bird>,
    read: u64,
}

#[derive(Serialize, Deserialize)]
struct Bird {
    name: String,
    copies: u64,
    newest: Head,
}

pub(super) fn run(client: &Client, output: &Output, wanted: &Copies) -> Result {
    let name = wanted.name.as_deref().unwrap_or_default();
    match wanted {
        Copies { species: Some(species), .. } => of_species(client, output, species),
        Copies { copy: Some(id), .. } => whole(client, output, name, id),
        _ => of_bird(client, output, name),
    }
}

fn of_bird(client: &Client, output: &Output, name: &str) -> Result {
    let answer = client.get("copies", &[("name", name)]);
    let answer = answer.map_err(|it| it.hint_for(Code::NotFound, NO_SUCH_BIRD))?;
    let OfBird { copies, more, withheld } = client.read(&answer)?;
    if output.is_json || copies.is_empty() {
        return output.result(&answer, format!("the store keeps no copy of {name}"));
    }
    let rows = copies.iter().map(|it| it.head.fields().into());
    output.table(&["COPY", "MADE", "BEFORE", "EXPIRES"], rows.collect())?;
    for Copy { head, values, more_entries } in &copies {
        let part = if *more_entries { ", in part; --copy shows all" } else { "" };
        output.section(&format!("Copy {}{part}", head.id), &["PLACE", "VALUE"], values.rows())?;
    }
    withheld.inspect(|why| output.note(format!("the values aren't shown: {why}")));
    if more {
        output.note("older copies aren't listed");
    }
    Ok(())
}

fn whole(client: &Client, output: &Output, name: &str, id: &str) -> Result {
    let mut all = Values::default();
    let read = each_page(client, &[("name", name), ("copy", id)], |page| {
        let PageOfCopy { state, entries } = client.read(page)?;
        all.state = all.state.take().or(state);
        all.entries.extend(entries);
        Ok(())
    });
    read.map_err(|it| it.hint_for(Code::NotFound, NO_SUCH_COPY))?;
    match output.is_json {
        true => output.json(&json!(all)),
        false => output.table(&["PLACE", "VALUE"], all.rows()),
    }
}

fn of_species(client: &Client, output: &Output, species: &str) -> Result {
    let (bar, mut all) = (output.progress("reading", 0), OfSpecies::default());
    each_page(client, &[("species", species)], |page| {
        let OfSpecies { birds, read } = client.read(page)?;
        all.birds.extend(birds);
        all.read += read;
        bar.inc_length(read);
        bar.inc(read);
        Ok(())
    })?;
    bar.finish_and_clear();
    if all.read == 0 {
        return Err(no_bird_of(species));
    }
    if !output.is_json && !all.birds.is_empty() {
        let rows = all.birds.iter().map(|it| {
            let bird = [Field::text(&it.name), Field::number(it.copies)];
            bird.into_iter().chain(it.newest.fields()).collect()
        });
        output.table(&["BIRD", "COPIES", "NEWEST", "MADE", "BEFORE", "EXPIRES"], rows.collect())?;
    }
    let sentence = format!("with copies: {} of {}", all.birds.len(), count(all.read, "bird"));
    output.result(&json!(all), sentence)
}

fn each_page(
    client: &Client,
    query: &[(&str, &str)],
    mut take: impl FnMut(&Value) -> Result,
) -> Result {
    let mut next = Some(String::new());
    while let Some(after) = next {
        let page = client.get("copies", &[query, &[("after", &after)]].concat())?;
        take(&page)?;
        next = client.read(&page["next"])?;
    }
    Ok(())
}

impl Head {
    fn fields(&self) -> [Field; 4] {
        [&self.id, &time(self.made_ms), &self.reason, &time(self.expires_ms)].map(Field::text)
    }
}

impl Values {
    fn rows(&self) -> Vec<Vec<Field>> {
        let state = self.state.iter().map(|it| ("state".to_owned(), it));
        let entries = self.entries.iter().map(|it| {
            let map = it["map"].as_str().unwrap_or("map");
            (format!("{map}[{}]", json_line(&it["key"])), &it["value"])
        });
        let all = state.chain(entries);
        all.map(|(place, it)| [place, json_line(it)].map(Field::text).into()).collect()
    }
}
