//! `copies`: what the store has kept of a bird, or of a species.

use flock_actix::__private::documents::copies::{Head, KeptCopy, OfBird, OfSpecies, Values};
use serde_json::{Value, json};

use crate::arguments::Copies;
use crate::client::Client;
use crate::commands::{NO_SUCH_BIRD, NO_SUCH_COPY, no_bird_of};
use crate::failure::{Code, Result};
use crate::output::{Field, Output, count, json_line, time};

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
    let answer = answer.map_err(|failure| failure.hint_for(Code::NotFound, NO_SUCH_BIRD))?;
    let OfBird { copies, more, withheld } = client.read(&answer)?;
    if output.is_json || copies.is_empty() {
        return output.result(&answer, format!("the store keeps no copy of {name}"));
    }
    let rows = copies.iter().map(|copy| fields(&copy.head).into());
    output.table(&["COPY", "MADE", "BEFORE", "EXPIRES"], rows.collect())?;
    for KeptCopy { head, state, entries, more_entries } in copies {
        let rows = value_rows(&Values { state, entries: entries.unwrap_or_default() });
        let part = if more_entries == Some(true) { ", in part; --copy shows all" } else { "" };
        output.section(&format!("Copy {}{part}", head.id), &["PLACE", "VALUE"], rows)?;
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
        let Values { state, entries } = client.read(page)?;
        all.state = all.state.take().or(state);
        all.entries.extend(entries);
        Ok(())
    });
    read.map_err(|failure| failure.hint_for(Code::NotFound, NO_SUCH_COPY))?;
    if output.is_json {
        output.json(&json!({ "state": all.state, "entries": all.entries }))
    } else {
        output.table(&["PLACE", "VALUE"], value_rows(&all))
    }
}

fn of_species(client: &Client, output: &Output, species: &str) -> Result {
    let (bar, mut all) = (output.progress("reading", 0), OfSpecies::default());
    each_page(client, &[("species", species)], |page| {
        let OfSpecies { birds, read, .. } = client.read(page)?;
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
        let rows = all.birds.iter().map(|summary| {
            let bird = [Field::text(summary.name.as_str()), Field::number(summary.copies)];
            bird.into_iter().chain(fields(&summary.newest)).collect()
        });
        output.table(&["BIRD", "COPIES", "NEWEST", "MADE", "BEFORE", "EXPIRES"], rows.collect())?;
    }
    let sentence = format!("with copies: {} of {}", all.birds.len(), count(all.read, "bird"));
    output.result(&json!({ "birds": all.birds, "read": all.read }), sentence)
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

fn fields(head: &Head) -> [Field; 4] {
    [&head.id, &time(head.made_ms), &head.reason, &time(head.expires_ms)].map(Field::text)
}

fn value_rows(values: &Values) -> Vec<Vec<Field>> {
    let state = values.state.iter().map(|state| ("state".to_owned(), state));
    let entries = values.entries.iter().map(|entry| {
        let map = entry["map"].as_str().unwrap_or("map");
        (format!("{map}[{}]", json_line(&entry["key"])), &entry["value"])
    });
    let all = state.chain(entries);
    all.map(|(place, value)| [place, json_line(value)].map(Field::text).into()).collect()
}
