//! The manual's handlers and script, in a browser and behind nginx with TLS.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use actix_web::{App, HttpResponse, HttpServer, web};
use flock_actix::testing::TestFlock;
use flock_browser::{Browser, Nginx, SITE, Server, is_installed, poll};
use harness::{PATIENCE, TempDir};
use serde_json::json;

use super::board::{Board, BoardCalls};
use super::{events, socket};

const SCRIPT: &str = include_str!("script.js");
const LOCATION: &str = include_str!("nginx.conf");

async fn serve() -> (TestFlock, SocketAddr) {
    let nests = TestFlock::with(1, |nest| nest.species::<Board>()).await;
    let flock = web::Data::new(nests.nest(0).clone());
    let page = async || {
        HttpResponse::Ok()
            .content_type("text/html")
            .body(format!("<body><script>{SCRIPT}</script>"))
    };
    let server = HttpServer::new(move || {
        let app = App::new().app_data(flock.clone()).route("/", web::get().to(page));
        app.service((events::live, socket::socket))
    });
    let server = server.workers(1).disable_signals().bind("127.0.0.1:0").unwrap();
    let address = server.addrs()[0];
    tokio::spawn(server.run());
    (nests, address)
}

/// A browser that shows the page, and has a WebSocket whose messages go to the list `got`.
struct Visit {
    browser: Browser,
    _nginx: Server,
    /// While it has the file `down`, nginx answers with 502. The file `log` lists its answers.
    folder: TempDir,
}

impl Visit {
    fn start(name: &str, server: SocketAddr) -> Option<Self> {
        if !(Nginx::is_installed() && is_installed("chromedriver")) {
            return None;
        }
        let site = rcgen::generate_simple_self_signed([SITE.to_owned()]).unwrap();
        let nginx = Nginx::bind().with_tls(site.cert.pem(), site.signing_key.serialize_pem());
        let (origin, folder) = (nginx.origin(), TempDir::new().unwrap());
        // The workers of nginx may run as another user.
        let readable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        fs::set_permissions(folder.path(), readable).unwrap();
        let location = LOCATION.replace("127.0.0.1:8080", &server.to_string());
        let down = folder.path().join("down");
        let config = format!("access_log log; if (-f {down:?}) {{ return 502; }} {location}");
        let _nginx = nginx.serve(folder.path(), &config);
        let browser = Browser::start(env!("CARGO_TARGET_TMPDIR"), name);
        browser.post("url", &json!({ "url": origin }));
        browser.wait_for("body", "ada can see:");
        browser.evaluate(
            "void ((window.socket = new WebSocket(`wss://${location.host}/boards/7/socket`))
                .onmessage = ({ data }) => (window.got ??= []).push(data))",
        );
        poll(|| browser.evaluate("window.got?.[0] ?? ''"), |it| it != "");
        Some(Self { browser, _nginx, folder })
    }

    /// Adds a card through the WebSocket, and waits until it has come back both ways.
    fn add(&self, card: &str) {
        self.browser.evaluate(&format!("socket.send({card:?})"));
        self.browser.wait_for("body", card);
        let event = json!({ "event": card }).to_string();
        poll(|| self.browser.evaluate("got"), |it| it.as_array().unwrap().contains(&json!(event)));
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nginx and a browser"]
async fn events_pass_nginx_with_tls_and_the_script_outlasts_a_502() {
    let (nests, server) = serve().await;
    let Some(visit) = Visit::start("guide", server) else { return };
    visit.add("first");

    fs::write(visit.folder.path().join("down"), "").unwrap();
    nests.nest(0).stop("board-7").await.unwrap();
    poll(|| visit.log(), |log| log.contains("/live/ada HTTP/1.1\" 502"));
    nests.nest(0).by_id::<Board>(7).unwrap().add_card("missed".into()).await.unwrap();
    fs::remove_file(visit.folder.path().join("down")).unwrap();
    visit.browser.wait_for("body", "ada can see: first,missed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits longer than nginx bears silence, which is a minute"]
async fn both_streams_outlast_a_quiet_minute() {
    let (_nests, server) = serve().await;
    let Some(visit) = Visit::start("quiet", server) else { return };
    tokio::time::sleep(Duration::from_secs(80)).await;
    visit.add("late");
    // nginx logs a request when it ends.
    assert!(!visit.log().contains("/boards/"), "{}", visit.log());
}

/// Returns the status line, and the connection after the headers.
fn open_socket(server: SocketAddr, origin: &str) -> (String, BufReader<TcpStream>) {
    let mut socket = TcpStream::connect(server).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let request = format!(
        "GET /boards/7/socket HTTP/1.1\r\nhost: {SITE}\r\norigin: {origin}\r\n\
         upgrade: websocket\r\nconnection: upgrade\r\nsec-websocket-version: 13\r\n\
         sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    socket.write_all(request.as_bytes()).unwrap();
    let mut socket = BufReader::new(socket);
    let lines = socket.by_ref().lines().map(Result::unwrap);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    (head[0].clone(), socket)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_websocket_refuses_other_sites_and_joins_fragments() {
    let (_nests, server) = serve().await;
    for origin in ["https://other.test", "https://not-flock.test", "https://flock.test:1", "null"] {
        assert_eq!(open_socket(server, origin).0, "HTTP/1.1 403 Forbidden", "{origin}");
    }
    let (status, mut socket) = open_socket(server, "https://flock.test");
    assert_eq!(status, "HTTP/1.1 101 Switching Protocols");
    // The first and the last fragment of a text, each with a mask of zeros.
    socket.get_mut().write_all(b"\x01\x82\0\0\0\0ca\x80\x82\0\0\0\0rd").unwrap();
    let frames = std::iter::repeat_with(|| {
        let mut head = [0; 2];
        socket.read_exact(&mut head).unwrap();
        let mut payload = vec![0; head[1].into()];
        socket.read_exact(&mut payload).unwrap();
        (head[0], String::from_utf8(payload).unwrap())
    });
    let mut frames: Vec<_> = frames.take(3).collect();
    frames.sort();
    let (text, ping) = (0x81, 0x89);
    let start = r#"{"start":{"snapshot":[],"present":{}}}"#;
    let expected = [(text, r#"{"event":"card"}"#), (text, start), (ping, "")];
    assert_eq!(frames, expected.map(|(kind, payload)| (kind, payload.to_owned())));
}
