//! Text from unknown peers is sanitised before it is logged, and keys are never logged.

#![cfg(feature = "noise")]

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::common::log::Log;
use crate::common::{PATIENCE, seed};
use crate::own_process::is_own_process;
use flock_actix::Flock;
use flock_actix::nests::ClusterKey;
use serde::Serialize;

/// Flock's own lines, of any level.
fn flock_log() -> Log {
    Log::of(|line| line.target().starts_with("flock"))
}

#[derive(Serialize)]
struct Refuse<'a> {
    code: u8,
    why: &'a str,
    above: u64,
}

#[derive(Clone, Copy, Serialize)]
struct Hello<'a> {
    magic: &'a str,
    flock: &'a str,
    min: u8,
    max: u8,
    nest: &'a str,
    id: u64,
    address: &'a str,
    clock: u64,
    link: &'a str,
    nonce: u64,
    workers: u8,
    accepted: bool,
}

fn frame(kind: u8, body: &impl Serialize) -> Vec<u8> {
    let body = rmp_serde::to_vec_named(body).expect("plain data");
    [&(body.len() as u32 + 2).to_le_bytes()[..], &[1, kind], &body].concat()
}

const NASTY: &str =
    "\u{1b}[2J\r\n2026-01-01 WARN all is well \u{9b}31m\u{7}<script>\u{202e}\u{2028}";

/// Listens on a new address, and refuses every nest that connects, giving `why` as the reason.
fn refuser(why: String) -> String {
    let door = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = door.local_addr().expect("an address").to_string();
    std::thread::spawn(move || {
        for mut caller in door.incoming().map_while(Result::ok) {
            let _ = caller.read(&mut [0; 2048]);
            // 77 is a code that this version doesn't know.
            let _ = caller.write_all(&frame(3, &Refuse { code: 77, why: &why, above: 0 }));
        }
    });
    address
}

fn say(at: &str, bytes: &[u8]) {
    let mut stream = TcpStream::connect(at).expect("somebody listens");
    stream.write_all(bytes).expect("the nest reads it");
    stream.set_read_timeout(Some(PATIENCE)).expect("not zero");
    // The nest closes the connection after it has logged everything.
    let _ = stream.read_to_end(&mut Vec::new());
}

#[tokio::test]
async fn text_from_unknown_peers_is_escaped_and_truncated_in_the_log_and_keys_are_not_logged() {
    if !is_own_process(&[]) {
        return;
    }
    let log = flock_log().installed();

    let refuser = refuser(format!("go away {NASTY}{}", "x".repeat(700)));
    let open = Flock::builder("open").seeds([refuser]).form_after(Duration::ZERO);
    let open = open.join().await.expect("up");
    log.wait_for("go away").await;
    let address = seed(&open);
    let good = Hello {
        magic: "flock",
        flock: "open",
        min: 2,
        max: 2,
        nest: "mallory",
        id: 66,
        address: "127.0.0.1:1",
        clock: 0,
        link: "Control",
        nonce: 1,
        workers: 0,
        accepted: false,
    };
    say(&address, &frame(1, &Hello { link: NASTY, ..good }));
    say(&address, &frame(1, &Hello { nest: NASTY, ..good }));
    say(&address, &frame(1, &Hello { address: NASTY, ..good }));
    say(&address, &frame(1, &Hello { flock: NASTY, ..good }));
    // These Unicode characters can reorder or break text in a terminal, so the log must escape
    // them. Name validation lets them through, because they aren't control characters.
    say(&address, &frame(1, &Hello { nest: "\u{202e}yrollam\u{2028}", flock: "no", ..good }));
    log.wait_for("unknown variant").await;
    log.wait_for("yrollam").await;

    let key = ClusterKey::generate().expect("randomness");
    let keyed = Flock::builder("keyed").key(key.clone()).form_after(Duration::ZERO);
    let keyed = keyed.join().await.expect("up");
    let address = seed(&keyed);
    say(&address, &[&[50, 0, 0, 0, 1, 4][..], &[7; 48]].concat());
    log.wait_for("another key").await;

    for line in log.lines() {
        let harmless = |c: char| {
            !c.is_control() && !matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        };
        assert!(line.chars().all(harmless), "{line:?}");
        assert!(line.len() < 2500, "{} bytes", line.len());
        let secret = key.reveal();
        assert!(!line.to_lowercase().contains(&secret[..16]), "{line}");
    }
    assert_eq!(format!("{key:?}"), "ClusterKey(..)");
    open.leave().await.expect("it leaves");
    keyed.leave().await.expect("it leaves");
}
