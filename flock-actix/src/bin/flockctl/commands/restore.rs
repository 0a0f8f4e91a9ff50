//! `copies` and `restore`: what the store has kept of a bird, and putting it back.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::arguments::Restore;
use crate::client::Client;
use crate::commands::{NO_SUCH_BIRD, store};
use crate::failure::{Code, Result};
use crate::output::{Field, Output, count, json_line, time};

const IF_FORCED: &str = "a restore undoes no effect, so the restored state may cause one \
                                    again, or wait for one that is over. Check the bird, and add --force";

#[derive(Deserialize)]
struct Copies {
    copies: Vec<Copy>,
    more: bool,
    withheld: Option<String>,
}

#[derive(Deserialize)]
struct Copy {
    id: String,
    made_ms: u64,
    expires_ms: u64,
    reason: String,
    state: Option<Value>,
    #[serde(default)]
    entries: Vec<Value>,
    #[serde(default)]
    more_entries: bool,
}

#[derive(Deserialize)]
struct Report {
    changes: bool,
    differences: Vec<Value>,
    more_differences: u64,
    withheld: Option<String>,
    notes: Vec<String>,
    effects: String,
    digest: String,
    undo: Option<String>,
}

pub(super) fn copies(client: &Client, output: &Output, name: &str) -> Result {
    let answer = client.get("copies", &[("name", name)]);
    let answer = answer.map_err(|it| it.hint_for(Code::NotFound, NO_SUCH_BIRD))?;
    let Copies { copies, more, withheld } = client.read(&answer)?;
    if output.is_json || copies.is_empty() {
        return output.result(&answer, format!("the store keeps no copy of {name}"));
    }
    let rows = copies.iter().map(|it| {
        [&it.id, &time(it.made_ms), &it.reason, &time(it.expires_ms)].map(Field::text).into()
    });
    output.table(&["COPY", "MADE", "BEFORE", "EXPIRES"], rows.collect())?;
    for Copy { id, state, entries, more_entries, .. } in &copies {
        let state = state.iter().map(|it| ("state".to_owned(), it));
        let entries = entries.iter().map(|it| {
            (
                format!("{}[{}]", it["map"].as_str().unwrap_or("map"), json_line(&it["key"])),
                &it["value"],
            )
        });
        let rows =
            state.chain(entries).map(|(place, it)| [place, json_line(it)].map(Field::text).into());
        let part = if *more_entries { ", in part" } else { "" };
        output.section(&format!("Copy {id}{part}"), &["PLACE", "VALUE"], rows.collect())?;
    }
    withheld.inspect(|why| output.note(format!("the values aren't shown: {why}")));
    if more {
        output.note("older copies aren't listed");
    }
    Ok(())
}

pub(super) fn run(client: &Client, output: &Output, wanted: &Restore) -> Result {
    let Restore { name, copy, export, force, yes } = wanted;
    let mut body = json!({ "name": name, "copy": copy, "force": force });
    if let Some(file) = export {
        let flock: String = client.read(&client.get("config", &[])?["flock"])?;
        body["export"] = store::bird_in_export(output, file, &flock, name)?;
    }
    let post = |body: &Value| {
        let answer = client.post_json("restore", body);
        answer.map_err(|it| {
            it.hint_for(Code::NotFound, "`flockctl copies NAME` lists a bird's copies")
        })
    };
    let plan = post(&body)?;
    let report: Report = client.read(&plan)?;
    if !report.changes {
        return output.result(&plan, format!("{name} has these values already"));
    }
    if let Err(refusal) = agree(output, wanted, &report) {
        return if output.is_json { output.json(&plan).and(Err(refusal)) } else { Err(refusal) };
    }
    body["apply"] = true.into();
    if !yes {
        body["expect"] = report.digest.into();
    }
    let hint = "run the command again to see the bird as it is now; --yes also restores one that keeps changing";
    let done = post(&body).map_err(|it| it.hint_for(Code::Refused, hint))?;
    let undo = client.read::<Report>(&done)?.undo;
    let undo = undo.map(|id| format!("; to undo that: flockctl restore {name} --copy {id}"));
    output.result(&done, format!("restored {name}{}", undo.unwrap_or_default()))
}

/// Shows what will change, and fails unless the restore may go on.
fn agree(output: &Output, Restore { name, force, yes, .. }: &Restore, report: &Report) -> Result {
    if !output.is_json {
        report.show(output)?;
    }
    let effects = match report.effects.as_str() {
        "none" => None,
        "some" => Some("jobs or messages have begun or ended since"),
        _ => Some("it is unknown whether jobs or messages have begun or ended since"),
    };
    match effects {
        Some(why) if !force => return Err(Code::Refused.because(why).hint(IF_FORCED)),
        Some(why) => output.note(format!("warning: {why}")),
        None => {}
    }
    if *yes { Ok(()) } else { output.confirm(format!("Restore {name}?")) }
}

impl Report {
    fn show(&self, output: &Output) -> Result {
        let rows = self.differences.iter().map(|it| {
            let values = ["now", "restored"].map(|when| it.get(when).map_or("-".into(), json_line));
            let place = it["place"].as_str().unwrap_or_default().to_owned();
            [place].into_iter().chain(values).map(Field::text).collect()
        });
        if !self.differences.is_empty() {
            output.table(&["PLACE", "NOW", "RESTORED"], rows.collect())?;
        }
        if self.more_differences > 0 {
            let why = self.withheld.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            output
                .line(format!("not shown: {}{why}", count(self.more_differences, "difference")))?;
        }
        self.notes.iter().try_for_each(|note| output.line(note))
    }
}
