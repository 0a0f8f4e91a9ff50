//! The JSON API, its event stream, and who may use them.

use std::io::{BufRead, BufReader};
use std::time::Duration;

use actix_web::{App, HttpResponse, HttpServer, middleware::NormalizePath, test, web};
use flock_actix::Flock;
use flock_actix::nests::{Rebalancing, StartError};
use flock_actix::testing::TestFlock;
use serde_json::{Value, json};

use crate::birds::{Clerk, Plan, Room};
use crate::client::{BEARER, JSON, TOKEN, api, fetch, open, poll, url};
use crate::common::{Boom, Counter, counter, lone, names, seed, start_on};
use crate::fixtures::{Troubled, flock_with, ground, watched};

fn act(nest: &Flock, action: &str, name: &str) -> u16 {
    fetch(
        &url(nest, &format!("/api/{action}")),
        &[BEARER, JSON],
        &json!({ "name": name }).to_string(),
    )
    .0
}

/// Reads the events that follow id `after`, until one contains `wanted`. Returns the events and the
/// last id.
fn events_until(nest: &Flock, after: &str, wanted: &str) -> (String, String) {
    read_events(open(&url(nest, "/api/events"), &[BEARER, ("last-event-id", after)], ""), wanted)
}

fn read_events(stream: ureq::http::Response<ureq::Body>, wanted: &str) -> (String, String) {
    let body = stream.into_body();
    let mut text = String::new();
    for line in BufReader::new(body.into_reader()).lines().map(Result::unwrap) {
        match line.strip_prefix("id: ") {
            Some(id) if text.contains(wanted) => return (text, id.to_owned()),
            _ => text += &line,
        }
    }
    panic!("no {wanted} in {text}");
}

#[tokio::test]
async fn a_search_pages_through_the_birds_of_all_nests_in_the_order_of_their_names() {
    let flock = flock_with(3, 250).await;
    let (nest, mut found, mut after) = (flock.nest(0), Vec::new(), json!(""));
    while let Some(name) = after.as_str() {
        let page = api(nest, &format!("birds?name=USER-01&limit=20&after={name}"));
        assert_eq!(page["total"], 100);
        found.extend(page["birds"].as_array().unwrap().iter().map(|bird| bird["name"].clone()));
        after = page["next"].clone();
    }
    assert_eq!(found, (100..200).map(|n| format!("user-{n:04}")).collect::<Vec<_>>());
    assert_eq!(api(nest, "birds?nest=nest-2")["total"], flock.nest(2).local_birds().await.len());
    for bad in [
        "birds?limit=-1",
        "birds?status=running",
        "nests/",
        "birds?state=flying",
        "bird",
        "bird?name=",
        "bird?name=nobody",
        "nothing",
    ] {
        assert!(api(nest, bad)["error"].is_string(), "{bad}");
    }
}

#[tokio::test]
async fn any_nest_says_what_a_bird_waits_for() {
    let flock = flock_with(2, 20).await;
    let (nest, (name, bird)) = (flock.nest(0), start_on::<Troubled>(&flock, 1, || ()).await);
    bird.do_send(Boom);
    let bird = poll(|| api(nest, &format!("bird?name={name}")), |bird| bird["state"] == "retrying");
    assert_eq!(
        bird["waits_for"],
        json!(["its next hatch; the last one failed: the database is away"])
    );
    assert!(bird["instances"][0]["restarts"].as_u64() >= Some(2), "{bird}");
    assert!(bird["events"].to_string().contains("boom"), "{bird}");
    for search in ["birds?state=retrying", "birds?species=troubled"] {
        poll(|| api(nest, search), |page| page["total"] == 1 && page["birds"][0]["name"] == name);
    }
}

#[tokio::test]
async fn a_silent_nest_is_stale() {
    let flock = flock_with(2, 100).await;
    let nest = flock.nest(0);
    let fresh = poll(|| api(nest, "nests")[1].clone(), |peer| peer["stale"] == false);
    flock.partition(&[0], &[1]);
    let stale = poll(|| api(nest, "nests")[1].clone(), |peer| peer["stale"] == true);
    assert!(stale["age_seconds"].as_f64() >= Some(0.5), "{stale}");
    assert!(stale["figures"]["birds"]["running"].as_u64() > Some(0), "{stale}");
    assert_eq!(stale["figures"]["birds"], fresh["figures"]["birds"]);
    assert_eq!(api(nest, "birds")["total"], 100);
}

