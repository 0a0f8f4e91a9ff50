//! `jobs` and `restart`: the types of job, their pauses, and new starts of attempts and birds.

use flock_actix::__private::documents::work::{JobTypes, LastError, Oldest};
use serde_json::json;

use crate::client::Client;
use crate::commands::TOO_OLD;
use crate::failure::{Code, Result};
use crate::output::{Field, Output, time};

pub(super) fn list(client: &Client, output: &Output) -> Result {
    let document = client.get("jobs", &[]).map_err(|it| it.hint_for(Code::NotFound, TOO_OLD))?;
    let JobTypes { types, silent } = client.read(&document)?;
    if !silent.is_empty() && !output.is_json {
        output.note(format!("the jobs of these nests are missing: {}", silent.join(", ")));
    }
    if output.is_json || types.is_empty() {
        return output.result(&document, "no nest has a type of job");
    }
    let oldest =
        |it: &Option<Oldest>| {
            Field::text(it.as_ref().map_or("-".into(), |it| {
                format!("{} since {}", it.bird.as_str(), time(it.since_ms))
            }))
        };
    let rows = types.iter().map(|it| {
        let name =
            Field::text(if it.paused { format!("{} (paused)", it.name) } else { it.name.clone() });
        let [running, waiting] = [it.running, it.waiting].map(Field::number);
        let mut row =
            vec![name, running, waiting, oldest(&it.oldest_running), oldest(&it.oldest_waiting)];
        let count = |it: Option<u64>| Field::number(it.map_or("-".into(), |it| it.to_string()));
        row.extend([it.put_off, it.retrying, it.given_up].map(count));
        row
    });
    let heads = [
        "TYPE",
        "RUNNING",
        "WAITING",
        "RUNS LONGEST",
        "WAITS LONGEST",
        "PUT OFF",
        "RETRYING",
        "GIVEN UP",
    ];
    output.table(&heads, rows.collect())?;
    let errors = types.iter().filter_map(|it| {
        let LastError { text, time_ms } = it.last_error.as_ref()?;
        Some(vec![Field::text(&it.name), Field::text(time(*time_ms)), Field::text(text)])
    });
    output.section(
        "Errors since the last success",
        &["TYPE", "TIME", "LAST ERROR"],
        errors.collect(),
    )?;
    let keys = types.iter().flat_map(|of| of.keys.iter().map(move |it| (of, it)));
    let rows = keys.map(|(of, it)| {
        vec![
            Field::text(&of.name),
            Field::text(&it.key),
            Field::number(it.running),
            Field::number(it.waiting),
        ]
    });
    output.section("Busiest keys", &["TYPE", "KEY", "RUNNING", "WAITING"], rows.collect())
}

pub(super) fn pause(client: &Client, output: &Output, name: &str, is_paused: bool) -> Result {
    let (action, sentence) = match is_paused {
        true => ("pause-jobs", format!("paused {name}; attempts that run go on")),
        false => ("resume-jobs", format!("resumed {name}")),
    };
    output.result(
        &client.post(action, name).map_err(|it| it.hint_for(Code::NotFound, TOO_OLD))?,
        sentence,
    )
}

pub(super) fn restart(client: &Client, output: &Output, name: &str, job: Option<&str>) -> Result {
    let hint = "check the bird's name, that it is durable, and that the nest isn't older than this command";
    let done = client.post_json("restart", &json!({ "name": name, "job": job }));
    let what = job.map_or_else(|| name.into(), |job| format!("the job {job} of {name}"));
    output
        .result(&done.map_err(|it| it.hint_for(Code::NotFound, hint))?, format!("restarted {what}"))
}
