//! `failing`, `retry` and `drop`: the jobs, reminders, outbox messages, returns and rows of the inbox that fail.

use flock_actix::__private::documents::FailingWork;
use flock_actix::__private::documents::work::Failing;
use serde_json::json;

use crate::arguments::Work;
use crate::client::Client;
use crate::failure::{Code, Result};
use crate::output::{Field, Output, count, time};

pub(super) fn list(client: &Client, output: &Output) -> Result {
    let document = client.get("failing", &[])?;
    let Failing::<FailingWork> { species, work, more, silent } = client.read(&document)?;
    if output.is_json {
        return output.json(&document);
    }
    if !silent.is_empty() {
        output.note(format!("the share of these nests is missing: {}", silent.join(", ")));
    }
    if work.is_empty() {
        return output.line("no job, reminder or message fails");
    }
    let has_keys = work.iter().any(|work| work.limit_key.is_some());
    let rows = work.into_iter().map(|item| {
        let next = item
            .next_attempt_ms
            .map(time)
            .or(item.waits_for.map(|what| format!("waits for {what}")));
        let attempts =
            Field::number(item.attempts.map_or("-".into(), |attempts| attempts.to_string()));
        let work = format!("{} {}", item.kind, item.name);
        let [bird, work, type_name, next, error] =
            [item.bird, work, item.type_name, next.unwrap_or_default(), item.error]
                .map(Field::text);
        let mut row = vec![bird, work, type_name];
        row.extend(has_keys.then(|| Field::text(item.limit_key.as_deref().unwrap_or("-"))));
        row.extend([attempts, next, error]);
        row
    });
    let mut heads = vec!["BIRD", "WORK", "TYPE"];
    heads.extend(has_keys.then_some("LIMIT KEY"));
    heads.extend(["ATTEMPTS", "NEXT ATTEMPT", "LAST ERROR"]);
    output.table(&heads, rows.collect())?;
    if more {
        let all = species
            .iter()
            .map(|species| format!("{} of {}", count(species.birds as u64, "bird"), species.name));
        output
            .note(format!("this is a part; work fails in {}", all.collect::<Vec<_>>().join(", ")));
    }
    Ok(())
}

pub(super) fn retry(client: &Client, output: &Output, work: &Work) -> Result {
    post_action(client, output, ("retry", "retried"), work)
}

pub(super) fn drop(client: &Client, output: &Output, wanted: &Work, yes: bool) -> Result {
    let Work { bird, species, kind, work, .. } = wanted;
    let parts = [("bird", bird), ("species", species), ("kind", kind), ("work", work)];
    let parts =
        parts.iter().filter_map(|(name, value)| Some(format!(", {name} {}", value.as_ref()?)));
    let which: String = parts.collect();
    output.confirm(yes, format!("Drop all failing work{which}? It is never tried again."))?;
    post_action(client, output, ("drop", "dropped"), wanted)
}

fn post_action(
    client: &Client,
    output: &Output,
    (action, past): (&str, &str),
    work: &Work,
) -> Result {
    let Work { bird, species, kind, work, all } = work;
    let body = json!({ "bird": bird, "species": species, "kind": kind, "work": work, "all": all });
    let done = client
        .post_json(action, &body)
        .map_err(|failure| failure.hint_for(Code::NotFound, "check the bird's name"))?;
    let (changed, is_done): (u64, bool) =
        (client.read(&done["changed"])?, client.read(&done["done"])?);
    let rest = match (is_done, changed) {
        (false, _) => " so far; the nest goes on, and logs the end",
        (true, 0) => "; `flockctl failing` shows what fails, and what it waits for",
        (true, _) => "",
    };
    output.result(&done, format!("{past}: {changed}{rest}"))
}
