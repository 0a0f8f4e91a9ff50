//! Tests Flock with the clients that applications use. They have a package of their own, so that no other
//! test program waits for their build.
//!
//! - `handlers`: a service with axum.
//! - `jobs`: a job that uses reqwest and sqlx.
//! - `views`: a report by sqlx.

mod handlers;
mod jobs;
mod views;
