//! The manual's configuration of nginx, in a rolling deploy and in a rush.

use std::thread;

use flock_browser::{fetch, open, poll};

use crate::servers::SERVERS;
use crate::site::Site;

#[test]
#[ignore = "needs nginx"]
fn nginx_answers_each_request_of_a_rolling_deploy() {
    let Some(mut site) = Site::start() else { return };
    let url = site.nginx.url.clone();
    let read = || fetch(&format!("{url}/empty"), &[], "").0;
    let write = || fetch(&format!("{url}/ban"), &[], "eve").0;
    thread::scope(|scope| {
        let deploy = scope.spawn(|| {
            for name in SERVERS.repeat(2) {
                site.servers.restart(name);
            }
        });
        while !deploy.is_finished() {
            assert_eq!(read(), 200);
            // nginx doesn't repeat a POST that it has sent just as the server closes its port.
            assert!(write() == 200 || write() == 200);
        }
    });
}

#[test]
#[ignore = "needs nginx"]
fn nginx_passes_the_refusals_of_a_rush_on_and_keeps_all_nests() {
    let Some(mut site) = Site::start() else { return };
    site.servers.have_rush = true;
    drop(SERVERS.map(|name| site.servers.take(name)));
    SERVERS.into_iter().for_each(|name| site.servers.start(name));
    let is_shed = || {
        let response = open(&format!("{}/work", site.nginx.url), &[], "");
        assert_ne!(response.status(), 502);
        assert_eq!(fetch(&format!("{}/empty", site.nginx.url), &[], "").0, 200);
        response.status() == 503 && response.headers().contains_key("retry-after")
    };
    for _ in 0..20 {
        poll(is_shed, |is_shed| *is_shed);
    }
}
