//! The code that the manual's pages on feeds quote.

#![allow(dead_code, unreachable_pub, reason = "written as in a user's program, and only compiled")]

mod board;
mod events;
mod followers;
mod socket;
