//! A flock with one desk, and servers that a client reaches through memory.

use std::io;

use axum::Router;
use axum::routing::get;
use axum::serve::Listener;
use flock_actix::BirdRef;
use flock_actix::birds::ById as _;
use flock_actix::testing::TestFlock;
use flock_actix::web::{AxumUpgrade, Socket};
use tokio::io::{DuplexStream, duplex};

use crate::client::{Client, start};
use crate::desk::{Desk, DeskCalls as _, socket};

/// The desk runs on nest 0 at first.
pub(crate) struct Bench {
    pub(crate) flock: TestFlock,
    id: u64,
}

impl Bench {
    pub(crate) async fn new(nests: usize) -> Self {
        let flock =
            TestFlock::with(nests, |nest| nest.species::<Desk>().snapshot_bytes(2 << 20)).await;
        let home = flock.nest(0);
        let runs_here = |id: &u64| {
            let nest = home.nest_for::<Desk>(&format!("{}{id}", Desk::PREFIX), &[]);
            nest.is_ok_and(|nest| nest.as_str() == home.name())
        };
        let id = (0..10_000).find(runs_here).expect("the nest owns no names");
        Self { flock, id }
    }

    pub(crate) fn desk(&self, nest: usize) -> BirdRef<Desk> {
        self.flock.nest(nest).by_id(self.id).unwrap()
    }

    /// What has taken effect.
    pub(crate) async fn added(&self, nest: usize) -> Vec<String> {
        self.desk(nest).enter(String::new()).await.unwrap().unwrap()
    }

    /// A client that has said hello.
    pub(crate) async fn connect(&self, nest: usize, user: &str) -> Client {
        let mut client = open(socket(&self.desk(nest), user)).await;
        client.hello().await;
        client
    }

    /// A client that has the snapshot of an empty desk.
    pub(crate) async fn enter(&self, nest: usize, user: &str) -> Client {
        let mut client = self.connect(nest, user).await;
        client.gets(&[start(&[])]).await;
        client
    }
}

/// Serves a socket, and returns its client after the handshake. The connection buffers 16 MiB.
pub(crate) async fn open<B: 'static>(socket: Socket<B>) -> Client {
    let socket = std::sync::Arc::new(std::sync::Mutex::new(Some(socket)));
    let handler =
        async move |upgrade: AxumUpgrade| upgrade.serve(socket.lock().unwrap().take().unwrap());
    let (near, far) = duplex(16 << 20);
    let app = Router::new().route("/", get(handler));
    tokio::spawn(axum::serve(OneConnection(Some(far)), app).into_future());
    Client::handshake(near, "/", &[]).await.unwrap()
}

struct OneConnection(Option<DuplexStream>);

impl Listener for OneConnection {
    type Io = DuplexStream;
    type Addr = ();

    async fn accept(&mut self) -> (DuplexStream, ()) {
        match self.0.take() {
            Some(connection) => (connection, ()),
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<()> {
        Ok(())
    }
}
