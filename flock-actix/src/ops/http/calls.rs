//! `POST /api/call`: an operator's call of an inbox method.

use actix_web::http::StatusCode;
use actix_web::web::{Bytes, Data};
use actix_web::{HttpRequest, HttpResponse};
use flock_proto::BirdName;
use serde::Deserialize;
use serde_json::json;

use crate::base::codec::as_json;
use crate::base::error::CallError;
use crate::engine::durable::calls::terms::{CallMode, MAX_KEY};
use crate::engine::durable::inbox::{call, json};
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
        let send_if_exists = async |body: &[u8]| {
            let outcome = call::send_if_exists(flock.plane(), flock.storage(), &bird, body).await;
            outcome.map_err(|error| refusal_if_exists(&error))
        };
        if dry_run {
            let checked = send_if_exists(&json::wrap_dry_run(&method, &args)).await;
            return answer(checked.map(|_| json!({ "done": false })));
        }
        let body =
            json::wrap(CallMode::Once { key: key.as_bytes(), is_repeat: false }, &method, &args);
        let outcome = if if_exists {
            send_if_exists(&body).await
        } else {
            let outcome = call::send(flock.plane(), flock.storage(), &bird, &body).await;
            outcome.map_err(|error| (status(&error), call::explain(&error)))
        };
        let result = outcome.as_ref().map_or_else(|(_, why)| why.as_str(), |_| "answered");
        log(
            &context.inspector,
            &request,
            &format!("call {bird} {method} with the key {key}"),
            result,
        );
        answer(
            outcome.map(
                |encoded| json!({ "done": true, "answer": as_json::part(&encoded, MAX_ANSWER) }),
            ),
        )
    })
    .await
}

/// The response for an error of [`call::send_if_exists`].
pub(super) fn refusal_if_exists(error: &CallError) -> (StatusCode, String) {
    let why = match error {
        CallError::NoSuchBird => "no durable bird has this name, or it is stopped".into(),
        CallError::NotHeard => {
            "the bird runs on a nest of version 0.1.6 or older; finish the deploy".into()
        }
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
