//! The paths of the scope, and the handlers that only read.

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::error::InternalError;
use actix_web::http::StatusCode;
use actix_web::middleware::{Next, NormalizePath, TrailingSlash, from_fn};
use actix_web::web::{self, Data, Query};
use actix_web::{HttpRequest, HttpResponse, Route, Scope, guard};
use flock_proto::BirdName;
use serde::Deserialize;
use serde_json::Value;
use std::time::{Duration, Instant};

use crate::base::runtime::tasks;
use crate::ops::http::access::Content;
use crate::ops::http::public_problems::without_names;
use crate::ops::http::{Context, access, actions, calls, error, event_stream, patches, restores};
use crate::ops::inspector::birds::Search;

macro_rules! files {
    ($($path:literal $kind:literal,)*) => {
        &[$(($path, concat!($kind, "; charset=utf-8"), include_str!(concat!("page", $path)))),*]
    };
}

/// The path, content type and content of each file that the page loads.
const FILES: &[(&str, &str, &str)] = files! {
    "/style.css" "text/css",
    "/icon.svg" "image/svg+xml",
    "/main.js" "text/javascript",
    "/api.js" "text/javascript",
    "/dom.js" "text/javascript",
    "/format.js" "text/javascript",
    "/overview.js" "text/javascript",
    "/species.js" "text/javascript",
    "/failing.js" "text/javascript",
    "/jobs.js" "text/javascript",
    "/stored.js" "text/javascript",
    "/sleepers.js" "text/javascript",
    "/views.js" "text/javascript",
    "/ring.js" "text/javascript",
    "/charts.js" "text/javascript",
    "/birds.js" "text/javascript",
    "/events.js" "text/javascript",
    "/uplot/uPlot.iife.min.js" "text/javascript",
    "/uplot/uPlot.min.css" "text/css",
    "/uplot/LICENSE" "text/plain",
};

const DOCUMENTS: [&str; 16] = [
    "cluster", "nests", "species", "ring", "birds", "bird", "copies", "moves", "failing", "stored",
    "views", "flagged", "jobs", "inbox", "config", "events",
];

/// The name under which a scope at the root captures its own paths.
const OWN_PATH: &str = "flock_path";

type State = Data<Context>;

/// An empty scope at `path`.
///
/// A scope takes all requests that begin with its prefix. So the prefix of a scope at the root is a
/// pattern that matches each own path in full. A guard wouldn't do, because guards can't see how
/// much of the path an outer scope has matched.
pub(super) fn scope_at(path: &str) -> Scope {
    if path != "/" {
        return Scope::new(path.trim_end_matches('/'));
    }
    let files = FILES.iter().map(|(path, ..)| path.trim_start_matches('/'));
    let plain = files.chain(["index.html", "alive", "ready", "metrics"]).collect::<Vec<_>>();
    let (plain, api) = (plain.join("|"), [&DOCUMENTS[..], &actions::NAMES].concat().join("|"));
    Scope::new(&format!("/{{{OWN_PATH}:(?:{}|api/(?:{api}))?$}}", plain.replace('.', "[.]")))
}

/// Hands the path that the pattern of [`scope_at`] has consumed back to the inner routes.
async fn rewind(
    mut request: ServiceRequest,
    next: Next<BoxBody>,
) -> actix_web::Result<ServiceResponse> {
    let path = request.match_info_mut();
    let prefix = path.get(OWN_PATH).and_then(|own| path.as_str().len().checked_sub(own.len() + 1));
    if let Some(Ok(prefix)) = prefix.map(u16::try_from) {
        path.reset();
        #[allow(deprecated, reason = "older versions of actix-web lack `skip_bytes`")]
        path.skip(prefix);
    }
    next.call(request).await
}

pub(super) fn add(scope: Scope, context: Context) -> Scope {
    let guard =
        |content| from_fn(move |state, request, next| access::guard(content, state, request, next));
    let bad_query = web::QueryConfig::default().error_handler(|why, _| {
        let response = error(StatusCode::BAD_REQUEST, &why);
        InternalError::from_response(why, response).into()
    });
    let api = web::scope("/api")
        .app_data(bad_query)
        .route("/birds", read().to(birds))
        .route("/bird", read().to(bird))
        .route("/copies", read().to(restores::copies))
        .route("/flagged", read().to(restores::flagged))
        .route("/events", web::get().to(event_stream::respond))
        .route("/{document:.*}", read().to(document))
        .route("/restore", restores::post(restores::restore))
        .route("/undo-upgrade", restores::post(restores::undo_upgrade))
        .route("/unflag", restores::post(restores::unflag))
        .route("/call", web::post().to(calls::respond))
        .route("/patch", web::post().to(patches::respond))
        .route("/{action}", web::post().to(actions::respond));
    let mut files = web::scope("")
        .route("", read().to(page))
        .route("/", read().to(page))
        .route("/index.html", read().to(page));
    for &(path, kind, content) in FILES {
        let file = move || async move { HttpResponse::Ok().content_type(kind).body(content) };
        files = files.route(path, read().to(file));
    }
    let all = web::scope("")
        .route("/alive", read().to(alive))
        .route("/ready", read().to(ready))
        .route("/metrics", read().to(metrics))
        .service(api.wrap(guard(Content::Api)))
        .service(files.wrap(guard(Content::File)));
    // A proxy that replaces the prefix `/flock` with `/` doubles the slash that follows.
    let all = all.wrap(NormalizePath::new(TrailingSlash::MergeOnly)).wrap(from_fn(rewind));
    scope.app_data(Data::new(context)).service(all)
}

