//! Errors and feeds as HTTP responses.

use std::time::Duration;

use flock_actix::store::Bytes;
use flock_actix::views::ViewError;
use flock_actix::web::{HttpError, HttpResult, Sse};
use flock_actix::{
    BirdRef, CallError, FollowError, Following, Hears, MethodError, NameError, Publishes,
    RequestError,
};

use crate::birds::Take;
use crate::gives;

implement!(HttpError => Clone, Eq, std::error::Error, Send, Sync, From<CallError>, From<FollowError>,
    From<MethodError>, From<NameError>, From<RequestError>, From<ViewError>, From<anyhow::Error>);
implement!(Sse => std::fmt::Debug, Send, Unpin,
    futures_core::Stream<Item = Result<Bytes, std::convert::Infallible>>);

#[cfg(feature = "actix-web")]
mod with_actix_web {
    use actix_web::{FromRequest, Responder, ResponseError};
    use flock_actix::web::IdempotencyKey;

    use super::*;

    implement!(CallError, FollowError, HttpError, MethodError, RequestError, ViewError => ResponseError);
    implement!(IdempotencyKey => AsRef<[u8]>, Clone, std::fmt::Debug, FromRequest<Error = HttpError>, Send);
    implement!(Sse => Responder);
}

fn feeds<B>(bird: &BirdRef<B>, following: Following<u64, u8>) -> Sse
where
    B: Publishes<Event = u8, Presence = ()> + Hears<Take>,
{
    let _: [(&'static str, &'static str); 3] = Sse::HEADERS;
    gives::<Result<Result<Following<u64, u8>, String>, FollowError>>(
        bird.follow(Take(1)).while_ok(),
    );
    following.sse().heartbeat(Duration::from_secs(1))
}

const fn at_compile_time(result: &HttpResult<u8>) -> u16 {
    let result: &Result<u8, HttpError> = result;
    if let Err(error) = result { error.status() } else { 200 }
}

#[test]
fn errors_have_their_released_statuses() {
    let statuses = [
        HttpError::from(CallError::BadKey),
        ViewError::BadCursor.into(),
        FollowError::Refused.into(),
        CallError::NoSuchBird.into(),
        RequestError::NoSuchBird.into(),
        HttpError::new(409, "taken"),
        CallError::Erased.into(),
        CallError::KeyReused.into(),
        HttpError::new(200, String::new()),
        CallError::Crashed.into(),
        CallError::Overloaded.into(),
        CallError::TimedOut.into(),
    ];
    let expected = [400, 400, 403, 404, 404, 409, 410, 422, 500, 500, 503, 504];
    assert_eq!(statuses.map(|it| it.status()), expected);
}
