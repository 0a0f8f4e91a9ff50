//! The commands that only read.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc;

use actix_web::{App, HttpServer};
use flock_actix::nests::ClusterKey;
use flock_actix::testing::TestFlock;
use serde_json::{Value, json};

use crate::common::{PATIENCE, names};
use crate::fixtures::{TOKEN, repository_file};
use crate::flockctl::diary::{note, operated, scream, three_nests};
use crate::flockctl::program::{Ctl, row};

#[tokio::test]
async fn status_nests_and_birds_describe_the_whole_flock() {
    let flock = three_nests(1100).await;
    let ctl = Ctl::of(flock.nest(1));

    let status = ctl.until("status", |run| run.code == 0 && run.out.contains("1100 running")).out;
    assert_eq!(row(&status, "nests"), ["nests", "3", "up"]);
    assert_eq!(ctl.json("status")["nest_states"], json!({ "up": 3 }));

    let (address, birds) = (flock.nest(2).address().unwrap(), flock.nest(2).local_birds().await);
    let expected =
        format!("nest-2 up {address} 1 {} 0 {} 4.2", birds.len(), env!("CARGO_PKG_VERSION"));
    assert_eq!(row(&ctl.ok("nests"), "nest-2").join(" "), expected);
    assert_eq!(ctl.json("birds --nest nest-2")["total"], birds.len());

    let mut all = names("user", 1100);
    all.sort();
    let listed = ctl.json("birds --limit 5000")["birds"].take();
    let listed: Vec<_> = listed.as_array().unwrap().iter().map(|entry| &entry["name"]).collect();
    assert_eq!(json!(listed), json!(all), "two pages of the API are one list");
    let cut = ctl.run("birds ER-109 --species counter --limit 2");
    assert_eq!((cut.out.lines().count(), &*cut.err), (3, "2 of 11 birds; --limit shows more\n"));
    ctl.fails("birds --state sad", 2, "one of: running");
}

#[tokio::test]
async fn a_bird_that_fails_can_be_found_looked_at_and_revived() {
    let flock = three_nests(3).await;
    let (nest, ctl) = (flock.nest(0), Ctl::of(flock.nest(2)));
    note(nest, "a&b=ü", "dear diary").await;
    scream(nest, "a&b=ü", "out of ink").await;

    let status = ctl.until("status", |run| run.code == 7);
    assert!(status.out.contains("grounded 1 bird") && status.err.is_empty(), "{status:?}");
    let status = ctl.until("status", |run| run.out.contains("Scream")).out;
    assert_eq!(row(&status, "diary "), ["diary", "Scream", "1", "1", "crashed"]);
    ctl.until("status", |run| {
        run.out.split_once("have crashed").is_some_and(|(_, rest)| rest.contains("diary-a&b=ü"))
    });
    let found = ctl.until("birds --state grounded", |run| run.out.lines().count() == 2).out;
    assert_eq!(row(&found, "diary-a&b=ü")[1], "diary");
    let bird = ctl.until("bird diary-a&b=ü", |run| run.out.contains("last crash")).out;
    assert_eq!(row(&bird, "state"), ["state", "grounded"]);
    assert!(row(&bird, "last crash").join(" ").contains("out of ink"), "{bird}");
    assert!(bird.contains("Z  look back\n"), "{bird}");
    assert!(
        bird.contains("Stored state, version 1\n1\n") && bird.contains("\"dear diary\""),
        "{bird}"
    );

    assert_eq!(ctl.ok("revive diary-a&b=ü"), "revived diary-a&b=ü\n");
    assert_eq!(note(nest, "a&b=ü", "again").await, ["dear diary", "again"]);
    ctl.fails("bird nobody", 3, "hint: `flockctl birds PART`");
}