#[tokio::test]
async fn events_resume_on_any_nest_and_dropped_ones_are_marked() {
    let flock = flock_with(2, 0).await;
    let (name, bird) = start_on::<Counter>(&flock, 1, || 0).await;
    bird.do_send(Boom);
    let (_, id) = events_until(flock.nest(0), "no id", &format!("{name} crashed"));
    flock.nest(0).stop(&name).await.unwrap();
    let (text, id) = events_until(flock.nest(1), &id, &format!("{name} ended"));
    assert!(!text.contains("crashed") && !text.contains("dropped"), "{text}");
    let many = names("many", 3000);
    flock
        .nest(0)
        .start_many::<Counter>(many.iter().map(|name| (name, 0)))
        .await
        .into_result()
        .unwrap();
    counter(flock.nest(0), "many-1").send(Boom).await.unwrap_err();
    flock.nest(0).stop_many(&many).await.into_result().unwrap();
    let (text, _) = events_until(flock.nest(0), &id, "many-1 crashed");
    assert!(text.contains("event: dropped"), "{text}");
}

#[tokio::test]
async fn a_cache_buster_in_the_query_changes_nothing() {
    let flock = flock_with(1, 2).await;
    let nest = flock.nest(0);
    assert_eq!(api(nest, "birds?_=1&after=user-0000")["birds"][0]["name"], "user-0001");
    act(nest, "stop", "user-0000");
    let (_, id) = events_until(nest, "", "stop user-0000");
    act(nest, "stop", "user-0001");
    let escaped = id.replace('-', "%2D");
    for query in [format!("_=1&after={id}"), format!("after={id}&_=1"), format!("after={escaped}")]
    {
        let headers = [BEARER, ("last-event-id", "")];
        let stream = open(&url(nest, &format!("/api/events?{query}")), &headers, "");
        let (text, _) = read_events(stream, "stop user-0001");
        assert!(!text.contains("user-0000"), "{query}: {text}");
    }
}

#[tokio::test]
async fn a_stop_lists_the_reminders_that_it_deletes() {
    let flock = TestFlock::with(1, |nest| watched(nest).species::<Clerk>().species::<Room>()).await;
    // This nest has no store, so it must ask the other one about durable birds.
    let web = watched(Flock::builder("test")).weight(0).seeds([seed(flock.nest(0))]);
    let web = web.join().await.unwrap();
    web.by_id::<Clerk>(1).unwrap().send(Plan("lunch".into())).await.unwrap();
    web.by_id::<Room>(1).unwrap().send(Plan("lunch".into())).await.unwrap();
    for name in ["clerk-1", "room-1"] {
        poll(
            || api(&web, &format!("bird?name={name}")),
            |bird| bird["reminders"][0]["name"] == "lunch",
        );
        assert_eq!(stop(&web, name), json!({ "done": true, "deleted_reminders": ["lunch"] }));
        events_until(&web, "", &format!("stop {name}: done; deleted reminders: lunch"));
    }
}

#[tokio::test]
async fn a_stop_lists_the_reminders_of_a_bird_that_sleeps_in_the_store() {
    let soon = Duration::from_millis(50);
    let describe = move |nest| watched(nest).species::<Room>().idle_after::<Room>(soon);
    let flock = TestFlock::with(1, describe).await;
    let nest = flock.nest(0);
    nest.by_id::<Room>(1).unwrap().send(Plan("lunch".into())).await.unwrap();
    flock.eventually(crate::common::PATIENCE, async || nest.count().await == 0).await;
    assert_eq!(stop(nest, "room-1")["deleted_reminders"], json!(["lunch"]));
}

fn stop(nest: &Flock, name: &str) -> Value {
    let body = json!({ "name": name }).to_string();
    serde_json::from_str(&fetch(&url(nest, "/api/stop"), &[BEARER, JSON], &body).1).unwrap()
}

#[tokio::test]
async fn a_stream_ends_with_the_last_events_of_a_leaving_nest() {
    let flock = flock_with(2, 20).await;
    let mut stream = open(&url(flock.nest(0), "/api/events"), &[BEARER], "").into_body();
    flock.nest(0).leave().await.unwrap();
    assert!(stream.read_to_string().expect("a complete response").contains("moved to nest-1"));
}

