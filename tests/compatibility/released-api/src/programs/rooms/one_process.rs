//! Chat rooms: an actor for each WebSocket, and a server actor with a map of their recipients.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::prelude::*;
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, get, web};
use actix_ws::{Message as Frame, ProtocolError};

/// A line for one client.
#[derive(Message)]
#[rtype(result = "()")]
struct Line(String);

#[derive(Message)]
#[rtype(result = "u64")]
struct Connect {
    room: String,
    session: Recipient<Line>,
}

#[derive(Message)]
#[rtype(result = "()")]
struct Disconnect(u64);

#[derive(Message)]
#[rtype(result = "()")]
struct Say {
    room: String,
    text: String,
}

/// What this process has done.
#[derive(Default)]
struct Metrics {
    lines: AtomicU64,
}

struct Server {
    /// The room and the recipient of each session.
    sessions: HashMap<u64, (String, Recipient<Line>)>,
    metrics: Arc<Metrics>,
}

impl Actor for Server {
    type Context = Context<Self>;
}

impl Handler<Connect> for Server {
    type Result = u64;

    fn handle(&mut self, Connect { room, session }: Connect, _: &mut Context<Self>) -> u64 {
        let id = getrandom::u64().expect("the system has random numbers");
        self.sessions.insert(id, (room, session));
        id
    }
}

impl Handler<Disconnect> for Server {
    type Result = ();

    fn handle(&mut self, Disconnect(id): Disconnect, _: &mut Context<Self>) {
        self.sessions.remove(&id);
    }
}

impl Handler<Say> for Server {
    type Result = ();

    fn handle(&mut self, say: Say, _: &mut Context<Self>) {
        self.metrics.lines.fetch_add(1, Ordering::Relaxed);
        for (_, session) in self.sessions.values().filter(|(room, _)| *room == say.room) {
            session.do_send(Line(say.text.clone()));
        }
    }
}

/// How often a session pings its client, so that proxies keep the connection open.
const TICK: Duration = Duration::from_secs(5);

struct Session {
    /// From the server's answer to `Connect`.
    id: u64,
    room: String,
    name: String,
    socket: actix_ws::Session,
    server: Addr<Server>,
}

impl Session {
    /// Writes to the socket. The session handles nothing else meanwhile, so its frames keep their order.
    fn write(
        &self,
        ctx: &mut Context<Self>,
        write: impl AsyncFnOnce(actix_ws::Session) -> Result<(), actix_ws::Closed> + 'static,
    ) {
        let socket = self.socket.clone();
        let written = async move { write(socket).await }.into_actor(self);
        ctx.wait(written.map(|written, _, ctx| written.unwrap_or_else(|_| ctx.stop())));
    }
}

impl Actor for Session {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let connect = Connect { room: self.room.clone(), session: ctx.address().recipient() };
        ctx.wait(self.server.send(connect).into_actor(self).map(
            |answer, this, ctx| match answer {
                Ok(id) => this.id = id,
                Err(_) => ctx.stop(),
            },
        ));
        ctx.run_interval(TICK, |session, ctx| {
            session.write(ctx, async |mut socket| socket.ping(b"").await);
        });
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.server.do_send(Disconnect(self.id));
        actix::spawn(self.socket.clone().close(None));
    }
}

impl Handler<Line> for Session {
    type Result = ();

    fn handle(&mut self, Line(text): Line, ctx: &mut Context<Self>) {
        self.write(ctx, async |mut socket| socket.text(text).await);
    }
}

impl StreamHandler<Result<Frame, ProtocolError>> for Session {
    fn handle(&mut self, frame: Result<Frame, ProtocolError>, ctx: &mut Context<Self>) {
        match frame {
            Ok(Frame::Text(text)) => {
                let text = format!("{}: {text}", self.name);
                self.server.do_send(Say { room: self.room.clone(), text });
            }
            Ok(Frame::Ping(data)) => {
                self.write(ctx, async move |mut socket| socket.pong(&data).await);
            }
            Ok(Frame::Pong(_)) => {}
            _ => ctx.stop(),
        }
    }
}

struct AppState {
    server: Addr<Server>,
}

#[get("/rooms/{room}/{name}")]
async fn enter(
    request: HttpRequest,
    body: web::Payload,
    path: web::Path<(String, String)>,
    app: web::Data<AppState>,
) -> actix_web::Result<HttpResponse> {
    let (room, name) = path.into_inner();
    let (response, socket, frames) = actix_ws::handle(&request, body)?;
    Session::create(|ctx| {
        ctx.add_stream(frames);
        Session { id: 0, room, name, socket, server: app.server.clone() }
    });
    Ok(response)
}

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:8080".into());
    let metrics = Arc::<Metrics>::default();
    let server = Server { sessions: HashMap::new(), metrics: metrics.clone() }.start();
    let app = web::Data::new(AppState { server });
    let http = HttpServer::new(move || App::new().app_data(app.clone()).service(enter));
    let http = http.shutdown_timeout(1).bind(address)?;
    println!("ws://{}/rooms/ROOM/NAME", http.addrs()[0]);
    http.run().await?;
    eprintln!("passed on {} lines", metrics.lines.load(Ordering::Relaxed));
    Ok(())
}
