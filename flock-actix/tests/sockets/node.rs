//! Runs the tests in the folder `node` against a server.

use flock_browser::{node, succeeds};

use crate::servers::Servers;

#[test]
#[ignore = "needs Node.js"]
fn the_client_passes_its_tests_in_node() {
    let Some(mut node) = node() else { return };
    let servers = Servers::start_all(&["axum"]);
    node.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/sockets/node/client.mjs"));
    succeeds(node.env("SOCKETS_SERVER", servers.address("axum")));
}
