//! The traits of actix-web for [`Sse`], [`IdempotencyKey`] and Flock's errors.

use std::future::{Ready, ready};

use actix_web::body::BoxBody;
use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::http::header::{ContentEncoding, ContentType, HeaderValue, RETRY_AFTER};
use actix_web::{FromRequest, HttpRequest, HttpResponse, Responder, ResponseError};

use crate::base::error::{
    CallError, FollowError, ForClient as _, GroupError, HttpError, LogError, MethodError,
    RequestError, Taken, ViewError,
};
use crate::web::idempotency_key::IdempotencyKey;
use crate::web::sse::Sse;

impl FromRequest for IdempotencyKey {
    type Error = HttpError;
    type Future = Ready<Result<Self, HttpError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        ready(Self::from_header(request.headers().get(Self::HEADER).map(HeaderValue::as_bytes)))
    }
}

impl Responder for Sse {
    type Body = BoxBody;

    fn respond_to(self, _: &HttpRequest) -> HttpResponse {
        let mut response = HttpResponse::Ok();
        for header in Self::HEADERS {
            response.insert_header(header);
        }
        // The middleware `Compress` would hold the events back.
        response.insert_header(ContentEncoding::Identity).streaming(self)
    }
}

impl ResponseError for HttpError {
    fn status_code(&self) -> StatusCode {
        StatusCode::from_u16(self.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    fn error_response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status_code());
        if let Some(seconds) = self.retry_after() {
            response.insert_header((RETRY_AFTER, seconds));
        }
        response.insert_header(ContentType::plaintext()).body(format!("{self}\n"))
    }
}

macro_rules! respond {
    ($($error:ty),*) => {
        $(/// Responds as [`HttpError`] does.
        impl ResponseError for $error {
            fn status_code(&self) -> StatusCode {
                self.for_client().status_code()
            }

            fn error_response(&self) -> HttpResponse {
                self.reported().error_response()
            }
        })*
    };
}

// `NameError` is missing because it belongs to flock-proto, which knows no web server.
respond!(CallError, FollowError, GroupError, LogError, MethodError, RequestError, Taken, ViewError);
