//! `drain`: sets a nest's weight to 0, and waits until its birds have gone.

use std::thread::sleep;
use std::time::{Duration, Instant};

use flock_actix::__private::documents::nests::Nest;
use serde_json::json;

use crate::arguments::Drain;
use crate::client::Client;
use crate::commands::NO_SUCH_NEST;
use crate::commands::nests::fresh_figures;
use crate::failure::{Code, Result};
use crate::output::{Output, count};

const POLL_EVERY: Duration = Duration::from_millis(400);

pub(super) fn run(client: &Client, output: &Output, drain: &Drain) -> Result {
    let name = &drain.name;
    let done = client
        .post("drain", name)
        .map_err(|failure| failure.hint_for(Code::NotFound, NO_SUCH_NEST))?;
    if !drain.wait {
        return output.result(&done, format!("{name} is handing its birds over"));
    }
    wait(client, output, drain)?;
    output.result(
        &json!({ "done": true, "drained": true }),
        format!("{name} has handed all its birds over"),
    )
}

fn wait(client: &Client, output: &Output, Drain { name, timeout, .. }: &Drain) -> Result {
    let (begun, bar) = (Instant::now(), output.progress("moving birds", 0));
    let mut most = 0;
    loop {
        let nests: Vec<Nest> = client.read(&client.get("nests", &[])?)?;
        let Some(nest) = nests.iter().find(|nest| nest.name == *name && nest.state != "down")
        else {
            let failure = Code::Refused.because(format!("{name} has ended during the drain"));
            return Err(failure.hint("`flockctl events` shows whether it has left or died"));
        };
        let state = match birds_left(nest) {
            Some(0) if nest.weight == 0 => return Ok(()),
            Some(left) => {
                most = left.max(most);
                bar.set_length(most);
                bar.set_position(most - left);
                format!("still has {}", count(left, "bird"))
            }
            None => nest.stale_reason.clone().unwrap_or_else(|| "doesn't answer".into()),
        };
        if begun.elapsed() >= **timeout {
            let failure = Code::Unknown.because(format!("after {timeout}, {name} {state}"));
            return Err(failure.hint("the drain goes on; `flockctl events` names moves that wait"));
        }
        sleep(POLL_EVERY);
    }
}

/// The names that a nest owns change hands at once, so this also counts the birds that are still
/// there or on their way. `None` if the nest doesn't report.
fn birds_left(nest: &Nest) -> Option<u64> {
    let figures = fresh_figures(nest)?;
    let present: usize = figures.birds.values().sum();
    Some(nest.birds.max(present).max(figures.moving + figures.waiting_to_move) as u64)
}
