//! Recipients that travel between nests, and groups.

mod actors;
mod bird_recipients;
mod delivery;
mod ends;
mod groups;
mod refusals;
