//! Measures Flock's sockets through the chat's route `/live`.
//! Run it with `cargo bench -p chat`, on Linux, with `ulimit -n 11000` or more.
//!
//! Each measurement has a new server process. Each figure is the median of its rounds.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{SinkExt as _, StreamExt as _};
use harness::TempDir;
use serde_json::json;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;

const ROUNDS: usize = 3;

/// The sockets share this many names, so that the list of people stays short.
const PEOPLE: usize = 100;

/// Only the messages with a line contain this.
const TEXT: &str = "A line of a usual length, as people write them in a chat.";

type Socket = WebSocketStream<TcpStream>;

struct Server {
    process: Child,
    address: String,
    /// The readers, which add a permit for each line.
    readers: JoinSet<()>,
    lines: Arc<Semaphore>,
    _folder: TempDir,
}

impl Server {
    fn start() -> Self {
        let folder = TempDir::new().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_chat"));
        command.args(["nest-1", "127.0.0.1:0"]).current_dir(folder.path()).stdout(Stdio::piped());
        let mut process = command.env_remove("FLOCK_STORE").spawn().unwrap();
        let mut output = BufReader::new(process.stdout.take().unwrap()).lines().map(Result::unwrap);
        let address = output.find_map(|line| Some(line.split_once("serves http://")?.1.to_owned()));
        std::thread::spawn(move || output.for_each(|line| eprintln!("{line}")));
        let lines = Arc::new(Semaphore::new(0));
        Self { process, address: address.unwrap(), readers: JoinSet::new(), lines, _folder: folder }
    }

    /// Returns a socket that has its snapshot.
    async fn connect(&self, person: usize) -> Socket {
        let url = format!("ws://{}/live?room=lobby&name=person-{person}", self.address);
        let connection = TcpStream::connect(&self.address).await.unwrap();
        connection.set_nodelay(true).unwrap();
        let config = Some(WebSocketConfig::default().read_buffer_size(8 << 10));
        let (mut socket, _) =
            tokio_tungstenite::client_async_with_config(url, connection, config).await.unwrap();
        socket.send(Message::text(r#"{"hello":{"version":1,"last":64}}"#)).await.unwrap();
        while !socket.next().await.unwrap().unwrap().into_data().starts_with(br#"{"start""#) {}
        socket
    }

    async fn add_readers(&mut self, count: usize) {
        for person in 0..count {
            let mut socket = self.connect(person % PEOPLE).await;
            let lines = self.lines.clone();
            self.readers.spawn(async move {
                while let Some(Ok(message)) = socket.next().await {
                    lines.add_permits(
                        message.to_text().is_ok_and(|text| text.contains(TEXT)).into(),
                    );
                }
            });
        }
    }

    /// The process's resident memory in bytes, once it has nothing to do.
    async fn memory(&self) -> f64 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let kib =
            status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next());
        kib.unwrap().parse::<f64>().unwrap() * 1024.0
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

async fn bytes_per_idle_socket(sockets: usize) -> f64 {
    let mut server = Server::start();
    server.add_readers(PEOPLE).await;
    let before = server.memory().await;
    server.add_readers(sockets).await;
    (server.memory().await - before) / sockets as f64
}

/// The next burst of lines is said when all sockets have the last.
async fn deliveries_per_second(burst: usize) -> f64 {
    const SOCKETS: usize = 5000;
    const LINES: usize = 100;
    let mut server = Server::start();
    server.add_readers(SOCKETS).await;
    let (mut speaker, answers) = server.connect(0).await.split();
    server.readers.spawn(answers.for_each(async |_| {}));
    let begun = Instant::now();
    for first in (0..LINES).step_by(burst) {
        for id in first..first + burst {
            let body = json!({ "id": id.to_string(), "text": TEXT });
            let frame = json!({ "command": { "id": id.to_string(), "age": 0, "body": body } });
            speaker.send(Message::text(frame.to_string())).await.unwrap();
        }
        let all = server.lines.acquire_many((burst * SOCKETS) as u32);
        tokio::time::timeout(Duration::from_secs(60), all)
            .await
            .expect("a line is lost")
            .unwrap()
            .forget();
    }
    (LINES * SOCKETS) as f64 / begun.elapsed().as_secs_f64()
}

async fn report(what: &str, measure: impl AsyncFn() -> f64) {
    let mut figures = Vec::new();
    for _ in 0..ROUNDS {
        figures.push(measure().await);
    }
    figures.sort_by(f64::total_cmp);
    println!("| {what} | {:.0} |", figures[ROUNDS / 2]);
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    println!("| what | median |\n|---|---|");
    for burst in [1, 20] {
        let what = format!("deliveries a second to 5,000 sockets, {burst} at a time");
        report(&what, async || deliveries_per_second(burst).await).await;
    }
    for sockets in [1000, 10_000] {
        let what = format!("bytes for each of {sockets} idle sockets");
        report(&what, async || bytes_per_idle_socket(sockets).await).await;
    }
}
