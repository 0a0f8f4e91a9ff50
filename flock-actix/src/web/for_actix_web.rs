//! The traits of actix-web for [`Sse`] and for Flock's errors.

use actix_web::body::BoxBody;
use actix_web::http::StatusCode;
use actix_web::http::header::{ContentEncoding, ContentType};
use actix_web::{HttpRequest, HttpResponse, Responder, ResponseError};

use crate::error::{
    CallError, FollowError, ForClient as _, HttpError, LogError, MethodError, RequestError,
    ViewError,
};
use crate::web::sse::Sse;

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
respond!(CallError, FollowError, LogError, MethodError, RequestError, ViewError);
