//! `patch`: corrects a bird's state, or an entry of its maps.

use flock_actix::__private::documents::patches::{Difference, Report};
use serde_json::{Value, json};

use crate::arguments::repairs::{Change, Patch};
use crate::client::Client;
use crate::commands::restore::how_to_undo;
use crate::commands::{NO_SUCH_BIRD, random_key};
use crate::failure::{Code, Result};
use crate::output::{Field, Output, json_line};

const NO_METHOD_RUNS: &str =
    "No method runs: claims, reminders, jobs and other birds stay as they are.";

pub(super) fn run(client: &Client, output: &Output, wanted: &Patch) -> Result {
    let Patch { name, change, dry_run, yes } = wanted;
    let post = |body: &Value| {
        let answer = client.post_json("patch", body).map_err(|failure| {
            let hint = "run the command again: it shows whether the bird has these values";
            failure.hint_for(Code::NotFound, NO_SUCH_BIRD).hint_for(Code::Unknown, hint)
        })?;
        unexpected(&client.read(&answer)?).map_or(Ok(answer), |why| Err(Code::Refused.because(why)))
    };
    let mut body = preview_request(name, change);
    let preview = post(&body)?;
    let Report { differences, digest, .. } = client.read(&preview)?;
    if differences.is_empty() {
        return output.result(&preview, format!("{name} has these values already"));
    }
    if !output.is_json {
        let rows = differences.iter().map(|difference| {
            let [now, patched] = values_of(difference);
            [&difference.place, &now, &patched].map(Field::text).into()
        });
        output.table(&["PLACE", "NOW", "PATCHED"], rows.collect())?;
        output.note(NO_METHOD_RUNS);
    }
    if *dry_run {
        return output.result(&preview, "nothing was changed");
    }
    output.confirm(*yes, format!("Patch {name}?"))?;
    body["apply"] = true.into();
    body["key"] = random_key().into();
    if !yes {
        body["expect"] = digest.into();
    }
    let done = post(&body)?;
    let sentence = match client.read::<Report>(&done)?.undo {
        Some(copy) => {
            format!("patched {name}{}", how_to_undo(name, &copy))
        }
        None => format!("{name} has these values already"),
    };
    output.result(&done, sentence)
}

pub(super) fn preview_request(name: &str, change: &Change) -> Value {
    let Change { changes, reason, entry, map, expect } = change;
    json!({
        "name": name, "changes": changes, "reason": reason, "entry": entry, "map": map,
        "expect_values": expect,
    })
}

/// The value before and after.
pub(super) fn values_of(difference: &Difference) -> [String; 2] {
    let Difference { now, patched, is_added, is_removed, .. } = difference;
    let show = |(value, is_absent): (_, &bool)| {
        if *is_absent { "(absent)".into() } else { json_line(value) }
    };
    [(now, is_added), (patched, is_removed)].map(show)
}

/// Says how the bird differs from the values of `--expect`, if it does.
pub(super) fn unexpected(report: &Report) -> Option<String> {
    let describe = |difference: &Difference| {
        let [now, expected] = values_of(difference);
        format!("{} is {now}, not {expected}", difference.place)
    };
    let places: Vec<_> = report.unexpected.iter().map(describe).collect();
    (!places.is_empty()).then(|| format!("the bird isn't as expected: {}", places.join("; ")))
}
