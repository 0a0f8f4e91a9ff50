//! The commands that change a bird or a nest with one request.

use serde_json::Value;

use crate::arguments::{Confirmed, Resume};
use crate::client::Client;
use crate::commands::{NO_SUCH_BIRD, NO_SUCH_NEST};
use crate::failure::{Code, Result};
use crate::output::Output;

const NOT_STORED: &str = "check the name: the store has nothing under it either";

pub(super) fn stop(client: &Client, output: &Output, bird: &Confirmed) -> Result {
    let Confirmed { name, yes } = bird;
    let question = format!("Stop {name}? Its reminders and its state in memory are lost.");
    output.confirm(*yes, question)?;
    let done = client
        .post("stop", name)
        .map_err(|failure| failure.hint_for(Code::NotFound, NO_SUCH_BIRD))?;
    let reminders = match client.read::<Option<Vec<String>>>(&done["deleted_reminders"])? {
        Some(names) if !names.is_empty() => format!("; deleted reminders: {}", names.join(", ")),
        _ => String::new(),
    };
    output.result(&done, format!("stopped {name}{reminders}"))
}

pub(super) fn revive(client: &Client, output: &Output, name: &str) -> Result {
    let done = client.post("revive", name).map_err(|failure| {
        let hint = "`flockctl bird NAME` shows its state and its last crashes";
        failure.hint_for(Code::NotFound, NO_SUCH_BIRD).hint_for(Code::Refused, hint)
    });
    output.result(&done?, format!("revived {name}"))
}

pub(super) fn delete(client: &Client, output: &Output, bird: &Confirmed) -> Result {
    let Confirmed { name, yes } = bird;
    output.confirm(*yes, format!("Delete {name}? Its stored state is erased for good."))?;
    let done = client
        .post("delete", name)
        .map_err(|failure| failure.hint_for(Code::NotFound, NOT_STORED))?;
    output.result(&done, format!("deleted {name}"))
}

pub(super) fn erase(client: &Client, output: &Output, bird: &Confirmed) -> Result {
    let Confirmed { name, yes } = bird;
    let question = format!("Erase {name}? Its state, copies and stored answers are gone for good.");
    output.confirm(*yes, question)?;
    let done = client.post("erase", name).map_err(|failure| {
        let hint = "run the command again: it goes on where it has stopped";
        failure.hint_for(Code::NotFound, NOT_STORED).hint_for(Code::Unknown, hint)
    })?;
    let claims = claims_left(client, &done)?.map(|text| format!(". {text}")).unwrap_or_default();
    let text =
        format!("erased {name}; backups, exports and the database's own files may still have it");
    output.result(&done, text + &claims)
}

/// What the answer to an erasure says of the claims that it couldn't free.
pub(super) fn claims_left(client: &Client, done: &Value) -> Result<Option<String>> {
    let claims = client.read::<Option<Vec<String>>>(&done["claims_left"])?.unwrap_or_default();
    let mut sentences = Vec::new();
    if !claims.is_empty() {
        sentences.push(format!(
            "These claims have its id as their owner: {}. Another species may have the same id, so check \
             their kinds before you free them with `flockctl delete`",
            claims.join(", ")
        ));
    }
    if done["more_claims"] == true {
        sentences.push("Its id may own further claims, which `Flock::claims_of` finds".into());
    }
    Ok((!sentences.is_empty()).then(|| sentences.join(". ")))
}

pub(super) fn resume(
    client: &Client,
    output: &Output,
    Resume { from, to, number, yes }: &Resume,
) -> Result {
    let question = format!(
        "Drop the messages from {from} to {to} before {number}, and send the others? A parked one \
         that has arrived before takes effect again."
    );
    output.confirm(*yes, question)?;
    let body = serde_json::json!({ "name": from, "to": to, "number": number.to_string() });
    let hint = "`flockctl bird FROM` shows its outbox";
    let done = client
        .post_json("resume", &body)
        .map_err(|failure| failure.hint_for(Code::NotFound, hint))?;
    let dropped: u64 = client.read(&done["dropped"])?;
    output.result(&done, format!("{from} goes on within 30 s; dropped messages: {dropped}"))
}

pub(super) fn undrain(client: &Client, output: &Output, name: &str) -> Result {
    let done = client
        .post("undrain", name)
        .map_err(|failure| failure.hint_for(Code::NotFound, NO_SUCH_NEST));
    output.result(&done?, format!("{name} takes birds again"))
}

pub(super) fn forget(client: &Client, output: &Output, nest: &Confirmed) -> Result {
    let Confirmed { name, yes } = nest;
    output.confirm(*yes, format!("Forget {name}? If it still runs, its birds may run twice."))?;
    let done = client
        .post("forget", name)
        .map_err(|failure| failure.hint_for(Code::NotFound, NO_SUCH_NEST));
    output.result(&done?, format!("forgot {name}"))
}

pub(super) fn rebalance(client: &Client, output: &Output) -> Result {
    output.result(&client.post("rebalance", "")?, "all waiting nests take their share")
}
