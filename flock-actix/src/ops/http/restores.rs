//! Handles the HTTP requests that list a bird's kept copies, restore it, undo an upgrade, and list or clear flags.

use actix_web::http::StatusCode;
use actix_web::web::{self, Data, Payload, Query};
use actix_web::{HttpRequest, HttpResponse, Route};
use serde::de::DeserializeOwned;

use crate::base::documents::refusal::Refusal;
use crate::ops::http::actions::refused;
use crate::ops::http::{Context, actions, error};
use crate::ops::inspector::{Inspector, copies};
use crate::ops::repair::restore::request::Request;
use crate::ops::repair::restore::undo;
use crate::ops::repair::unflag;

/// Has room for the largest bird of an export, in base64.
const MAX_BODY: usize = 128 << 20;

pub(super) async fn copies(
    context: Data<Context>,
    Query(wanted): Query<copies::Request>,
) -> HttpResponse {
    let with_values = context.site.access.token.is_some();
    actions::answer(context.inspector.copies(wanted, with_values).await.map_err(refused))
}

pub(super) async fn restore(
    inspector: Inspector,
    http: HttpRequest,
    request: Request,
) -> HttpResponse {
    let source = request.copy.as_ref().map_or("an export".into(), |id| format!("copy {id}"));
    let forced = if request.force { ", by force" } else { "" };
    let asked = request.apply.then(|| format!("restore {} from {source}{forced}", request.name));
    let outcome = inspector.restore(request).await.map_err(refused);
    let result = match &outcome {
        Ok(report) if !report.changes => "nothing differs".into(),
        Ok(report) => {
            report.undo.as_ref().map_or("done".into(), |id| format!("done; copy {id} undoes it"))
        }
        Err((_, why)) => why.clone(),
    };
    asked.inspect(|asked| actions::log(&inspector, &http, asked, &result));
    actions::answer(outcome)
}

pub(super) async fn undo_upgrade(
    inspector: Inspector,
    http: HttpRequest,
    request: undo::Request,
) -> HttpResponse {
    let undo::Request { apply, changed, force, stranded, .. } = request;
    let options = [
        (changed, ", with changed birds"),
        (stranded, ", with stranded birds"),
        (force, ", by force"),
    ];
    let options: String =
        options.into_iter().filter_map(|(is_set, text)| is_set.then_some(text)).collect();
    let asked =
        format!("undo the upgrade of {} to {}{options}", request.species, request.versions());
    let outcome = inspector.undo_upgrade(request).await.map_err(refused);
    let result = match &outcome {
        Ok(page) => {
            (page.undone > 0).then(|| format!("undone: {}; left: {}", page.undone, page.left.len()))
        }
        Err((_, why)) => Some(why.clone()),
    };
    if let Some(result) = result.filter(|_| apply) {
        actions::log(&inspector, &http, &asked, &result);
    }
    actions::answer(outcome)
}

pub(super) async fn flagged(context: Data<Context>) -> HttpResponse {
    actions::answer(context.inspector.flagged().await.map_err(refused))
}

pub(super) async fn unflag(
    inspector: Inspector,
    http: HttpRequest,
    request: unflag::Request,
) -> HttpResponse {
    let asked = format!("unflag {request}");
    let outcome = inspector.unflag(request).await.map_err(refused);
    let result = match &outcome {
        Ok(lowered) => format!("lowered: {lowered}"),
        Err((_, why)) => why.clone(),
    };
    actions::log(&inspector, &http, &asked, &result);
    actions::answer(outcome.map(|lowered| serde_json::json!({ "done": true, "lowered": lowered })))
}

/// The route of an action whose request is a `T`.
pub(super) fn post<T: DeserializeOwned + 'static, F: Future<Output = HttpResponse> + 'static>(
    act: fn(Inspector, HttpRequest, T) -> F,
) -> Route {
    web::post().to(move |context: Data<Context>, http: HttpRequest, body: Payload| async move {
        match read(&context, &http, body).await {
            Ok(request) => {
                actions::run_to_completion(act(context.inspector.clone(), http, request)).await
            }
            Err(response) => response,
        }
    })
}

/// Reads the body only if the client may act, because it can be large.
#[expect(clippy::result_large_err, reason = "the response is returned at once")]
async fn read<T: DeserializeOwned>(
    context: &Context,
    request: &HttpRequest,
    body: Payload,
) -> Result<T, HttpResponse> {
    if let Some(refusal) = actions::refuse(context, request) {
        return Err(refusal);
    }
    let too_large = format!("the body has more than {} MiB", MAX_BODY >> 20);
    let body = body.to_bytes_limited(MAX_BODY).await;
    let body = body.map_err(|_| error(StatusCode::PAYLOAD_TOO_LARGE, too_large))?;
    let invalid = |why: String| error(StatusCode::BAD_REQUEST, Refusal::Invalid(why));
    let body = body.map_err(|why| invalid(why.to_string()))?;
    serde_json::from_slice(&body).map_err(|why| invalid(why.to_string()))
}
