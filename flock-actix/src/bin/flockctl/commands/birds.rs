//! `birds` and `bird`: a list of birds, and all that is known about one.

use flock_actix::__private::documents::birds::{Bird, Page, Row};
use serde_json::{Value, json};

use crate::arguments::Search;
use crate::client::Client;
use crate::commands::events::deduplicated;
use crate::commands::{NO_SUCH_BIRD, stored};
use crate::failure::{Code, Result};
use crate::output::{Field, Output, time};

/// The most birds that the API returns at a time.
const PAGE: usize = 1000;

pub(super) fn list(client: &Client, output: &Output, search: &Search) -> Result {
    // Scripts may rely on each bird having a nest, so they get the stored birds only if they ask.
    let all = find(client, search, search.stored || !output.is_json)?;
    if output.is_json {
        return output.json(&json!(all));
    }
    let row = |bird| {
        let Row { name, species, nest, state } = client.read(bird)?;
        let [species, nest] = [Field::optional(species), Field::optional(nest)];
        Ok(vec![Field::text(name), species, nest, Field::state(&state)])
    };
    let rows = all.birds.iter().map(row).collect::<Result<_>>()?;
    output.table(&["NAME", "SPECIES", "NEST", "STATE"], rows)?;
    if all.next.is_some() {
        let bound = if all.total_is_partial { "at least " } else { "" };
        output.note(format!(
            "{} of {bound}{} birds; --limit shows more",
            all.birds.len(),
            all.total
        ));
    } else if all.birds.is_empty() {
        output.note("no bird matches");
    }
    if let Some(why) = all.store_error {
        output.note(format!("durable birds that sleep are missing: {why}"));
    }
    Ok(())
}

/// Joins pages up to the limit. In a large store, even an empty page may have a next one.
fn find(client: &Client, search: &Search, with_store: bool) -> Result<Page<Value>> {
    let (limit, stored) = (search.limit as usize, with_store.then(|| "true".to_owned()));
    let read = |after: &Option<String>, wanted: usize| -> Result<Page<Value>> {
        let size = Some(wanted.min(PAGE).to_string());
        let query = [
            ("name", &search.part),
            ("species", &search.species),
            ("nest", &search.nest),
            ("state", &search.state),
            ("stored", &stored),
            ("after", after),
            ("limit", &size),
        ];
        let query: Vec<_> =
            query.iter().filter_map(|(key, value)| Some((*key, value.as_deref()?))).collect();
        client.read(&client.get("birds", &query)?)
    };
    let mut all = read(&None, limit)?;
    while all.next.is_some() && all.birds.len() < limit {
        let page = read(&all.next, limit - all.birds.len())?;
        all.next = page.next.filter(|next| Some(next) > all.next.as_ref());
        all.store_error = all.store_error.or(page.store_error);
        all.birds.extend(page.birds);
        all.total = all.total.max(all.birds.len());
        if all.next.is_none() && all.store_error.is_none() {
            (all.total, all.total_is_partial) = (all.birds.len(), false);
        }
    }
    Ok(all)
}

/// A durable bird exists once the store has it. An instance that only a read has started doesn't count.
pub(super) fn exists(client: &Client, name: &str) -> Result<bool> {
    let bird: Bird = match client.get("bird", &[("name", name)]) {
        Err(failure) if failure.code == Code::NotFound => return Ok(false),
        document => client.read(&document?)?,
    };
    match bird.store_error {
        Some(why) => Err(Code::Unreachable.because(format!("the store can't be read: {why}"))),
        None => Ok(bird.stored.is_some() || !bird.durable),
    }
}

pub(super) fn show(client: &Client, output: &Output, name: &str) -> Result {
    let document = client.get("bird", &[("name", name)]);
    let document = document.map_err(|failure| failure.hint_for(Code::NotFound, NO_SUCH_BIRD))?;
    let details: Bird = client.read(&document)?;
    if output.is_json {
        return output.json(&document);
    }
    let Bird { row: bird, grounded, labels, durable, instances, waits_for, .. } = &details;
    let followers = instances.iter().find_map(|instance| instance.followers);
    output.facts([
        ("name", Field::text(&bird.name)),
        ("species", Field::optional(bird.species.as_ref())),
        ("durable", Field::text(if *durable { "yes" } else { "no" })),
        ("nest", Field::text(bird.nest.as_ref().map_or("", |nest| nest.as_str()))),
        ("state", Field::state(&bird.state)),
        ("last crash", Field::optional(grounded.as_ref())),
        ("waits for", Field::text(waits_for.join("; "))),
        ("labels", Field::text(labels.join(", "))),
        ("followers", Field::optional(followers)),
    ])?;
    let instances = instances.iter().map(|instance| {
        let [queued, restarts] = [instance.queued, instance.restarts as usize].map(Field::number);
        let last = Field::text(&instance.last_restart);
        vec![Field::text(&instance.nest), Field::state(&instance.state), queued, restarts, last]
    });
    let heads = ["NEST", "STATE", "QUEUED", "RESTARTS", "LAST RESTART"];
    output.section("Instances", &heads, instances.collect())?;
    let reminders = details
        .reminders
        .iter()
        .map(|reminder| vec![Field::text(time(reminder.due_ms)), Field::text(&reminder.name)]);
    output.section("Reminders", &["DUE", "NAME"], reminders.collect())?;
    details.stored.iter().try_for_each(|kept| stored::show(client, output, kept))?;
    let events = deduplicated(&details.events, |event| (&event.nest, &event.line.text));
    let events = events.into_iter().map(|(event, count)| {
        let times = if count > 1 { format!(" ({count} times)") } else { String::new() };
        let text = event.line.text.clone() + &times;
        [time(event.line.time_ms), event.nest.to_string(), text].map(Field::text).into()
    });
    output.section("Events", &[], events.collect())?;
    if let Some(why) = &details.store_error {
        output.note(format!("the stored state and reminders can't be read: {why}"));
    } else if !details.reminders_complete {
        output.note("the store didn't answer in time, so reminders may be missing");
    }
    Ok(())
}
