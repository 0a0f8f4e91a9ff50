//! The shop's tests.
//!
//! - `orders`: the birds in one process, with a clock that the tests move.
//! - `requests`: what the HTTP handlers wait for, and what they refuse.
//! - `browser`: the pages.
//! - `audit`: kills nests under load, and compares seats with charges.
//! - `released`: a store that version 0.1.3 has written.
//! - `nests`, `client`: the shop's processes, and a customer who sends requests to them.

mod audit;
mod browser;
mod client;
mod nests;
mod orders;
mod released;
mod requests;
