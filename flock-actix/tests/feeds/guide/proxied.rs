//! The manual's handler and script beside a socket, in a browser and behind nginx with TLS.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use actix_web::{App, HttpResponse, HttpServer, web};
use flock_actix::Flock;
use flock_actix::testing::TestFlock;
use flock_actix::web::{ActixUpgrade, Command, HttpResult, client_script};
use flock_browser::{Browser, Nginx, SITE, Server, is_installed, poll};
use harness::TempDir;
use serde_json::json;

use super::board::{Board, BoardCalls, Cards};
use super::events;

const SCRIPT: &str = include_str!("script.js");
const CONFIG: &str = include_str!("../../sockets/guide/nginx.conf");

async fn socket(flock: web::Data<Flock>, upgrade: ActixUpgrade) -> HttpResult<HttpResponse> {
    let add = async |Command { bird, body, key, .. }: Command<Board, String>| {
        Ok(bird.add_card(body).once(key).await?)
    };
    Ok(upgrade.serve(flock.by_id::<Board>(7)?.follow(Cards {}).socket("ada").commands(add)))
}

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
        let app = app.route("/flock.js", web::get().to(client_script));
        app.service(events::live).route("/boards/7/socket", web::get().to(socket))
    });
    let server = server.workers(1).disable_signals().bind("127.0.0.1:0").unwrap();
    let address = server.addrs()[0];
    tokio::spawn(server.run());
    (nests, address)
}

/// A browser that shows the page, and has a socket whose events go to the list `got`.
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
        let (map, _) = CONFIG.split_once("upstream nests").unwrap();
        let nginx = Nginx::bind().with_upstream(map.into());
        let nginx = nginx.with_tls(site.cert.pem(), site.signing_key.serialize_pem());
        let (origin, folder) = (nginx.origin(), TempDir::new().unwrap());
        // The workers of nginx may run as another user.
        let readable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        fs::set_permissions(folder.path(), readable).unwrap();
        let (_, block) = CONFIG.split_once("listen 80;").unwrap();
        let location =
            block.trim_end().strip_suffix('}').unwrap().replace("nests", &server.to_string());
        let down = folder.path().join("down");
        let config = format!("access_log log; if (-f {down:?}) {{ return 502; }} {location}");
        let _nginx = nginx.serve(folder.path(), &config);
        let browser = Browser::start(env!("CARGO_TARGET_TMPDIR"), name);
        browser.post("url", &json!({ "url": origin }));
        browser.wait_for("body", "ada can see:");
        browser.evaluate(
            "import('/flock.js').then(({ connect }) => {
                window.got = [];
                window.socket = connect('/boards/7/socket', { onEvent: (card) => got.push(card) });
            })",
        );
        poll(|| browser.evaluate("socket.status"), |status| status == "live");
        Some(Self { browser, _nginx, folder })
    }

    /// Adds a card through the WebSocket, and waits until it has come back both ways.
    fn add(&self, card: &str) {
        self.browser.evaluate(&format!("socket.send({card:?})"));
        self.browser.wait_for("body", card);
        assert_eq!(self.browser.evaluate("got.at(-1)"), card);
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
#[ignore = "long: waits longer than nginx bears silence, which is a minute"]
async fn both_streams_outlast_a_quiet_minute() {
    let (_nests, server) = serve().await;
    let Some(visit) = Visit::start("quiet", server) else { return };
    tokio::time::sleep(Duration::from_secs(80)).await;
    visit.add("late");
    // nginx logs a request when it ends.
    assert!(!visit.log().contains("/boards/"), "{}", visit.log());
}
