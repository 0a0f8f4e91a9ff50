//! The paths of the scope, and the handlers that only read.

use actix_web::error::InternalError;
use actix_web::http::{StatusCode, header};
use actix_web::middleware::from_fn;
use actix_web::web::{self, Data, Query};
use actix_web::{HttpRequest, HttpResponse, Route, Scope, guard};
use flock_proto::BirdName;
use serde::Deserialize;
use serde_json::Value;
use std::time::{Duration, Instant};

use crate::http::{Context, access, actions, error, event_stream};
use crate::inspector::birds::{STATES, Search};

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
    "/ring.js" "text/javascript",
    "/charts.js" "text/javascript",
    "/birds.js" "text/javascript",
    "/events.js" "text/javascript",
    "/uplot/uPlot.iife.min.js" "text/javascript",
    "/uplot/uPlot.min.css" "text/css",
    "/uplot/LICENSE" "text/plain",
};

type State = Data<Context>;

pub(super) fn add(scope: Scope, context: Context) -> Scope {
    let bad_query = web::QueryConfig::default().error_handler(|why, _| {
        let response = error(StatusCode::BAD_REQUEST, &why);
        InternalError::from_response(why, response).into()
    });
    let mut guarded = web::scope("")
        .app_data(bad_query)
        .route("", read().to(page))
        .route("/", read().to(page))
        .route("/index.html", read().to(page))
        .route("/api/birds", read().to(birds))
        .route("/api/bird", read().to(bird))
        .route("/api/events", web::get().to(event_stream::respond))
        .route("/api/{document:.*}", read().to(document))
        .route("/api/{action}", web::post().to(actions::respond));
    for &(path, kind, content) in FILES {
        let file = move || async move { HttpResponse::Ok().content_type(kind).body(content) };
        guarded = guarded.route(path, read().to(file));
    }
    scope
        .app_data(Data::new(context))
        .route("/alive", read().to(alive))
        .route("/ready", read().to(ready))
        .route("/metrics", read().to(metrics))
        .service(guarded.wrap(from_fn(access::guard)))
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
    let lines = health.problems.iter().map(|problem| match problem {
        // Omit names of birds, which may identify users, and of database hosts. This endpoint is
        // unauthenticated.
        crate::Problem::Blocked { .. } => "a worker thread is blocked; see the log\n".to_owned(),
        crate::Problem::StoreFails { .. } => "the store fails; see the log\n".to_owned(),
        problem => format!("{problem}\n"),
    });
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
    let scrape = actix_rt::spawn(async move {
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
async fn page(request: HttpRequest) -> HttpResponse {
    // Relative links need a slash after the prefix, so redirect `/flock` to `/flock/index.html`. A
    // redirect to `/flock/` would loop in apps that trim trailing slashes.
    let segment = request.path().rsplit('/').next().unwrap_or_default();
    if !segment.is_empty() && segment != "index.html" {
        let target = format!("./{segment}/index.html");
        return HttpResponse::TemporaryRedirect()
            .insert_header((header::LOCATION, target))
            .finish();
    }
    HttpResponse::Ok()
        .content_type("text/html; charset=utf-8")
        .body(include_str!("page/index.html"))
}

async fn document(state: State, request: HttpRequest) -> HttpResponse {
    json(match request.match_info().query("document") {
        "cluster" => state.inspector.cluster().await,
        "nests" => state.inspector.nests().await,
        "moves" => state.inspector.moves().await,
        "ring" => Some(state.inspector.ring()),
        "config" => Some(state.site.config.clone()),
        _ => {
            let why = "GET one of: cluster, nests, ring, birds, bird, moves, config, events; \
                       actions need POST";
            return error(StatusCode::NOT_FOUND, why);
        }
    })
}

async fn birds(state: State, Query(search): Query<Search>) -> HttpResponse {
    if !search.state.is_empty() && !STATES.contains(&search.state.as_str()) {
        return error(StatusCode::BAD_REQUEST, format!("`state` is one of: {}", STATES.join(", ")));
    }
    json(state.inspector.birds(search).await)
}

#[derive(Deserialize)]
struct Named {
    name: BirdName,
}

async fn bird(state: State, Query(Named { name }): Query<Named>) -> HttpResponse {
    let bird = tokio::time::timeout(Duration::from_secs(3), state.inspector.bird(name));
    let Ok(bird) = bird.await else { return json(None) };
    match bird {
        None if !state.inspector.flock.plane().is_closed() => {
            error(StatusCode::NOT_FOUND, "no bird of this name exists")
        }
        bird => json(bird),
    }
}

fn json(document: Option<Value>) -> HttpResponse {
    match document {
        Some(document) => HttpResponse::Ok().json(document),
        None => error(StatusCode::SERVICE_UNAVAILABLE, "this nest is shut down or overloaded"),
    }
}
