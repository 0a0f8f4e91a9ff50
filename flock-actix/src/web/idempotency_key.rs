//! [`IdempotencyKey`], the extractor for the header of that name.

use std::future::{Ready, ready};

use actix_web::dev::Payload;
use actix_web::http::header::HeaderValue;
use actix_web::{FromRequest, HttpRequest};

use crate::error::HttpError;

/// A request's header `Idempotency-Key`, for [`once`](crate::calls::Outgoing::once). Needs the feature
/// `actix-web`.
///
/// A request without the header gets the status 400, unless the handler takes an `Option`. Each bird
/// has keys of its own, so if several users call one bird, their keys must be random.
///
/// ```
/// use actix_web::web::Data;
/// use flock_actix::prelude::*;
/// use flock_actix::web::{HttpResult, IdempotencyKey};
/// # #[derive(Hatch)]
/// # struct Room(Stored<u64>);
/// # #[species("room", id = u64)]
/// # impl Room { pub fn visit(&mut self) -> u64 { 1 } }
///
/// async fn visit(flock: Data<Flock>, key: IdempotencyKey) -> HttpResult<String> {
///     Ok(flock.by_id::<Room>(7)?.visit().once(key).await?.to_string())
/// }
/// # fn main() {}
/// ```
#[derive(Clone, Debug)]
pub struct IdempotencyKey(HeaderValue);

impl AsRef<[u8]> for IdempotencyKey {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl FromRequest for IdempotencyKey {
    type Error = HttpError;
    type Future = Ready<Result<Self, HttpError>>;

    // The length is checked by `once`, because actix-web turns an error here into `None` for an `Option`.
    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let key = request.headers().get("idempotency-key").cloned().map(Self);
        ready(key.ok_or_else(|| HttpError::new(400, "the header Idempotency-Key is missing")))
    }
}
