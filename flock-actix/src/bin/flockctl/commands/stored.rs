//! The part of `bird` that shows what the store keeps: the jobs, the state, the maps, the logs and the outbox.

use flock_actix::__private::documents::stored::{Job, Kept, Log, MapEntry, Receiver};

use crate::client::Client;
use crate::failure::Result;
use crate::output::{Field, Output, count, json_line, time};

pub(super) fn show(client: &Client, output: &Output, kept: &Kept) -> Result {
    let jobs: Vec<Job> = client.read_each(&kept.jobs)?;
    let rows = jobs.iter().map(|job| {
        let word =
            if ["running", "waiting", "parked"].contains(&&*job.stage) { "since" } else { "until" };
        let state = format!("{} {word} {}", job.stage, time(job.time_ms));
        let [name, type_name, state] = [&job.name, &job.type_name, &state].map(Field::text);
        vec![
            name,
            type_name,
            state,
            Field::number(job.attempts),
            Field::optional(job.error.as_ref()),
        ]
    });
    output.section("Jobs", &["JOB", "TYPE", "STATE", "ATTEMPTS", "LAST ERROR"], rows.collect())?;
    match (&kept.withheld, kept.state_version) {
        (Some(why), _) => {
            output.title("Stored state")?;
            output.line(format!("not shown: {why}"))?;
        }
        (None, Some(version)) => {
            output.title(&format!("Stored state, version {version}"))?;
            format!("{:#}", kept.state).lines().try_for_each(|line| output.line(line))?;
        }
        (None, None) => {}
    }
    let entries: Vec<MapEntry> = client.read_each(kept.entries.as_deref().unwrap_or_default())?;
    for entries in entries.chunk_by(|a, b| a.map == b.map) {
        let rows = entries
            .iter()
            .map(|entry| [&entry.key, &entry.value].map(json_line).map(Field::text).into());
        let name = entries[0].map.as_ref().map(|name| format!(" {name:?}")).unwrap_or_default();
        let part = if kept.more_entries { ", in part" } else { "" };
        output.section(&format!("Map{name}{part}"), &["KEY", "VALUE"], rows.collect())?;
    }
    for Log { name, length, newest } in client.read_each(&kept.logs)? {
        let rows = newest
            .iter()
            .map(|item| vec![Field::number(item.position), Field::text(json_line(&item.value))]);
        let title = format!("Log {name:?}, {}", count(length, "item"));
        output.section(&title, &["POSITION", "ITEM"], rows.collect())?;
    }
    let outbox: Vec<Receiver> = client.read_each(&kept.outbox)?;
    let rows = outbox.iter().map(|receiver| {
        let [to, oldest, sent] =
            [&receiver.to, &receiver.oldest, &time(receiver.sent_ms)].map(Field::text);
        vec![to, Field::number(receiver.messages), oldest, sent]
    });
    let title = format!("Outbox, {} on the way", kept.outbox_messages);
    output.section(&title, &["TO", "MESSAGES", "OLDEST", "SENT"], rows.collect())?;
    let messages =
        outbox.iter().flat_map(|receiver| receiver.next.iter().map(|next| (&receiver.to, next)));
    let rows = messages.map(|(to, message)| {
        [to, &message.number, &message.name, &json_line(&message.value)].map(Field::text).into()
    });
    output.section("Next messages", &["TO", "NUMBER", "MESSAGE", "VALUE"], rows.collect())
}
