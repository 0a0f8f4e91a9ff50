//! A bird does the work that the same actor does under actix.
//!
//! - `actors`: the habits of actix programs. `trial`: runs one of them. `table`: the outcome for each event.
//! - `waiting`: the bounds of the wait for work. `sleeping`: work that keeps a bird awake.
//! - `children`: the tasks of `started`, and services. `scoped`: that word together with Flock's other features.
//! - `flushing`: `stopped` in a move. `following`: the recipient that follows a bird.

mod actors;
mod children;
mod flushing;
mod following;
mod scoped;
mod sleeping;
mod table;
mod trial;
mod waiting;
