//! `inbox` and `call`: the rows that wait in the inbox, and an operator's own call.

use std::hash::{BuildHasher as _, RandomState};

use flock_actix::__private::documents::work::Method;
use serde_json::json;

use crate::arguments::Call;
use crate::client::Client;
use crate::commands::TOO_OLD;
use crate::failure::{Code, Result};
use crate::output::{Field, Output, json_line, time};

pub(super) fn list(client: &Client, output: &Output) -> Result {
    let document = client.get("inbox", &[]).map_err(|it| it.hint_for(Code::NotFound, TOO_OLD))?;
    let methods: Vec<Method> = client.read(&document["methods"])?;
    if output.is_json || methods.is_empty() {
        return output.result(&document, "no row waits in the inbox");
    }
    let rows = methods.into_iter().map(|it| {
        let [rows, failing] = [it.rows, it.failing].map(Field::number);
        vec![Field::text(it.name), rows, failing, Field::text(time(it.oldest_ms))]
    });
    output.table(&["METHOD", "ROWS", "FAILING", "OLDEST"], rows.collect())
}

pub(super) fn call(
    client: &Client,
    output: &Output,
    Call { bird, method, args, key }: Call,
) -> Result {
    let key = key.unwrap_or_else(|| format!("flockctl-{:016x}", RandomState::new().hash_one(0)));
    let body = json!({ "bird": bird, "method": method, "args": args, "key": key });
    let repeat =
        format!("it may take effect; repeat the command with `--key {key}`, which is safe");
    let done = client.post_json("call", &body).map_err(|it| {
        it.hint_for(Code::Unknown, &repeat).hint_for(
            Code::NotFound,
            "check the bird's name, and that the nest isn't older than this command",
        )
    })?;
    let answer = &done["answer"];
    output.result(&done, json_line(answer))?;
    match answer.as_object().is_some_and(|it| it.len() == 1 && it.contains_key("Err")) {
        true => Err(Code::Refused.because("the method has returned an error, and changed nothing")),
        false => Ok(()),
    }
}
