//! `jobs` and `restart`: the types of job, their pauses, and new starts of attempts and birds.

use flock_actix::__private::documents::work::{JobTypes, LastError, Oldest};
use serde_json::json;

use crate::client::Client;
use crate::failure::{Code, Result};
use crate::output::{Field, Output, time};

pub(super) fn list(client: &Client, output: &Output) -> Result {
    let document = client.get("jobs", &[])?;
    let JobTypes { types, silent } = client.read(&document)?;
    if !silent.is_empty() && !output.is_json {
        output.note(format!("the jobs of these nests are missing: {}", silent.join(", ")));
    }
    if output.is_json || types.is_empty() {
        return output.result(&document, "no nest has a type of job");
    }
    let oldest = |job: &Option<Oldest>| {
        Field::text(job.as_ref().map_or("-".into(), |job| {
            format!("{} since {}", job.bird.as_str(), time(job.since_ms))
        }))
    };
    let rows = types.iter().map(|job_type| {
        let name = Field::text(if job_type.paused {
            format!("{} (paused)", job_type.name)
        } else {
            job_type.name.clone()
        });
        let [running, waiting] = [job_type.running, job_type.waiting].map(Field::number);
        let mut row = vec![
            name,
            running,
            waiting,
            oldest(&job_type.oldest_running),
            oldest(&job_type.oldest_waiting),
        ];
        row.extend([job_type.put_off, job_type.retrying, job_type.given_up].map(Field::number));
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
    let errors = types.iter().filter_map(|job_type| {
        let LastError { text, time_ms } = job_type.last_error.as_ref()?;
        Some(vec![Field::text(&job_type.name), Field::text(time(*time_ms)), Field::text(text)])
    });
    output.section(
        "Errors since the last success",
        &["TYPE", "TIME", "LAST ERROR"],
        errors.collect(),
    )?;
    let keys = types.iter().flat_map(|of| of.keys.iter().map(move |key| (of, key)));
    let rows = keys.map(|(of, key)| {
        vec![
            Field::text(&of.name),
            Field::text(&key.key),
            Field::number(key.running),
            Field::number(key.waiting),
        ]
    });
    output.section("Busiest keys", &["TYPE", "KEY", "RUNNING", "WAITING"], rows.collect())
}

pub(super) fn pause(client: &Client, output: &Output, name: &str, is_paused: bool) -> Result {
    let (action, sentence) = if is_paused {
        ("pause-jobs", format!("paused {name}; attempts that run go on"))
    } else {
        ("resume-jobs", format!("resumed {name}"))
    };
    output.result(&client.post(action, name)?, sentence)
}

pub(super) fn restart(client: &Client, output: &Output, name: &str, job: Option<&str>) -> Result {
    let hint = "check the bird's name, and that it is durable";
    let done = client.post_json("restart", &json!({ "name": name, "job": job }));
    let what = job.map_or_else(|| name.into(), |job| format!("the job {job} of {name}"));
    output.result(
        &done.map_err(|failure| failure.hint_for(Code::NotFound, hint))?,
        format!("restarted {what}"),
    )
}
