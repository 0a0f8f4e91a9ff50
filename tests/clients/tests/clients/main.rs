//! Tests Flock with the clients that applications use. They have a package of their own, so that no other
//! test program waits for their build.
//!
//! - `jobs`: a job that uses reqwest and sqlx.
//! - `views`: a report by sqlx.

mod jobs;
mod views;
