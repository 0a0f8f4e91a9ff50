//! The part of `bird` that shows what the store keeps: the jobs, the state, the maps, the logs and the outbox.

use serde::Deserialize;
use serde_json::Value;

use crate::failure::Result;
use crate::output::{Field, Output, count, json_line, time};

#[derive(Deserialize)]
pub(super) struct Stored {
    state_version: Option<u32>,
    state: Value,
    entries: Option<Vec<MapEntry>>,
    more_entries: bool,
    withheld: Option<String>,
    outbox_messages: u64,
    outbox: Vec<Receiver>,
    #[serde(default)]
    jobs: Vec<Job>,
    #[serde(default)]
    logs: Vec<Log>,
}

#[derive(Deserialize)]
struct Log {
    name: String,
    length: u64,
    newest: Vec<Item>,
}

#[derive(Deserialize)]
struct Item {
    position: u64,
    value: Value,
}

#[derive(Deserialize)]
struct Job {
    name: String,
    #[serde(rename = "type")]
    type_name: String,
    stage: String,
    time_ms: u64,
    attempts: u64,
    error: Option<String>,
}

#[derive(Deserialize)]
struct MapEntry {
    map: Option<String>,
    key: Value,
    value: Value,
}

#[derive(Deserialize)]
struct Receiver {
    to: String,
    messages: u64,
    oldest: String,
    sent_ms: u64,
    #[serde(default)]
    next: Vec<Message>,
}

#[derive(Deserialize)]
struct Message {
    number: String,
    name: String,
    value: Value,
}

impl Stored {
    pub(super) fn show(&self, output: &Output) -> Result {
        let rows = self.jobs.iter().map(|it| {
            let word = if ["running", "waiting", "parked"].contains(&&*it.stage) {
                "since"
            } else {
                "until"
            };
            let state = format!("{} {word} {}", it.stage, time(it.time_ms));
            let [name, type_name, state] = [&it.name, &it.type_name, &state].map(Field::text);
            vec![
                name,
                type_name,
                state,
                Field::number(it.attempts),
                Field::text(it.error.as_deref().unwrap_or("")),
            ]
        });
        output.section(
            "Jobs",
            &["JOB", "TYPE", "STATE", "ATTEMPTS", "LAST ERROR"],
            rows.collect(),
        )?;
        match (&self.withheld, self.state_version) {
            (Some(why), _) => {
                output.title("Stored state")?;
                output.line(format!("not shown: {why}"))?;
            }
            (None, Some(version)) => {
                output.title(&format!("Stored state, version {version}"))?;
                format!("{:#}", self.state).lines().try_for_each(|line| output.line(line))?;
            }
            (None, None) => {}
        }
        for entries in self.entries.as_deref().unwrap_or_default().chunk_by(|a, b| a.map == b.map) {
            let rows = entries
                .iter()
                .map(|it| [&it.key, &it.value].map(json_line).map(Field::text).into());
            let name = entries[0].map.as_ref().map(|name| format!(" {name:?}")).unwrap_or_default();
            let part = if self.more_entries { ", in part" } else { "" };
            output.section(&format!("Map{name}{part}"), &["KEY", "VALUE"], rows.collect())?;
        }
        for Log { name, length, newest } in &self.logs {
            let rows = newest
                .iter()
                .map(|it| vec![Field::number(it.position), Field::text(json_line(&it.value))]);
            let title = format!("Log {name:?}, {}", count(*length, "item"));
            output.section(&title, &["POSITION", "ITEM"], rows.collect())?;
        }
        let rows = self.outbox.iter().map(|it| {
            let [to, oldest, sent] = [&it.to, &it.oldest, &time(it.sent_ms)].map(Field::text);
            vec![to, Field::number(it.messages), oldest, sent]
        });
        let title = format!("Outbox, {} on the way", self.outbox_messages);
        output.section(&title, &["TO", "MESSAGES", "OLDEST", "SENT"], rows.collect())?;
        let messages = self.outbox.iter().flat_map(|it| it.next.iter().map(|next| (&it.to, next)));
        let rows = messages.map(|(to, it)| {
            [to, &it.number, &it.name, &json_line(&it.value)].map(Field::text).into()
        });
        output.section("Next messages", &["TO", "NUMBER", "MESSAGE", "VALUE"], rows.collect())
    }
}
