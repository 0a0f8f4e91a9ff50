//! Runs both versions of the server as processes, and compares their sources.

mod client;
mod faults;
mod port;
