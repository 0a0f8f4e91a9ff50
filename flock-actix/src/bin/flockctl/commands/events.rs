//! `events`: reads the server-sent events of a nest, and resumes the stream when it ends.

use std::io::{BufRead, Read};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use flock_actix::__private::documents::birds::{Event, Line};
use serde_json::Value;

use crate::arguments::{Events, Level};
use crate::client::Client;
use crate::failure::{Code, Result};
use crate::output::{Output, count, time};

/// How long `--follow` tries to reach a nest again, which is enough for its restart.
const RECONNECT_FOR: Duration = Duration::from_secs(120);

const PAUSE: Duration = Duration::from_millis(500);

/// The most bytes between two positions in the stream.
const MAX_BATCH: u64 = 64 << 20;

/// The messages up to a position, from which another stream can go on.
struct Batch {
    messages: Vec<Value>,
    position: String,
}

pub(super) fn run(client: &Client, output: &Output, wanted: &Events) -> Result {
    let (mut stream, mut position) = (client.events("")?, String::new());
    loop {
        while let Some(batch) = read_batch(&mut stream) {
            batch.messages.iter().try_for_each(|message| print(client, output, wanted, message))?;
            position = batch.position;
            if !wanted.follow {
                return Ok(());
            }
        }
        if !wanted.follow {
            return Err(Code::Unreachable
                .because("the stream of events broke off")
                .hint("try again"));
        }
        let (lost, mut has_told) = (Instant::now(), false);
        stream = loop {
            sleep(PAUSE);
            match client.events(&position) {
                Err(failure)
                    if failure.code == Code::Unreachable && lost.elapsed() < RECONNECT_FOR =>
                {
                    if !std::mem::replace(&mut has_told, true) {
                        output.note(format!("{}; trying for two minutes", failure.text));
                    }
                }
                opened => break opened?,
            }
        };
    }
}

/// The events with which a stream begins, oldest first.
pub(super) fn recent(client: &Client) -> Result<Vec<Event>> {
    let messages = read_batch(&mut client.events("")?).into_iter().flat_map(|batch| batch.messages);
    Ok(messages.filter_map(|message| serde_json::from_value(message).ok()).collect())
}

/// Keeps the last of the events that have the same key, with their number.
pub(super) fn deduplicated<'a, K: PartialEq>(
    events: impl IntoIterator<Item = &'a Event>,
    key: impl Fn(&'a Event) -> K,
) -> Vec<(&'a Event, u64)> {
    let mut deduplicated: Vec<(&Event, u64)> = Vec::new();
    for event in events {
        let earlier = deduplicated.iter().position(|(other, _)| key(other) == key(event));
        let count = earlier.map_or(0, |at| deduplicated.remove(at).1);
        deduplicated.push((event, count + 1));
    }
    deduplicated
}

/// Returns `None` if the stream ends first. The next stream then repeats the messages.
fn read_batch(stream: &mut impl BufRead) -> Option<Batch> {
    let (mut stream, mut messages) = (stream.take(MAX_BATCH), Vec::new());
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).ok()?;
        match line.strip_suffix('\n')?.split_once(": ") {
            Some(("data", json)) => messages.push(serde_json::from_str(json).ok()?),
            Some(("id", position)) => return Some(Batch { messages, position: position.into() }),
            _ => {}
        }
    }
}

fn print(client: &Client, output: &Output, wanted: &Events, message: &Value) -> Result {
    if let (Some(nest), Some(dropped)) = (message["nest"].as_str(), message["count"].as_u64()) {
        output.note(format!("{nest} has skipped {}", count(dropped, "event")));
        return Ok(());
    }
    let Event { nest, line: Line { time_ms, text, level, bird, .. } } = client.read(message)?;
    let bird = bird.as_ref().map(|name| name.as_str());
    let is_minor = Level::from_str(&level, true).is_ok_and(|level| level < wanted.level);
    if is_minor || (wanted.bird.is_some() && wanted.bird.as_deref() != bird) {
        Ok(())
    } else if output.is_json {
        output.json(message)
    } else {
        output.log(&level, format!("{} {level:5} {nest}: {text}", time(time_ms)))
    }
}
