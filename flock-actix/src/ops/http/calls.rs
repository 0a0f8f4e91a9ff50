//! `POST /api/call`: an operator's call of an inbox method.

use actix_web::http::StatusCode;
use actix_web::web::{Bytes, Data};
use actix_web::{HttpRequest, HttpResponse};
use flock_proto::BirdName;
use serde::Deserialize;
use serde_json::json;

use crate::base::codec::as_json;
use crate::base::error::CallError;
use crate::durable::calls::terms::{CallMode, MAX_KEY};
use crate::durable::inbox::{call, json};
use crate::ops::http::actions::{answer, log, refuse, run_to_completion};
use crate::ops::http::{Context, error};

/// The largest encoded answer that is shown.
const MAX_ANSWER: usize = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    bird: BirdName,
    method: String,
    /// JSON within a text, so that its numbers stay exact.
    args: String,
    key: String,
    #[serde(default)]
    if_exists: bool,
    /// Only checks that the bird exists, and that the arguments fit its method.
    #[serde(default)]
    dry_run: bool,
}

pub(super) async fn respond(
    context: Data<Context>,
    request: HttpRequest,
    body: Bytes,
) -> HttpResponse {
    if let Some(refusal) = refuse(&context, &request) {
        return refusal;
    }
    let Body { bird, method, args, key, if_exists, dry_run } =
        match serde_json::from_slice::<Body>(&body) {
            Ok(body) if (1..=MAX_KEY).contains(&body.key.len()) => body,
            Ok(_) => return error(StatusCode::BAD_REQUEST, CallError::BadKey),
            Err(why) => {
                return error(StatusCode::BAD_REQUEST, format!("the body is invalid: {why}"));
            }
        };
    run_to_completion(async move {
        let flock = &context.inspector.flock;
        let (plane, storage) = (flock.plane(), flock.storage());
        if dry_run {
            let body = json::wrap_dry_run(&method, &args);
            let checked = call::send_if_exists(plane, storage, &bird, &body).await;
            let checked = checked.map_err(|error| refusal_if_exists(&error));
            return answer(checked.map(|_| json!({ "done": false })));
        }
        let body =
            json::wrap(CallMode::Once { key: key.as_bytes(), is_repeat: false }, &method, &args);
        let (outcome, refusal): (_, Explain) = if if_exists {
            (call::send_if_exists(plane, storage, &bird, &body).await, refusal_if_exists)
        } else {
            (call::send(plane, storage, &bird, &body).await, refusal)
        };
        let result = outcome
            .as_ref()
            .map_or_else(|error| for_the_log(error, refusal), |_| "answered".into());
        log(
            &context.inspector,
            &request,
            &format!("call {bird} {method} with the key {key}"),
            &result,
        );
        let outcome = outcome.map_err(|error| refusal(&error));
        answer(
            outcome.map(
                |encoded| json!({ "done": true, "answer": as_json::part(&encoded, MAX_ANSWER) }),
            ),
        )
    })
    .await
}

/// Makes the response for an error.
type Explain = fn(&CallError) -> (StatusCode, String);

/// Leaves out the errors of the bird's types and views. They quote values, which may be personal.
pub(super) fn for_the_log(error: &CallError, explain: Explain) -> String {
    match error {
        CallError::NotDecodable(_) => "refused, because it doesn't fit the bird".into(),
        CallError::NotEncodable(_) => "refused, because its result can't be stored".into(),
        error => explain(error).1,
    }
}

/// The response for an error of [`call::send`].
fn refusal(error: &CallError) -> (StatusCode, String) {
    (status(error), call::explain(error))
}

/// The response for an error of [`call::send_if_exists`].
pub(super) fn refusal_if_exists(error: &CallError) -> (StatusCode, String) {
    let why = match error {
        CallError::NoSuchBird => "no durable bird has this name, or it is stopped".into(),
        error => call::explain(error),
    };
    // The status 503 tells `flockctl each` that another attempt is worthwhile.
    let is_worth_retrying = error.is_transient() && !error.leaves_doubt();
    (if is_worth_retrying { StatusCode::SERVICE_UNAVAILABLE } else { status(error) }, why)
}

fn status(error: &CallError) -> StatusCode {
    match error {
        CallError::NoSuchBird => StatusCode::NOT_FOUND,
        CallError::NotDecodable(_) => StatusCode::BAD_REQUEST,
        _ if error.leaves_doubt() => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::CONFLICT,
    }
}
