//! WebSockets, for actix-web and for axum.

use std::fmt::Debug;

use actix_web::{FromRequest, HttpResponse, Responder};
use axum_core::extract::FromRequestParts;
use axum_core::response::{IntoResponse, Response};
use flock_actix::web::{
    ActixUpgrade, AxumUpgrade, ClientScript, Command, CommandKey, HttpResult, Socket, client_script,
};
use flock_actix::{BirdRef, Durable, FollowRequest, Hears, Publishes, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::jar::Jar;
use crate::gives;

implement!(Socket<Jar>, Command<Jar, u8> => Debug, Send);
implement!(CommandKey => AsRef<[u8]>, Clone, Debug, Send, Sync);
implement!(ClientScript => Copy, Debug, IntoResponse, Responder, Send, Sync);
implement!(ActixUpgrade => Debug, FromRequest);
implement!(AxumUpgrade => Debug, FromRequestParts<()>, Send);

const _: &str = ClientScript::SOURCE;
const _: fn(&CommandKey) = CommandKey::not_needed;

/// A user's generic code has only the released bounds.
fn open_any<B: Publishes + Hears<M>, M: Wire>(follower: FollowRequest<B, M>) -> Socket<B> {
    follower.socket("ada").only_events(|_: &B::Event| true).allow_origin("https://friend.test")
}

fn carry_any<B, C, R, F, S, T>(socket: Socket<B>, run: fn(Command<B, C>) -> F) -> Socket<B>
where
    B: Publishes + Durable,
    C: DeserializeOwned + 'static,
    R: Serialize,
    F: Future<Output = HttpResult<R>> + Send + 'static,
    S: Serialize + DeserializeOwned,
    T: Serialize + DeserializeOwned + Send + Sync + 'static,
{
    socket.commands::<C, R, F>(run).signals::<S>().log::<T>("coins", |_: &T, _: &str| true)
}

fn serve_any<B>() {
    let _: fn(ActixUpgrade, Socket<B>) -> HttpResponse = ActixUpgrade::serve::<B>;
    let _: fn(AxumUpgrade, Socket<B>) -> Response = AxumUpgrade::serve::<B>;
    gives::<ClientScript>(client_script());
}

fn fields<B, C>(Command { bird, user, body, key, .. }: Command<B, C>) {
    let _: (BirdRef<B>, String, C, CommandKey) = (bird, user, body, key);
}
