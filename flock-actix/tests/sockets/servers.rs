//! The manual's room on actix-web and on axum, each as a process with a nest. They share an SQLite file, and
//! listen on Unix sockets, whose addresses outlast a restart.

mod slow;

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use actix_web::web::{self, Data};
use actix_web::{App, HttpResponse, HttpServer};
use axum::extract::State;
use axum::routing::{any, get, post};
use flock_actix::Flock;
use flock_actix::web::{ActixUpgrade, AxumUpgrade, HttpResult, Socket, Sse};
use flock_browser::Server;
use harness::TempDir;

use crate::guide::room::{Enter, Room, RoomCalls as _};
use crate::guide::{for_actix_web, for_axum, socket};
use crate::servers::slow::Slow;

pub(crate) const SERVERS: [&str; 2] = ["actix-web", "axum"];

macro_rules! page {
    ($head:literal) => {
        concat!(
            "<!doctype html><link rel=icon href=data:,>",
            $head,
            "<h1 id=title></h1><p id=status></p><p id=people></p><p id=cursor></p>",
            "<input id=text autofocus><pre id=lines></pre><script type=module src=/page.js></script>"
        )
    };
}

const PAGE: &str = page!("");

/// The same page with the released client.
const RELEASED_PAGE: &str =
    page!(r#"<script type=importmap>{"imports": {"/flock.js": "/released.js"}}</script>"#);

/// The path, the type and the content of each file.
const FILES: [(&str, &str, &str); 5] = [
    ("/", "text/html", PAGE),
    ("/page.js", "text/javascript", include_str!("guide/page.js")),
    ("/empty", "text/html", "<!doctype html>"),
    ("/released", "text/html", RELEASED_PAGE),
    (
        "/released.js",
        "text/javascript",
        include_str!("../../../tests/compatibility/released-api/client.js"),
    ),
];

pub(crate) struct Servers {
    running: BTreeMap<&'static str, Server>,
    pub(crate) folder: TempDir,
    /// Whether the servers that start from now on get more calls than they can answer.
    pub(crate) have_rush: bool,
}

impl Servers {
    pub(crate) fn start_all(names: &[&'static str]) -> Self {
        let folder = TempDir::new().unwrap();
        // The workers of nginx may run as another user.
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let mut servers = Self { running: BTreeMap::new(), folder, have_rush: false };
        names.iter().for_each(|name| servers.start(name));
        servers
    }

    pub(crate) fn start(&mut self, name: &'static str) {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", "servers::process", "--ignored", "--nocapture"]);
        command.env("SOCKETS_SERVER", self.address(name));
        command.envs(self.have_rush.then_some(("SOCKETS_RUSH", "1")));
        self.running.insert(name, Server::start(command, "is listening"));
    }

    /// One step of a rolling deploy.
    pub(crate) fn restart(&mut self, name: &'static str) {
        let old = self.take(name);
        old.terminate();
        old.ends_well();
        self.start(name);
    }

    /// Dropping the result kills the server.
    pub(crate) fn take(&mut self, name: &str) -> Server {
        self.running.remove(name).expect("the server runs")
    }

    pub(crate) fn address(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

#[actix_web::test]
#[ignore = "is the program that other tests start"]
async fn process() {
    let Some(address) = env::var_os("SOCKETS_SERVER").map(PathBuf::from) else { return };
    let name = address.file_name().unwrap().to_str().unwrap();
    let store = format!("sqlite:{}", address.with_file_name("rooms.db").display());
    let nest = Flock::builder("rooms").name(name).store(store).species::<Room>().species::<Slow>();
    let flock = match env::var_os("SOCKETS_RUSH") {
        Some(_) => slow::join_in_a_rush(nest).await,
        None => nest.join().await.unwrap(),
    };
    let shutdown = flock.shutdown_signal();
    let listener = listen(&address);
    println!("{name} is listening");
    match name {
        "axum" => serve_axum(flock.clone(), listener, shutdown).await,
        _ => serve_actix_web(flock.clone(), listener, shutdown).await,
    }
    flock.leave().await.unwrap();
}

fn listen(address: &Path) -> UnixListener {
    let _ = fs::remove_file(address);
    let listener = UnixListener::bind(address).unwrap();
    fs::set_permissions(address, fs::Permissions::from_mode(0o777)).unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

async fn events(flock: &Flock) -> HttpResult<Sse> {
    Ok(flock.by_id::<Room>(7)?.follow(Enter { user: String::new() }).await?.sse())
}

async fn ban(flock: &Flock, user: String) -> HttpResult<&'static str> {
    flock.by_id::<Room>(7)?.ban(user.clone()).once(user).await?;
    Ok("banned")
}

fn shared_socket(flock: &Flock) -> Socket<Room> {
    socket::socket(&flock.by_id(7).unwrap(), "guest").allow_origin("https://friend.test/")
}

async fn serve_actix_web(
    flock: Flock,
    listener: UnixListener,
    shutdown: impl Future<Output = ()> + Send + 'static,
) {
    let app = move || {
        let app = App::new().app_data(Data::new(flock.clone())).configure(for_actix_web::routes);
        let app = FILES.into_iter().fold(app, |app, (path, kind, content)| {
            app.route(
                path,
                web::get()
                    .to(move || async move { HttpResponse::Ok().content_type(kind).body(content) }),
            )
        });
        app.route("/events", web::get().to(async |flock: Data<Flock>| events(&flock).await))
            .route("/work", web::to(async |flock: Data<Flock>| slow::work(&flock).await))
            .route(
                "/slow",
                web::to(async |flock: Data<Flock>, upgrade: ActixUpgrade| {
                    upgrade.serve(shared_socket(&flock).commands(slow::rename))
                }),
            )
            .route(
                "/ban",
                web::post().to(async |flock: Data<Flock>, user: String| ban(&flock, user).await),
            )
            .route(
                "/shared",
                web::get().to(async |flock: Data<Flock>, upgrade: ActixUpgrade| {
                    upgrade.serve(shared_socket(&flock))
                }),
            )
    };
    // So long that a stream which stays open would make the test fail.
    let server = HttpServer::new(app).workers(1).shutdown_timeout(3600).shutdown_signal(shutdown);
    server.listen_uds(listener).unwrap().run().await.unwrap();
}

async fn serve_axum(
    flock: Flock,
    listener: UnixListener,
    shutdown: impl Future<Output = ()> + Send + 'static,
) {
    let app = FILES.into_iter().fold(for_axum::routes(), |app, (path, kind, content)| {
        app.route(path, get(([("content-type", kind)], content)))
    });
    let app = app
        .route("/events", get(async |flock: State<Flock>| events(&flock).await))
        .route("/work", any(async |flock: State<Flock>| slow::work(&flock).await))
        .route(
            "/slow",
            any(async |flock: State<Flock>, upgrade: AxumUpgrade| {
                upgrade.serve(shared_socket(&flock).commands(slow::rename))
            }),
        )
        .route("/ban", post(async |flock: State<Flock>, user: String| ban(&flock, user).await))
        .route(
            "/shared",
            get(async |flock: State<Flock>, upgrade: AxumUpgrade| {
                upgrade.serve(shared_socket(&flock))
            }),
        );
    let listener = tokio::net::UnixListener::from_std(listener).unwrap();
    axum::serve(listener, app.with_state(flock)).with_graceful_shutdown(shutdown).await.unwrap();
}