#[tokio::test]
async fn actions_change_the_flock_and_are_logged() {
    let flock = flock_with(2, 50).await;
    let nest = flock.nest(0);
    let birds_on = |at: usize| api(nest, "nests")[at]["figures"]["birds"]["running"].as_u64();
    ground(nest, "user-0001").await;
    poll(|| act(nest, "revive", "user-0001"), |status| *status == 200);
    assert_eq!(
        ["stop", "stop", "fly"].map(|action| act(nest, action, "user-0002")),
        [200, 404, 404]
    );
    events_until(flock.nest(1), "", "a client at 127.0.0.1 asked to stop user-0002: done");
    poll(|| act(nest, "drain", "nest-1"), |status| *status == 200);
    poll(|| birds_on(0), |birds| *birds == Some(49));
    assert_eq!(act(nest, "drain", "nest-0"), 409, "the last nest with birds isn't drained");
    poll(|| act(nest, "undrain", "nest-1"), |status| *status == 200);
    poll(|| birds_on(1), Option::is_some);
    let waiting = watched(Flock::builder("test")).name("nest-2").rebalancing(Rebalancing::Passive);
    let _waiting = waiting.seeds([seed(nest)]).join().await.unwrap();
    assert_eq!((birds_on(2), act(nest, "rebalance", "")), (None, 200));
    poll(|| birds_on(2), Option::is_some);
}

#[tokio::test]
async fn without_a_token_the_page_is_read_only_and_stays_on_this_machine() {
    let nest = lone("open").http("127.0.0.1:0").local().await.unwrap();
    let status = |header| fetch(&url(&nest, "/api/nests"), &[header], "").0;
    assert_eq!([("host", "localhost:1"), ("host", "[::1]:1")].map(status), [200; 2]);
    assert_eq!([("host", "localhost.example"), ("x-forwarded-for", "::1")].map(status), [421, 403]);
    assert_eq!(act(&nest, "rebalance", ""), 403);
    let page = open(&url(&nest, "/"), &[], "");
    assert!(
        page.headers()["content-security-policy"].as_bytes().starts_with(b"default-src 'none'")
    );

    let public = lone("public").http("0.0.0.0:0").local().await.unwrap();
    let status = |path| fetch(&url(&public, path).replace("0.0.0.0", "127.0.0.1"), &[], "").0;
    assert_eq!(["/alive", "/ready", "/metrics"].map(status), [200; 3]);
    assert_eq!(["/", "/main.js", "/api/birds", "/api/events"].map(status), [403; 4]);
}

#[tokio::test]
async fn with_a_token_only_its_holders_get_in_and_actions_must_be_json() {
    let nest = watched(Flock::builder("closed")).http_hosts(["ops.example"]).local().await.unwrap();
    let status = |headers: &[_], body| fetch(&url(&nest, "/api/rebalance"), headers, body).0;
    for wrong in ["", "Bearer ", "Bearer 0123456789abcde", "Bearer 0123456789abcdeF", "Basic !"] {
        assert_eq!(status(&[("authorization", wrong), JSON], "{}"), 401, "{wrong}");
    }
    assert_eq!(status(&[BEARER, ("content-type", "text/plain")], "{}"), 415);
    assert_eq!(status(&[BEARER, JSON, ("origin", "http://other.example")], "{}"), 403);
    assert_eq!(status(&[BEARER, JSON, ("host", "other.example")], "{}"), 421);
    assert_eq!(status(&[BEARER, JSON], "{"), 400);
    assert_eq!(status(&[BEARER, JSON, ("host", "OPS.example:443")], "{}"), 200);
    let config = api(&nest, "config");
    assert!(config["flock"] == "closed" && !config.to_string().contains(TOKEN), "{config}");
    assert!(!format!("{:?}", watched(Flock::builder("closed"))).contains(TOKEN));
    assert!(matches!(lone("x").http_token("").local().await, Err(StartError::BadToken)));
    let taken = lone("x").http(nest.http_address().unwrap().to_string()).local().await;
    assert!(matches!(taken, Err(StartError::Bind { .. })));
}

