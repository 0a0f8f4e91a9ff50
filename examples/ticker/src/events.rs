//! The HTTP handler, which turns a ticker's answers into server-sent events.

use std::convert::Infallible;
use std::time::Duration;

use actix_web::error::ErrorBadRequest;
use actix_web::web::{Bytes, Data, Path};
use actix_web::{HttpRequest, HttpResponse, Result, get};
use flock_actix::{BirdName, Flock};
use futures_util::stream;

use crate::ticker::{self, Next, Tick};

const INTERVAL: Duration = Duration::from_millis(100);

#[get("/prices/{user}")]
pub(crate) async fn prices(
    flock: Data<Flock>,
    user: Path<String>,
    request: HttpRequest,
) -> Result<HttpResponse> {
    let user = BirdName::new(user.as_str()).map_err(ErrorBadRequest)?;
    let subscription = Subscription { flock, user, after: last_event_id(&request)? };
    let events = stream::unfold(subscription, async |mut subscription| {
        actix_web::rt::time::sleep(INTERVAL).await;
        Some((Ok::<_, Infallible>(subscription.next_event().await), subscription))
    });
    Ok(HttpResponse::Ok().content_type("text/event-stream").streaming(events))
}

/// Parses the header that a browser's `EventSource` sends when it reconnects.
fn last_event_id(request: &HttpRequest) -> Result<Option<i64>> {
    let Some(header) = request.headers().get("last-event-id") else { return Ok(None) };
    let id = header.to_str().ok().and_then(|id| id.parse().ok());
    id.map(Some).ok_or_else(|| ErrorBadRequest("Last-Event-ID must be a number"))
}

struct Subscription {
    flock: Data<Flock>,
    user: BirdName,
    /// The last position that was sent to the client.
    after: Option<i64>,
}

impl Subscription {
    async fn next_event(&mut self) -> Bytes {
        match ticker::call(&self.flock, self.user.as_str(), Next { after: self.after }).await {
            Ok(Tick { position, cents }) => {
                self.after = Some(position);
                format!("id: {position}\ndata: {}.{:02}\n\n", cents / 100, cents % 100).into()
            }
            Err(error) => {
                eprintln!("no price for {}: {error:#}", self.user);
                // Clients ignore comments. The next call asks for the same position again.
                ": retrying\n\n".into()
            }
        }
    }
}
