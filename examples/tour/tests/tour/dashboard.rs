//! The dashboard of the tour's nests, in a browser.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use flock_browser::{Browser, is_installed};
use serde_json::json;
use tour::protocol::Hello;
use tour::serve::{Orders, SUBCOMMAND};

use crate::TOUR;
use crate::programs::TempFolder;

const TOKEN: &str = "0123456789abcdef";

#[test]
fn with_a_token_in_the_environment_the_dashboard_has_actions() {
    if !is_installed("chromedriver") {
        return;
    }
    let temp = TempFolder::new("dashboard");
    let folder = temp.0.clone();
    let orders = Orders { name: "nest-1".into(), folder, seeds: Vec::new(), page_port: 0 };
    let mut nest = Command::new(TOUR);
    nest.args([SUBCOMMAND, &json!(orders).to_string()]).env("FLOCK_TOKEN", TOKEN);
    let mut nest = nest.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let hello = BufReader::new(nest.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    let Hello { page_port, .. } = serde_json::from_str(&hello).unwrap();

    let browser = Browser::start(env!("CARGO_TARGET_TMPDIR"), "tour");
    browser.post("url", &json!({ "url": format!("http://me:{TOKEN}@127.0.0.1:{page_port}/") }));
    browser.wait_for("#nests button", "Drain");
    // This closes the nest's standard input, which ends the nest.
    nest.wait().unwrap();
}
