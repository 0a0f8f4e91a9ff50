//! `inbox` and `call`: the rows that wait in the inbox, and an operator's own call.

use flock_actix::__private::documents::work::Method;
use serde_json::{Value, json};

use crate::arguments::Call;
use crate::client::Client;
use crate::commands::{birds, random_key};
use crate::failure::{Code, Result};
use crate::output::option;
use crate::output::{Field, Output, json_line, time};

pub(super) fn list(client: &Client, output: &Output) -> Result {
    let document = client.get("inbox", &[])?;
    let methods: Vec<Method> = client.read(&document["methods"])?;
    if output.is_json || methods.is_empty() {
        return output.result(&document, "no row waits in the inbox");
    }
    let rows = methods.into_iter().map(|method| {
        let [rows, failing] = [method.rows, method.failing].map(Field::number);
        vec![Field::text(method.name), rows, failing, Field::text(time(method.oldest_ms))]
    });
    output.table(&["METHOD", "ROWS", "FAILING", "OLDEST"], rows.collect())
}

pub(super) fn call(client: &Client, output: &Output, wanted: Call) -> Result {
    let Call { bird, method, args, key, if_exists, yes } = wanted;
    let key = key.unwrap_or_else(random_key);
    let mut body = json!({ "bird": bird, "method": method, "args": args, "key": key });
    // A separate request checks whether the bird exists, so that the operator can be asked first. If it fails, the
    // call is still made.
    let existed = if if_exists { Ok(true) } else { birds::exists(client, &bird) };
    if if_exists {
        body["if_exists"] = true.into();
    } else if matches!(existed, Ok(false)) && output.can_ask() {
        output
            .confirm(yes, format!("{bird} doesn't exist, and this call may create it. Go on?"))?;
    }
    let key = option("key", key);
    let repeat = format!("it may take effect; repeat the command with `{key}`, which is safe");
    let mut done = client.post_json("call", &body).map_err(|failure| {
        failure.hint_for(Code::Unknown, &repeat).hint_for(Code::NotFound, "check the bird's name")
    })?;
    let warning = match existed {
        Ok(true) => None,
        // A call that changes nothing creates no bird.
        Ok(false) if matches!(birds::exists(client, &bird), Ok(false)) => {
            Some(format!("{bird} doesn't exist, so the answer is that of a new bird"))
        }
        Ok(false) => Some(format!(
            "{bird} didn't exist, and this call has created it; --if-exists refuses that"
        )),
        Err(failure) => {
            Some(format!("it is unknown whether {bird} existed before: {}", failure.text))
        }
    };
    match warning {
        Some(warning) if output.is_json => done["warning"] = warning.into(),
        Some(warning) => output.note(format!("warning: {warning}")),
        None => {}
    }
    output.result(&done, json_line(&done["answer"]))?;
    if is_error(&done["answer"]) {
        return Err(Code::Refused.because("the method has returned an error, and changed nothing"));
    }
    Ok(())
}

pub(super) fn is_error(answer: &Value) -> bool {
    answer.as_object().is_some_and(|fields| fields.len() == 1 && fields.contains_key("Err"))
}
