//! Runs scripts in Node.js.

use std::process::Command;

use crate::is_available;

/// Returns the command for a Node.js that has `WebSocket`, if that [is available](is_available).
pub fn node() -> Option<Command> {
    let command = || Command::new("node");
    is_available("Node.js 26", command().args(["-e", "WebSocket"])).then(command)
}
