//! Streams the events of all nests as server-sent events.
//!
//! Each event id encodes the client's position in every nest's event journal. The server therefore
//! needs no per-client state, and a client can resume on another nest.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix_web::http::StatusCode;
use actix_web::web::{self, Bytes, Data};
use actix_web::{HttpRequest, HttpResponse};
use flock_proto::NestId;
use futures_util::stream;
use serde::Deserialize;
use serde_json::json;

use crate::base::collections::{SortedMap, sort_by_key};
use crate::base::documents::birds::Event;
use crate::cluster::control::events::journal::Excerpt;
use crate::ops::http::{Context, error};
use crate::ops::inspector::{Inspector, Query};

const POLL_EVERY: Duration = Duration::from_millis(500);

/// How long a stream lasts when served from the user's app; the client then reconnects. An endless
/// stream would block actix-web's graceful shutdown until its timeout.
const MOUNTED_FOR: Duration = Duration::from_secs(2);

/// The maximum number of departed nests to keep tracking in the SSE event id. These nests may
/// return after a partition.
const MAX_ABSENT: usize = 64;

/// The maximum number of open event streams, so that connections remain free for health probes.
const MAX_STREAMS: usize = 64;

#[derive(Deserialize)]
pub(super) struct Parameters {
    /// The last event id that the client has received.
    #[serde(default)]
    after: String,
}

pub(super) async fn respond(
    context: Data<Context>,
    request: HttpRequest,
    parameters: web::Query<Parameters>,
) -> HttpResponse {
    if Arc::strong_count(&context.site.streams) > MAX_STREAMS {
        return error(StatusCode::TOO_MANY_REQUESTS, "too many event streams are open; close some");
    }
    let counted = context.site.streams.clone();
    let header = request.headers().get("last-event-id").and_then(|id| id.to_str().ok());
    let cursor = Cursor::parse(header.filter(|id| !id.is_empty()).unwrap_or(&parameters.after));
    let begun = Instant::now();
    let batches = stream::unfold((cursor, Some(Duration::ZERO)), move |(mut cursor, pause)| {
        let (context, _counted) = (context.clone(), &counted);
        async move {
            let is_over = context.is_mounted && begun.elapsed() >= MOUNTED_FOR;
            let flock = &context.inspector.flock;
            let pause = pause.filter(|_| !is_over)?;
            // Cut the pause short if the nest shuts down, so that its last events go out without
            // delay.
            let is_open = tokio::time::timeout(pause, flock.core().closed()).await.is_err();
            let retry = if pause.is_zero() { "retry: 500\n\n" } else { "" };
            let batch = format!("{retry}{}", cursor.advance(&context.inspector).await);
            Some((Ok::<_, Infallible>(Bytes::from(batch)), (cursor, is_open.then_some(POLL_EVERY))))
        }
    });
    HttpResponse::Ok()
        .content_type("text/event-stream")
        // These headers keep nginx and compression middleware from buffering the stream.
        .insert_header(("x-accel-buffering", "no"))
        .insert_header(("content-encoding", "identity"))
        .streaming(batches)
}

/// For each nest, the sequence number of the last event that the client has received.
struct Cursor(SortedMap<NestId, u64>);

impl Cursor {
    fn parse(id: &str) -> Self {
        let positions = id.split('.').filter_map(|position| {
            let (nest, number) = position.split_once('-')?;
            Some((NestId(u64::from_str_radix(nest, 16).ok()?), number.parse().ok()?))
        });
        Self(positions.collect())
    }

    /// Fetches the new events of all nests, and encodes them.
    async fn advance(&mut self, inspector: &Inspector) -> String {
        let view = inspector.flock.plane().view();
        let query = |nest| Query::Events { after: self.0.get(&nest).copied().unwrap_or(0) };
        let (mut messages, mut events) = (Vec::new(), Vec::new());
        for (member, answer) in inspector.ask_all(&view, query).await {
            let Ok(Excerpt { lines, dropped, last }) = answer else { continue };
            if self.0.insert(member.id, last).is_some() && dropped > 0 {
                let marker = json!({ "nest": member.name, "count": dropped });
                messages.push(format!("event: dropped\ndata: {marker}\n"));
            }
            events.extend(lines.into_iter().map(|line| Event { nest: member.name.clone(), line }));
        }
        // Evict the oldest departed nests first: `NestId`s sort by start time.
        let excess = self.0.len().saturating_sub(view.members().len() + MAX_ABSENT);
        let gone = self.0.keys().copied().filter(|id| view.member(*id).is_none());
        for id in Vec::from_iter(gone.take(excess)) {
            self.0.remove(&id);
        }
        sort_by_key(&mut events, |event| event.line.time_ms);
        messages.extend(events.iter().map(|event| format!("data: {}\n", json!(event))));
        // Send the id even if there are no events. It doubles as a keep-alive.
        let id: Vec<_> = self.0.iter().map(|(nest, last)| format!("{:x}-{last}", nest.0)).collect();
        format!("{}id: {}\n\n", messages.join("\n"), id.join("."))
    }
}
