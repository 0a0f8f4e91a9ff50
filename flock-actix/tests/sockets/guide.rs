//! The code that the manual's page on sockets quotes. `servers` runs it.

#![allow(unreachable_pub, reason = "written as in a user's program")]

pub mod for_actix_web;
pub mod for_axum;
pub mod purchase;
pub mod room;
pub mod socket;
pub mod types;

/// Stands in for a session. The cookie `user` names the user.
pub fn user_of(cookies: Option<&[u8]>) -> flock_actix::web::HttpResult<String> {
    let user = cookies.and_then(|bytes| str::from_utf8(bytes).ok()?.strip_prefix("user="));
    user.map(String::from).ok_or_else(|| flock_actix::web::HttpError::new(401, "please log in"))
}
