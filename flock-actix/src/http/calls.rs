//! `POST /api/call`: an operator's call of an inbox method.

use actix_web::http::StatusCode;
use actix_web::web::{Bytes, Data};
use actix_web::{HttpRequest, HttpResponse};
use flock_proto::BirdName;
use serde::Deserialize;
use serde_json::json;

use crate::codec::as_json;
use crate::durable::calls::terms::{MAX_KEY, Terms};
use crate::durable::inbox::{call, json};
use crate::error::CallError;
use crate::http::actions::{answer, log, refuse, to_the_end};
use crate::http::{Context, error};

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
}

pub(super) async fn respond(
    context: Data<Context>,
    request: HttpRequest,
    body: Bytes,
) -> HttpResponse {
    if let Some(refusal) = refuse(&context, &request) {
        return refusal;
    }
    let Body { bird, method, args, key } = match serde_json::from_slice::<Body>(&body) {
        Ok(body) if (1..=MAX_KEY).contains(&body.key.len()) => body,
        Ok(_) => return error(StatusCode::BAD_REQUEST, CallError::BadKey),
        Err(why) => return error(StatusCode::BAD_REQUEST, format!("the body is invalid: {why}")),
    };
    to_the_end(async move {
        let body =
            json::wrap(Terms::Once { key: key.as_bytes(), is_repeat: false }, &method, &args);
        let flock = &context.inspector.flock;
        let outcome = call::send(flock.plane(), flock.storage(), &bird, &body).await;
        let outcome = outcome.map_err(|error| (status(&error), call::explain(&error)));
        let result = outcome.as_ref().map_or_else(|(_, why)| why.as_str(), |_| "answered");
        log(
            &context.inspector,
            &request,
            &format!("call {bird} {method} with the key {key}"),
            result,
        );
        answer(outcome.map(|it| json!({ "done": true, "answer": as_json::part(&it, MAX_ANSWER) })))
    })
    .await
}

fn status(error: &CallError) -> StatusCode {
    match error {
        CallError::NoSuchBird => StatusCode::NOT_FOUND,
        CallError::NotDecodable(_) => StatusCode::BAD_REQUEST,
        _ if error.leaves_doubt() => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::CONFLICT,
    }
}
