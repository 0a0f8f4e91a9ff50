//! The HTTP handler, which turns a ticker's answers into server-sent events.

use std::convert::Infallible;
use std::time::Duration;

use actix_web::web::{Bytes, Data, Path};
use actix_web::{HttpRequest, HttpResponse, get};
use flock_actix::birds::KeepAwake;
use flock_actix::web::{HttpError, HttpResult, Sse};
use flock_actix::{BirdRef, Flock};
use futures_util::stream;

use crate::ticker::{IDLE_AFTER, Next, Tick, Ticker};

const INTERVAL: Duration = Duration::from_millis(100);

#[get("/prices/{user}")]
pub(crate) async fn prices(
    flock: Data<Flock>,
    user: Path<String>,
    request: HttpRequest,
) -> HttpResult<HttpResponse> {
    let ticker = flock.bird::<Ticker>(user.as_str())?;
    let after = last_event_id(&request)?;
    let subscription = Subscription { _awake: ticker.keep_awake(IDLE_AFTER / 3), ticker, after };
    let events = stream::unfold(subscription, async |mut subscription| {
        actix_web::rt::time::sleep(INTERVAL).await;
        Some((Ok::<_, Infallible>(subscription.next_event().await), subscription))
    });
    let mut response = HttpResponse::Ok();
    for header in Sse::HEADERS {
        response.insert_header(header); // without them, nginx holds the events back
    }
    Ok(response.streaming(events))
}

/// Parses the header that a browser's `EventSource` sends when it reconnects.
fn last_event_id(request: &HttpRequest) -> HttpResult<Option<i64>> {
    let Some(header) = request.headers().get("last-event-id") else { return Ok(None) };
    let id = header.to_str().ok().and_then(|id| id.parse().ok());
    id.map(Some).ok_or_else(|| HttpError::new(400, "Last-Event-ID must be a number"))
}

struct Subscription {
    ticker: BirdRef<Ticker>,
    /// Suspends the ticker's idle timeout. Otherwise the ticker could end while a slow client is
    /// still connected.
    _awake: KeepAwake,
    /// The last position that was sent to the client.
    after: Option<i64>,
}

impl Subscription {
    async fn next_event(&mut self) -> Bytes {
        let answer = self.ticker.send(Next { after: self.after }).await;
        match answer.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(Tick { position, cents }) => {
                self.after = Some(position);
                format!("id: {position}\ndata: {}.{:02}\n\n", cents / 100, cents % 100).into()
            }
            Err(error) => {
                eprintln!("no price for {}: {error}", self.ticker.name());
                // An SSE comment, which clients ignore. The next call retries the same position.
                ": retrying\n\n".into()
            }
        }
    }
}