#[tokio::test]
async fn a_url_among_the_hosts_allows_its_host_and_exactly_its_origin() {
    let hosts = ["https://Ops.example:443/flock/", "http://[::1]:8080", "plain.example"];
    let nest = watched(Flock::builder("closed")).http_hosts(hosts).local().await.unwrap();
    let post = |headers: &[_]| {
        fetch(&url(&nest, "/api/rebalance"), &[&[BEARER, JSON], headers].concat(), "{}")
    };
    assert_eq!(post(&[("host", "ops.example")]).0, 200);
    for origin in ["https://ops.example", "http://[::1]:8080"] {
        assert_eq!(post(&[("origin", origin)]).0, 200, "{origin}");
        let (status, text) = post(&[("origin", origin), ("sec-fetch-site", "same-site")]);
        assert!(status == 403 && text.contains("`Sec-Fetch-Site` is same-site"), "{text}");
    }
    for origin in [
        "http://ops.example",
        "https://ops.example:8443",
        "https://ops.example.other.example",
        "http://plain.example",
        "http://localhost",
        "null",
    ] {
        let (status, text) = post(&[("origin", origin)]);
        assert!(status == 403 && text.contains(&format!("`Origin` is {origin}")), "{text}");
        assert_eq!(fetch(&url(&nest, "/api/nests"), &[BEARER, ("origin", origin)], "").0, 403);
    }
    for host in ["https", "other.example"] {
        let (status, text) = post(&[("host", host)]);
        assert!(status == 421 && text.contains(&format!("`Host` is {host}")), "{text}");
    }
    assert_eq!(fetch(&url(&nest, "/main.js"), &[], "").0, 401);
    assert_eq!(fetch(&url(&nest, "/main.js"), &[BEARER, ("host", "other.example")], "").0, 421);
}

#[actix_web::test]
async fn a_scope_at_the_root_leaves_other_paths_to_the_app() {
    let nest = lone("mounted").http_token(TOKEN).local().await.unwrap();
    for prefix in ["", "/admin"] {
        let routes = web::scope(prefix).service(nest.http_scope("/"));
        let routes = routes.route("/{rest:.+}", web::to(HttpResponse::ImATeapot));
        let app = test::init_service(App::new().service(routes)).await;
        let status = async |request: test::TestRequest, path: &str| {
            let request = request.uri(&format!("{prefix}{path}"));
            let request = request.insert_header(("host", "localhost")).to_request();
            test::call_service(&app, request).await.status().as_u16()
        };
        let get = || test::TestRequest::get().insert_header(BEARER);
        for path in ["/", "/ready", "/main.js", "/api/nests", "/api/bird%73?limit=1"] {
            assert_eq!(status(get(), path).await, 200, "{path}");
        }
        for path in ["/users", "/users/", "/users/ready", "/ready/now", "/api/users", "/mainXjs"] {
            assert_eq!(status(get(), path).await, 418, "{path}");
        }
        let post = || test::TestRequest::post().set_json(json!({}));
        assert_eq!(status(post(), "/api/rebalance").await, 401);
        assert_eq!(status(post().insert_header(BEARER), "/api/rebalance").await, 200);
    }
}

#[actix_web::test]
async fn in_an_app_the_page_needs_a_token_even_on_loopback() {
    let nest = lone("mounted").http("127.0.0.1:0").local().await.unwrap();
    let app = test::init_service(App::new().service(nest.http_scope("/flock"))).await;
    for (path, status) in [("/flock/ready", 200), ("/flock/", 403), ("/flock/api/nests", 403)] {
        let request = test::TestRequest::with_uri(path).insert_header(("host", "localhost"));
        assert_eq!(test::call_service(&app, request.to_request()).await.status(), status, "{path}");
    }
}

#[actix_web::test]
async fn an_open_event_stream_lets_an_app_shut_down() {
    let nest = lone("mounted").http_token(TOKEN).local().await.unwrap();
    let served = nest.clone();
    let app = move || App::new().wrap(NormalizePath::trim()).service(served.http_scope("/flock"));
    let server = HttpServer::new(app)
        .workers(1)
        .disable_signals()
        .shutdown_timeout(3600)
        .bind("127.0.0.1:0")
        .unwrap();
    let (base, server) = (format!("http://{}/flock", server.addrs()[0]), server.run());
    let handle = server.handle();
    actix::spawn(server);
    let connect = move || {
        assert_eq!(fetch(&format!("{base}/index.html"), &[BEARER], "").0, 200);
        open(&format!("{base}/api/events"), &[BEARER], "")
    };
    let stream = tokio::task::spawn_blocking(connect).await.unwrap();
    assert_eq!(stream.status(), 200);
    tokio::time::timeout(crate::common::PATIENCE, handle.stop(true))
        .await
        .expect("the server ends");
}