#[tokio::test]
async fn a_birds_text_stays_text_and_tables_fit_the_terminal() {
    let flock = three_nests(3).await;
    let (id, ctl) = ("名前".repeat(30), Ctl::of(flock.nest(0)));
    note(flock.nest(0), &id, "\x1b[2J \u{9b}2J \u{202e}").await;
    note(flock.nest(0), "\u{202e}x", "").await;
    scream(flock.nest(0), &id, &"\x1b]0;title\x07 \u{9b}2J \u{202e}word\n".repeat(9)).await;
    let bird = format!("bird diary-{id}");
    ctl.until(&bird, |run| run.out.contains("last crash"));

    for command in ["status", "nests", "birds", &bird, "events --level debug", "--help"] {
        for arguments in [command.to_owned(), format!("{command} --json")] {
            let piped = ctl.run(&arguments).out;
            let is_obeyed = |c: char| (c.is_control() && c != '\n') || c == '\u{202e}';
            assert!(!piped.is_empty() && !piped.contains(is_obeyed), "{arguments}: {piped:?}");
        }
        let (_, screen) = ctl.in_terminal(command, "");
        assert!(!screen.contains(['\x07', '\u{9b}', '\u{202e}']), "{command}: {screen:?}");
        // A log doesn't break a word that is wider than the terminal.
        let lines = screen.lines().filter(|line| line.trim().contains(' '));
        assert!(lines.map(console::measure_text_width).max() <= Some(80), "{command}:\n{screen}");
    }
    assert!(ctl.json(&bird)["grounded"].as_str().unwrap().contains("title"));
    assert_eq!(ctl.json("birds x")["birds"][0]["name"], "diary-\u{202e}x");
    assert!(ctl.in_terminal("birds", "").1.contains("\x1b["), "a terminal gets colours");
    assert!(!ctl.with("NO_COLOR", 1).in_terminal("birds", "").1.contains('\x1b'));
}

/// In an app, the stream ends every 2 s.
#[actix_web::test]
async fn events_are_followed_across_streams_without_a_gap_or_a_repeat() {
    let flock = TestFlock::with(3, operated).await;
    let (nest, streams) = (flock.nest(0).clone(), mpsc::channel());
    let server = HttpServer::new(move || {
        let opened = streams.0.clone();
        App::new().service(nest.http_scope("/flock")).wrap_fn(move |request, service| {
            let _ = opened.send(());
            actix_web::dev::Service::call(service, request)
        })
    });
    let server = server.workers(1).disable_signals().bind("127.0.0.1:0").unwrap();
    let url = format!("{}/flock", server.addrs()[0]);
    let server = server.run();
    let handle = server.handle();
    std::thread::spawn(|| actix_web::rt::System::new().block_on(server));
    let ctl = Ctl::default().with("FLOCK_URL", url).with("FLOCK_TOKEN", TOKEN);

    let mut child = ctl.command("events --follow --json --level warn");
    let mut child = child.stdout(Stdio::piped()).spawn().unwrap();
    let (lines, (sender, events)) = (BufReader::new(child.stdout.take().unwrap()), mpsc::channel());
    std::thread::spawn(move || lines.lines().try_for_each(|line| sender.send(line.unwrap())));
    let mut seen = Vec::new();
    for id in ["1", "2", "3"] {
        streams.1.recv_timeout(PATIENCE).expect("another stream opens");
        note(flock.nest(1), id, "").await;
        scream(flock.nest(1), id, "ouch").await;
        while seen.last() != Some(&json!(format!("diary-{id}"))) {
            let event: Value =
                serde_json::from_str(&events.recv_timeout(PATIENCE).unwrap()).unwrap();
            assert_ne!(event["level"], "info");
            seen.extend((event["kind"] == "Crashed").then(|| event["bird"].clone()));
        }
    }
    child.kill().and_then(|()| child.wait()).unwrap();
    assert_eq!(seen, ["diary-1", "diary-2", "diary-3"]);

    let recent = ctl.ok("events --bird diary-2");
    assert!(
        recent.contains("ouch") && recent.lines().all(|line| line.contains("diary-2")),
        "{recent}"
    );
    handle.stop(false).await;
}

#[test]
fn keys_and_completions_need_no_nest() {
    let ctl = Ctl::default().with("FLOCK_URL", "not a URL");
    let key = ctl.ok("key");
    assert!(key.parse::<ClusterKey>().is_ok() && ctl.json("key")["key"] != key.trim());
    assert!(ctl.ok("completions bash").contains("undrain"));
}

#[test]
fn the_manual_has_every_command() {
    let (help, page) = (Ctl::default().ok("--help"), repository_file("docs/operate/flockctl.md"));
    let commands = help.split("Commands:\n").nth(1).unwrap().split("\n\n").next().unwrap().lines();
    let names = commands.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let names: Vec<_> = names.filter(|name| !["", "help"].contains(name)).collect();
    let missing: Vec<_> =
        names.iter().filter(|name| !page.contains(&format!(" `{name}`"))).collect();
    assert!(names.len() > 10 && missing.is_empty(), "{missing:?} of {names:?}");
}
