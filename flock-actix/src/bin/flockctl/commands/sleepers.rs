//! The part of `status` that counts the birds in the store.

use std::time::{Duration, Instant};

use flock_actix::__private::documents::nests::{Count, StoredBirds};
use serde_json::Value;

use crate::client::Client;
use crate::failure::{Code, Result};
use crate::output::{Field, Output, time};

/// How long `status` waits for the count of a large store.
const COUNT_WITHIN: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(100);

/// Returns `null` if the store fails, because the rest of the status doesn't need it.
pub(super) fn fetch(client: &Client, output: &Output) -> Value {
    let begun = Instant::now();
    loop {
        match client.get("stored", &[]) {
            Ok(counts) if counts["counting"] == true && begun.elapsed() < COUNT_WITHIN => {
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

pub(super) fn show(output: &Output, counts: &StoredBirds) -> Result {
    if counts.counting {
        output.note("the nest is still counting the birds in the store; ask again");
    }
    let rows = counts.species.iter().filter(|species| species.figures.stored > 0).map(|species| {
        let Count { stored, asleep, stopped } = species.figures;
        let [stored, asleep, stopped] = [stored, asleep, stopped].map(Field::number);
        vec![Field::text(&species.name), stored, asleep, stopped]
    });
    let title = format!("Birds in the store at {}", time(counts.time_ms.unwrap_or(0)));
    output.section(&title, &["SPECIES", "STORED", "ASLEEP", "STOPPED"], rows.collect())
}
