//! The live page in a browser, behind nginx.

use actix_web::{App, HttpServer};
use flock_actix::Flock;
use flock_browser::{Browser, Nginx, SITE};
use serde_json::json;

use crate::client::{BEARER, TOKEN, fetch, is_installed, url};
use crate::common::{Counter, lone};
use crate::fixtures::{scratch, start_browser, watched};

fn has_programs() -> bool {
    Nginx::is_installed() && is_installed("chromedriver")
}

fn visit(browser: &Browser, origin: &str, path: &str) {
    let origin = origin.replace("//", &format!("//operator:{TOKEN}@"));
    browser.post("url", &json!({ "url": format!("{origin}{path}") }));
}

/// Starts a bird, presses its button Stop on the page at `path`, and waits for `notice`.
async fn stop(browser: &Browser, nest: &Flock, (origin, path): (&str, &str), notice: &str) {
    let name = format!("at{}", path.replace('/', "-"));
    nest.start::<Counter>(&name, 0).await.unwrap();
    visit(browser, origin, &format!("{path}#bird?name={name}"));
    browser.click(&format!("[aria-label='Stop {name}']"));
    browser.post("alert/accept", &json!({}));
    browser.wait_for("#notice", notice);
    assert_eq!(nest.alive(&name).await.unwrap(), notice != ": done", "{path}");
}

#[tokio::test]
async fn behind_a_bare_proxy_the_page_loads_and_a_refused_action_names_the_remedy() {
    if !has_programs() {
        return;
    }
    let (nest, port) = (watched(Flock::builder("test")).local().await.unwrap(), Nginx::bind());
    let (browser, origin) = (start_browser("bare"), port.origin());
    let _nginx = port
        .serve(&scratch("nginx-bare"), &format!("location / {{ proxy_pass {}; }}", url(&nest, "")));
    visit(&browser, &origin, "/");
    browser.wait_for("#totals", "1 of 1");
    stop(&browser, &nest, (&origin, "/"), "proxy_set_header Host $http_host").await;
    browser.wait_for("#notice", &format!("header `Origin` is {origin}"));
    browser.screenshot("refused");
}

#[tokio::test(flavor = "multi_thread")]
async fn under_a_prefix_the_page_works_with_and_without_slashes() {
    if !has_programs() {
        return;
    }
    let (browser, port) = (start_browser("prefix"), Nginx::bind());
    let origin = port.origin();
    let nest = watched(Flock::builder("test")).http_hosts([&origin]).local().await.unwrap();
    let served = nest.clone();
    let app = HttpServer::new(move || App::new().service(served.http_scope("/flock")));
    let app = app.workers(1).disable_signals().bind("127.0.0.1:0").unwrap();
    let (own, mounted) = (url(&nest, ""), format!("http://{}", app.addrs()[0]));
    tokio::spawn(app.run());
    let locations = format!(
        "location /closed/ {{ proxy_pass {own}/; }}
         location /open {{ proxy_pass {own}/; }}
         location /flock {{ proxy_pass {mounted}; }}
         location /renamed {{ proxy_pass {mounted}/flock; }}
         location /doubled {{ proxy_pass {mounted}/flock/; }}
         location /kept {{ proxy_pass {own}; }}"
    );
    let nginx = port.serve(&scratch("nginx-prefix"), &locations);
    for prefix in ["/closed", "/open", "/flock", "/renamed", "/doubled"] {
        // The slash comes first, because nginx's redirect drops the token from the address.
        for path in [&format!("{prefix}/"), prefix] {
            println!("opening {path}");
            stop(&browser, &nest, (&origin, path), ": done").await;
        }
    }
    browser.click("nav [href='#events']");
    browser.wait_for("#event-list", "asked to stop at-doubled: done");
    let (status, text) = fetch(&format!("{}/kept/", nginx.url), &[BEARER], "");
    assert!(status == 404 && text.contains("/kept/") && text.contains("proxy_pass"), "{text}");
}

#[tokio::test]
async fn behind_a_rewrite_without_a_redirect_the_page_moves_into_its_prefix() {
    if !has_programs() {
        return;
    }
    let (browser, port) = (start_browser("rewrite"), Nginx::bind());
    let (origin, folder) = (port.origin(), scratch("nginx-rewrite"));
    let nest = watched(Flock::builder("test")).http_hosts([&origin]).local().await.unwrap();
    let locations = format!(
        "location /flock {{ rewrite ^/flock/?(.*)$ /$1 break; proxy_pass {}; }}
         location = /favicon.ico {{ return 404; }}
         location / {{ access_log outside.log; return 404; }}",
        url(&nest, "")
    );
    let _nginx = port.serve(&folder, &locations);
    stop(&browser, &nest, (&origin, "/flock"), ": done").await;
    assert_eq!(browser.evaluate("location.pathname"), "/flock/index.html");
    // The browser may preload the page's files before its first script runs.
    let outside = std::fs::read_to_string(folder.join("outside.log")).unwrap();
    assert!(!outside.contains("/api/"), "{outside}");
}

#[tokio::test]
async fn a_proxy_that_passes_the_host_on_needs_only_its_name() {
    if !has_programs() {
        return;
    }
    let nest = watched(Flock::builder("test")).http_hosts([SITE]).local().await.unwrap();
    let (browser, port) = (start_browser("host"), Nginx::bind());
    let (origin, own) = (port.origin(), url(&nest, ""));
    let location = format!("location / {{ proxy_pass {own}; proxy_set_header Host $http_host; }}");
    let _nginx = port.serve(&scratch("nginx-host"), &location);
    stop(&browser, &nest, (&origin, "/"), ": done").await;
}

#[tokio::test]
async fn without_a_token_the_page_behind_a_proxy_only_asks_for_one() {
    if !has_programs() {
        return;
    }
    let (nest, port) = (lone("test").http("127.0.0.1:0").local().await.unwrap(), Nginx::bind());
    let (browser, origin) = (start_browser("open"), port.origin());
    let _nginx = port
        .serve(&scratch("nginx-open"), &format!("location / {{ proxy_pass {}; }}", url(&nest, "")));
    visit(&browser, &origin, "/");
    browser.wait_for("#connection", "set a token");
    assert_eq!(browser.text("#totals"), "Loading…");
}
