//! `birds` and `bird`: a list of birds, and all that is known about one.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::arguments::Search;
use crate::client::Client;
use crate::commands::NO_SUCH_BIRD;
use crate::commands::events::{Event, folded};
use crate::commands::stored::Stored;
use crate::failure::{Code, Result};
use crate::output::{Field, Output, time};

/// The most birds that the API returns at a time.
const PAGE: usize = 1000;

#[derive(Deserialize)]
struct Page {
    total: u64,
    birds: Vec<Value>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct Bird {
    name: String,
    species: Option<String>,
    nest: Option<String>,
    state: String,
}

#[derive(Deserialize)]
struct Details {
    #[serde(flatten)]
    bird: Bird,
    grounded: Option<String>,
    labels: Vec<String>,
    durable: Option<bool>,
    reminders: Vec<Reminder>,
    instances: Vec<Instance>,
    waits_for: Vec<String>,
    events: Vec<Event>,
}

#[derive(Deserialize)]
struct Reminder {
    name: String,
    due_ms: u64,
}

#[derive(Deserialize)]
struct Instance {
    nest: String,
    state: String,
    queued: u64,
    restarts: u64,
    last_restart: String,
    followers: Option<u64>,
}

pub(super) fn list(client: &Client, output: &Output, search: &Search) -> Result {
    let (limit, mut all) =
        (search.limit as usize, Page { total: 0, birds: Vec::new(), next: None });
    loop {
        let size = Some((limit - all.birds.len()).min(PAGE).to_string());
        let query = [
            ("name", &search.part),
            ("species", &search.species),
            ("nest", &search.nest),
            ("state", &search.state),
            ("after", &all.next),
            ("limit", &size),
        ];
        let query: Vec<_> =
            query.iter().filter_map(|(key, it)| Some((*key, it.as_deref()?))).collect();
        let page: Page = client.read(&client.get("birds", &query)?)?;
        let is_last = page.next.is_none() || page.birds.is_empty();
        (all.total, all.next) = (page.total, page.next);
        all.birds.extend(page.birds);
        if is_last || all.birds.len() >= limit {
            break;
        }
    }
    if output.is_json {
        return output.json(&json!({ "total": all.total, "birds": all.birds, "next": all.next }));
    }
    let row = |bird| {
        let Bird { name, species, nest, state } = client.read(bird)?;
        let [species, nest] = [species, nest].map(|it| Field::text(it.unwrap_or_default()));
        Ok(vec![Field::text(name), species, nest, Field::state(&state)])
    };
    let rows = all.birds.iter().map(row).collect::<Result<_>>()?;
    output.table(&["NAME", "SPECIES", "NEST", "STATE"], rows)?;
    if all.next.is_some() {
        output.note(format!("{} of {} birds; --limit shows more", all.birds.len(), all.total));
    } else if all.birds.is_empty() {
        output.note("no bird matches; a durable bird is listed only while it is awake");
    }
    Ok(())
}

pub(super) fn show(client: &Client, output: &Output, name: &str) -> Result {
    let document = client.get("bird", &[("name", name)]);
    let document = document.map_err(|it| it.hint_for(Code::NotFound, NO_SUCH_BIRD))?;
    let Details { bird, grounded, labels, durable, reminders, instances, waits_for, events } =
        &client.read(&document)?;
    if output.is_json {
        return output.json(&document);
    }
    let followers = instances.iter().find_map(|it| it.followers);
    output.facts([
        ("name", Field::text(&bird.name)),
        ("species", Field::text(bird.species.as_deref().unwrap_or_default())),
        ("durable", Field::text(if *durable == Some(true) { "yes" } else { "no" })),
        ("nest", Field::text(bird.nest.as_deref().unwrap_or_default())),
        ("state", Field::state(&bird.state)),
        ("last crash", Field::text(grounded.as_deref().unwrap_or_default())),
        ("waits for", Field::text(waits_for.join("; "))),
        ("labels", Field::text(labels.join(", "))),
        ("followers", Field::text(followers.map(|it| it.to_string()).unwrap_or_default())),
    ])?;
    let instances = instances.iter().map(|it| {
        let [queued, restarts] = [it.queued, it.restarts].map(Field::number);
        let last = Field::text(&it.last_restart);
        vec![Field::text(&it.nest), Field::state(&it.state), queued, restarts, last]
    });
    let heads = ["NEST", "STATE", "QUEUED", "RESTARTS", "LAST RESTART"];
    output.section("Instances", &heads, instances.collect())?;
    let reminders =
        reminders.iter().map(|it| vec![Field::text(time(it.due_ms)), Field::text(&it.name)]);
    output.section("Reminders", &["DUE", "NAME"], reminders.collect())?;
    let stored: Option<Stored> = client.read(&document["stored"])?;
    stored.map_or(Ok(()), |stored| stored.show(output))?;
    let events = folded(events, |it| (&it.nest, &it.text)).into_iter().map(|(it, count)| {
        let times = if count > 1 { format!(" ({count} times)") } else { String::new() };
        [time(it.time_ms), it.nest.clone(), it.text.clone() + &times].map(Field::text).into()
    });
    output.section("Events", &[], events.collect())?;
    if let Some(why) = document["store_error"].as_str() {
        output.note(format!("the stored state and reminders can't be read: {why}"));
    } else if document["reminders_complete"] == false {
        output.note("the store didn't answer in time, so reminders may be missing");
    }
    Ok(())
}
