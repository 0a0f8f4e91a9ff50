//! How the program finds its nest, and what it says if it can't reach or use it.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;

use harness::TempDir;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection};
use serde_json::{Value, json};

use crate::common::lone;
use crate::fixtures::{TOKEN, file};
use crate::flockctl::program::Ctl;

/// A server that gives one request this answer, and hangs up.
fn server(answer: &str) -> Ctl {
    let answer = answer.to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let ctl = Ctl::default().with("FLOCK_URL", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        BufReader::new(&socket).lines().find(|line| line.as_ref().is_ok_and(String::is_empty));
        socket.write_all(answer.as_bytes()).unwrap();
    });
    ctl
}

#[tokio::test]
async fn the_variables_of_a_nest_lead_to_that_nest() {
    let (nest, folder) = (
        lone("own").http("127.0.0.1:0").http_token(TOKEN).local().await.unwrap(),
        TempDir::new().unwrap(),
    );
    let (port, token) = (nest.http_address().unwrap().port(), file(&folder, "token", 0o400, TOKEN));
    let inside = Ctl::default().with("FLOCK_PAGE", format!("0.0.0.0:{port}")).with("FLOCK_SEED", 1);

    inside.fails("nests", 5, &format!("http://127.0.0.1:{port} needs a token"));
    inside.with("FLOCK_TOKEN_FILE", &token).ok("nests");
    let wrong = inside.with("FLOCK_TOKEN", "fedcba9876543210");
    wrong.fails("nests", 5, "refuses the token");
    wrong.ok(&format!("nests --token-file {token} --url http://localhost:{port}/#birds"));
    wrong.fails("nests --token-file /nowhere", 2, "--token-file: can't read the file");
}

#[tokio::test]
async fn each_failure_has_its_exit_code_and_a_hint() {
    let nest = lone("open").http("127.0.0.1:0").local().await.unwrap();
    let (url, ctl) = (nest.http_address().unwrap(), Ctl::of(&nest));
    ctl.fails("rebalance", 5, "hint: start the nest with FLOCK_TOKEN");
    ctl.fails(&format!("nests --url {url}/flock"), 4, "isn't that of a nest");
    ctl.fails("nests --url 127.0.0.1:0", 4, "hint: set --url or FLOCK_URL");
    ctl.fails("rebalance --url 127.0.0.1:0", 4, "can't reach");
    let refusal = ctl.fails(&format!("nests --url http://ada:hunter2@{url}"), 2, "FLOCK_TOKEN");
    assert!(!refusal.contains("hunter2"), "{refusal}");

    server("HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\n<html>").fails("nests", 4, "isn't JSON");
    server("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").fails("status", 4, "missing field");
    server("HTTP/1.1 302 Found\r\nlocation: /login\r\n\r\n").fails("nests", 4, "302 Found");
    server("").fails("rebalance", 6, "hint: it may take effect");

    let error: Value = serde_json::from_str(&ctl.fails("bird nobody --json", 3, "")).unwrap();
    assert!(error["code"] == 3 && error["error"].is_string() && error["hint"].is_string());
}

#[test]
fn a_certificate_of_an_unknown_authority_has_its_own_hint() {
    let site = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(site.signing_key.serialize_der());
    #[allow(deprecated, reason = "Flock uses this provider, too")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![site.cert.der().clone()], key.into())
        .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        ServerConnection::new(Arc::new(config)).unwrap().complete_io(&mut socket)
    });
    Ctl::default().with("FLOCK_URL", url).fails("nests", 4, "set SSL_CERT_FILE");
}

#[test]
fn a_reader_that_has_gone_ends_the_program_quietly() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = Ctl::default().command("completions bash").stdout(writer).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

fn json_server(status: &str, body: &Value) -> Ctl {
    let body = body.to_string();
    server(&format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len()))
}

#[test]
fn the_kind_of_an_error_decides_and_not_its_text() {
    for (body, code, words) in [
        (json!({ "kind": "unknown_path", "error": "reworded" }), 4, "isn't that of a nest"),
        (json!({ "kind": "unknown_action", "error": "reworded" }), 1, "doesn't know the action"),
        (json!({ "kind": "other", "error": "nothing is at home" }), 3, "at home"),
        (json!({ "kind": "of_a_later_version", "error": "it is gone" }), 3, "it is gone"),
        (json!({ "error": "a proxy has no such page" }), 4, "isn't that of a nest"),
    ] {
        json_server("404 Not Found", &body).fails("nests", code, words);
    }
}

#[tokio::test]
async fn a_nest_sends_the_kind_of_an_error() {
    let nest = lone("own").http("127.0.0.1:0").http_token(TOKEN).local().await.unwrap();
    let token = format!("Bearer {TOKEN}");
    let headers = [("authorization", &*token), ("content-type", "application/json")];
    for (path, body, kind) in
        [("flock/api/nests", "", "unknown_path"), ("api/juggle", "{}", "unknown_action")]
    {
        let url = format!("http://{}/{path}", nest.http_address().unwrap());
        let (status, answer) = flock_browser::fetch(&url, &headers, body);
        let answer: Value = serde_json::from_str(&answer).unwrap();
        assert_eq!((status, &answer["kind"]), (404, &json!(kind)));
    }
}

#[test]
fn failing_work_of_a_kind_that_a_later_version_has_added_is_listed() {
    let work = json!({
        "bird": "ada", "kind": "voyage", "name": "south", "id": "1", "type": "Sail", "error": "calm",
        "since_ms": 0, "waits_for": "wind", "knots": 0,
    });
    let all = json!({ "species": [], "work": [work], "more": false, "silent": [] });
    let list = json_server("200 OK", &all).ok("failing");
    assert!(list.contains("voyage south") && list.contains("waits for wind"), "{list}");
}
