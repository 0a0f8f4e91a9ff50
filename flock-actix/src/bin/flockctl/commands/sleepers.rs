//! The part of `status` that counts the birds in the store.

use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::Value;

use crate::client::Client;
use crate::failure::{Code, Result};
use crate::output::{Field, Output, time};

/// How long `status` waits for the count of a large store.
const PATIENCE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Deserialize)]
pub(super) struct Counts {
    species: Vec<Species>,
    counting: bool,
    time_ms: Option<u64>,
}

#[derive(Deserialize)]
struct Species {
    name: String,
    stored: u64,
    asleep: u64,
    stopped: u64,
}

/// Returns `null` if the nest is too old or the store fails, because the rest of the status needs neither.
pub(super) fn fetch(client: &Client, output: &Output) -> Value {
    let begun = Instant::now();
    loop {
        match client.get("stored", &[]) {
            Ok(counts) if counts["counting"] == true && begun.elapsed() < PATIENCE => {
                std::thread::sleep(PAUSE)
            }
            Ok(counts) => return counts,
            Err(failure) => {
                if failure.code != Code::NotFound && !output.is_json {
                    output.note(format!("sleeping birds aren't counted: {}", failure.text));
                }
                return Value::Null;
            }
        }
    }
}

impl Counts {
    pub(super) fn show(&self, output: &Output) -> Result {
        if self.counting {
            output.note("the nest is still counting the birds in the store; ask again");
        }
        let rows = self.species.iter().filter(|it| it.stored > 0).map(|it| {
            let [stored, asleep, stopped] = [it.stored, it.asleep, it.stopped].map(Field::number);
            vec![Field::text(&it.name), stored, asleep, stopped]
        });
        let title = format!("Birds in the store at {}", time(self.time_ms.unwrap_or(0)));
        output.section(&title, &["SPECIES", "STORED", "ASLEEP", "STOPPED"], rows.collect())
    }
}
