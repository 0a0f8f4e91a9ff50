//! [`IdempotencyKey`], the extractor for the header of that name.

use bytes::Bytes;

use crate::base::error::HttpError;

/// A request's header `Idempotency-Key`, for [`once`](crate::calls::Outgoing::once). Needs the feature
/// `actix-web` or `axum`.
///
/// A request without the header gets the status 400, unless the handler takes an `Option`. Each bird
/// has keys of its own, so if several users call one bird, their keys must be random.
///
/// ```
/// # #[cfg(feature = "actix-web")] mod handlers {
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
/// # }
/// # fn main() {}
/// ```
#[derive(Clone, Debug)]
pub struct IdempotencyKey(Bytes);

impl AsRef<[u8]> for IdempotencyKey {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl IdempotencyKey {
    pub(super) const HEADER: &str = "idempotency-key";

    /// The length is checked by `once`, because actix-web turns an error here into `None` for an `Option`.
    pub(super) fn from_header(value: Option<&[u8]>) -> Result<Self, HttpError> {
        let key = value.map(Bytes::copy_from_slice).map(Self);
        key.ok_or_else(|| HttpError::new(400, "the header Idempotency-Key is missing"))
    }
}