/// A route for GET and HEAD. Some load balancers probe with HEAD.
fn read() -> Route {
    web::route().guard(guard::Any(guard::Get()).or(guard::Head()))
}

async fn alive(state: State) -> HttpResponse {
    probe("alive", state.inspector.flock.health().alive, "")
}

async fn ready(state: State) -> HttpResponse {
    let health = state.inspector.flock.health();
    let lines = health.problems.iter().map(without_names);
    probe("ready", health.ready, &lines.collect::<String>())
}

fn probe(what: &str, holds: bool, problems: &str) -> HttpResponse {
    let (status, not) =
        if holds { (StatusCode::OK, "") } else { (StatusCode::SERVICE_UNAVAILABLE, "not ") };
    HttpResponse::build(status)
        .content_type("text/plain; charset=utf-8")
        .body(format!("{not}{what}\n{problems}"))
}

async fn metrics(state: State) -> HttpResponse {
    // Only one scrape runs at a time, because this endpoint is unauthenticated and counting all
    // birds is costly. Requests that arrive during a scrape wait for it to finish, and then share
    // the result of the next scrape. Each scrape runs in its own task, so a client that disconnects
    // doesn't release the lock early.
    let asked = Instant::now();
    let scrape = tasks::spawn_local(async move {
        match &mut *state.site.scrape.lock().await {
            Some((begun, text)) if *begun >= asked => text.clone(),
            last => last.insert((Instant::now(), state.inspector.flock.metrics().await)).1.clone(),
        }
    });
    let Ok(text) = scrape.await else { return json(None) };
    HttpResponse::Ok()
        .content_type("application/openmetrics-text; version=1.0.0; charset=utf-8")
        .body(text)
}

/// Serves the page. Its links are relative, so that it works under any prefix.
async fn page() -> HttpResponse {
    HttpResponse::Ok()
        .content_type("text/html; charset=utf-8")
        .body(include_str!("page/index.html"))
}

async fn document(state: State, request: HttpRequest) -> HttpResponse {
    json(match request.match_info().query("document") {
        "cluster" => state.inspector.cluster().await,
        "nests" => state.inspector.nests().await,
        "species" => state.inspector.species().await,
        "moves" => state.inspector.moves().await,
        "failing" => Some(state.inspector.failing().await),
        "jobs" => Some(state.inspector.jobs().await),
        "stored" => return from_store(state.inspector.stored_document().await),
        "views" => return from_store(state.inspector.views().await),
        "inbox" => return from_store(state.inspector.inbox().await),
        "ring" => Some(state.inspector.ring()),
        "config" => Some(state.site.config.clone()),
        _ => {
            let why = format!("GET one of: {}; actions need POST", DOCUMENTS.join(", "));
            return error(StatusCode::NOT_FOUND, why);
        }
    })
}

async fn birds(state: State, Query(search): Query<Search>) -> HttpResponse {
    if let Err(why) = search.check() {
        return error(StatusCode::BAD_REQUEST, why);
    }
    json(state.inspector.birds(search).await)
}

#[derive(Deserialize)]
struct Named {
    name: BirdName,
}

async fn bird(state: State, Query(Named { name }): Query<Named>) -> HttpResponse {
    let with_state = state.site.access.token.is_some();
    let bird = tokio::time::timeout(Duration::from_secs(3), state.inspector.bird(name, with_state));
    let Ok(bird) = bird.await else { return json(None) };
    match bird {
        Ok(None) if !state.inspector.flock.plane().is_closed() => {
            error(StatusCode::NOT_FOUND, "no bird of this name exists")
        }
        Ok(bird) => json(bird),
        Err(why) => {
            let why = format!("no bird of this name is awake, and the store can't be read: {why}");
            error(StatusCode::SERVICE_UNAVAILABLE, why)
        }
    }
}

fn from_store(document: Result<Value, String>) -> HttpResponse {
    let unread = |why| (StatusCode::SERVICE_UNAVAILABLE, format!("the store can't be read: {why}"));
    actions::answer(document.map_err(unread))
}

fn json(document: Option<Value>) -> HttpResponse {
    match document {
        Some(document) => HttpResponse::Ok().json(document),
        None => error(StatusCode::SERVICE_UNAVAILABLE, "this nest is shut down or overloaded"),
    }
}
