//! The middleware, which takes a token from the caller's bucket before each request.

use std::rc::Rc;
use std::time::Duration;

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::RETRY_AFTER;
use actix_web::middleware::Next;
use actix_web::{HttpResponse, Result};
use flock_actix::Flock;
use flock_actix::calls::CallError;

use crate::bucket::{Bucket, Limit, Take, Verdict};

pub(crate) struct Limiter {
    pub(crate) flock: Flock,
    pub(crate) limit: Limit,
    /// How long a request waits for its bucket.
    pub(crate) deadline: Duration,
    pub(crate) fail: Fail,
}

/// What happens to a request whose bucket doesn't answer.
#[derive(Clone, Copy)]
pub(crate) enum Fail {
    /// The request is served.
    Open,
    /// The request is rejected with status 503.
    Closed,
}

impl Limiter {
    pub(crate) async fn handle(
        self: Rc<Self>,
        request: ServiceRequest,
        next: Next<BoxBody>,
    ) -> Result<ServiceResponse> {
        match self.rejection(&request).await {
            Some(response) => Ok(request.into_response(response)),
            None => next.call(request).await,
        }
    }

    async fn rejection(&self, request: &ServiceRequest) -> Option<HttpResponse> {
        // An invalid key or a full inbox rejects the request, even with `Fail::Open`. Otherwise a
        // client could bypass the limit by causing these errors on purpose.
        let Some(bucket) = api_key(request).and_then(|key| self.flock.bird::<Bucket>(key).ok())
        else {
            return Some(HttpResponse::BadRequest().body("X-Api-Key is missing or invalid\n"));
        };
        match bucket.send(Take(self.limit)).deadline(self.deadline).await {
            Ok(Verdict::Allowed) => None,
            Ok(Verdict::RetryAfter(wait)) => Some(too_many_requests(wait)),
            Err(CallError::Overloaded) => Some(too_many_requests(self.deadline)),
            Err(_) => match self.fail {
                Fail::Open => None,
                Fail::Closed => Some(HttpResponse::ServiceUnavailable().finish()),
            },
        }
    }
}

fn api_key(request: &ServiceRequest) -> Option<&str> {
    request.headers().get("x-api-key")?.to_str().ok()
}

fn too_many_requests(wait: Duration) -> HttpResponse {
    HttpResponse::TooManyRequests().insert_header((RETRY_AFTER, wait.as_secs() + 1)).finish()
}
