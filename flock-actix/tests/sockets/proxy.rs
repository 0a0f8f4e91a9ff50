//! The manual's configuration of nginx, in a rolling deploy, under overload, and beside another site.

use std::collections::BTreeSet;
use std::thread;

use actix_web::{App, HttpRequest, HttpServer, web};
use flock_browser::{Nginx, fetch, open, poll};
use harness::TempDir;

use crate::servers::SERVERS;
use crate::site::{CONFIG, Site, serve};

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

/// Starts a server that answers with the port that the connection comes from, and returns its address.
fn start_telling_ports() -> String {
    let port = async |request: HttpRequest| request.peer_addr().unwrap().port().to_string();
    let server = HttpServer::new(move || App::new().default_service(web::to(port)));
    let server = server.workers(1).disable_signals().bind("127.0.0.1:0").unwrap();
    let address = server.addrs()[0].to_string();
    actix_web::rt::spawn(server.run());
    address
}

/// Sends a request for the manual's site.
async fn ask(url: &str, headers: &[(&'static str, &'static str)]) -> (u16, String) {
    let url = url.to_owned();
    let headers = [&[("Host", "example.org")], headers].concat();
    web::block(move || fetch(&url, &headers, "")).await.unwrap()
}

#[actix_web::test]
#[ignore = "needs nginx"]
async fn nginx_reuses_its_connections_to_a_nest_whatever_the_client_asks_for() {
    if !Nginx::is_installed() {
        return;
    }
    let nest = start_telling_ports();
    let folder = TempDir::new().unwrap();
    let nginx = serve(Nginx::bind(), CONFIG, [&nest; 2], folder.path());
    let kinds: [&[_]; 4] = [
        &[],
        &[("Connection", "close")],
        &[("Connection", "keep-alive")],
        &[("Connection", "upgrade"), ("Upgrade", "h2c")],
    ];
    for headers in kinds {
        let mut ports = BTreeSet::new();
        for _ in 0..100 {
            let (status, port) = ask(&nginx.url, headers).await;
            assert_eq!(status, 200);
            ports.insert(port);
        }
        assert!(ports.len() < 20, "{headers:?}: 100 requests took {} ports", ports.len());
    }
}

#[actix_web::test]
#[ignore = "needs nginx"]
async fn nginx_finds_the_nests_beside_a_default_site() {
    if !Nginx::is_installed() {
        return;
    }
    let nest = start_telling_ports();
    let folder = TempDir::new().unwrap();
    let nginx = Nginx::bind();
    let origin = nginx.origin();
    let (_, port) = origin.rsplit_once(':').unwrap();
    let default_site = format!("server {{ listen 127.0.0.1:{port} default_server; return 404; }}");
    let nginx = serve(nginx, &format!("{default_site}\n{CONFIG}"), [&nest; 2], folder.path());
    assert_eq!(ask(&nginx.url, &[]).await.0, 200);
}
