//! The traits of axum for [`Sse`], [`IdempotencyKey`] and Flock's errors.

use std::convert::Infallible;

use axum_core::body::Body;
use axum_core::extract::{FromRequestParts, OptionalFromRequestParts};
use axum_core::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderValue, StatusCode};

use crate::base::error::{
    CallError, FollowError, GroupError, HttpError, LogError, MethodError, RequestError, Taken,
    ViewError,
};
use crate::web::idempotency_key::IdempotencyKey;
use crate::web::sse::Sse;

fn key_of(request: &Parts) -> Result<IdempotencyKey, HttpError> {
    let header = request.headers.get(IdempotencyKey::HEADER);
    IdempotencyKey::from_header(header.map(HeaderValue::as_bytes))
}

impl<S: Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = HttpError;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, HttpError> {
        key_of(request)
    }
}

impl<S: Sync> OptionalFromRequestParts<S> for IdempotencyKey {
    type Rejection = Infallible;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Option<Self>, Infallible> {
        Ok(key_of(request).ok())
    }
}

impl IntoResponse for Sse {
    fn into_response(self) -> Response {
        (Self::HEADERS, Body::from_stream(self)).into_response()
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status());
        let headers = self.retry_after().map(|seconds| [(http::header::RETRY_AFTER, seconds)]);
        (status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), headers, format!("{self}\n"))
            .into_response()
    }
}

macro_rules! respond {
    ($($error:ty),*) => {
        $(/// Responds as [`HttpError`] does.
        impl IntoResponse for $error {
            fn into_response(self) -> Response {
                HttpError::from(self).into_response()
            }
        })*
    };
}

// `NameError` is missing because it belongs to flock-proto, which knows no web server.
respond!(CallError, FollowError, GroupError, LogError, MethodError, RequestError, Taken, ViewError);
