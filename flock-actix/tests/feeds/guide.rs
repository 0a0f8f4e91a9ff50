//! The code that the manual's pages on feeds quote. `proxied` runs the handlers and the script.

#![allow(dead_code, unreachable_pub, reason = "written as in a user's program")]

mod board;
mod events;
mod followers;
mod proxied;
mod room;
mod table;
