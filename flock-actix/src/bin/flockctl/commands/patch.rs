//! `patch`: corrects a bird's state, or an entry of its maps.

use flock_actix::__private::documents::patches::{Difference, Report};
use serde_json::{Value, json};

use crate::arguments::repairs::{Change, Patch};
use crate::client::Client;
use crate::commands::{NO_SUCH_BIRD, random_key};
use crate::failure::{Code, Result};
use crate::output::{Field, Output, json_line};

const NO_METHOD_RUNS: &str =
    "No method runs: claims, reminders, jobs and other birds stay as they are.";

pub(super) fn run(client: &Client, output: &Output, wanted: &Patch) -> Result {
    let Patch { name, change, dry_run, yes } = wanted;
    let post = |body: &Value| {
        client.post_json("patch", body).map_err(|failure| {
            let hint = "run the command again: it shows whether the bird has these values";
            failure.hint_for(Code::NotFound, NO_SUCH_BIRD).hint_for(Code::Unknown, hint)
        })
    };
    let mut body = preview_request(name, change);
    let preview = post(&body)?;
    let Report { differences, digest, .. } = client.read(&preview)?;
    if differences.is_empty() {
        return output.result(&preview, format!("{name} has these values already"));
    }
    if !output.is_json {
        let rows = differences.iter().map(|Difference { place, now, patched }| {
            [place, &json_line(now), &json_line(patched)].map(Field::text).into()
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
            format!("patched {name}; to undo that: flockctl restore {name} --copy {copy}")
        }
        None => format!("{name} has these values already"),
    };
    output.result(&done, sentence)
}

pub(super) fn preview_request(name: &str, change: &Change) -> Value {
    let Change { changes, reason, entry, map } = change;
    json!({ "name": name, "changes": changes, "reason": reason, "entry": entry, "map": map })
}
