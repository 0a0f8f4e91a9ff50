//! A nest of the tour: a child process that executes the requests on its standard input.

use std::collections::BTreeMap;
use std::io::{BufRead as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use flock_actix::Flock;
use flock_actix::nests::NestState;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::calls;
use crate::options::{Misuse, Words};
use crate::protocol::{Command, Hello, NestSeen, Question, Reply};
use crate::store::Files;

/// The subcommand that makes this program run as one of the tour's nests.
pub const SUBCOMMAND: &str = "serve-as-nest";

/// The name of the store in the folder of a run.
pub const STORE: &str = "tickers.db";

/// A nest's startup options. The tour passes them as JSON in the argument after [`SUBCOMMAND`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Orders {
    /// The nest's name.
    pub name: String,
    /// The temporary folder of this run, which contains the birds' store. The nest removes the
    /// folder if the tour is killed.
    pub folder: PathBuf,
    /// The addresses of other nests.
    pub seeds: Vec<String>,
    /// The port for the live page. The nest picks a free one if this is 0 or taken.
    pub page_port: u16,
}

impl Orders {
    /// Parses the argument after [`SUBCOMMAND`].
    pub fn from_words(words: &mut Words) -> Result<Self, Misuse> {
        let orders = words.value(SUBCOMMAND)?;
        serde_json::from_str(&orders).map_err(|e| Misuse(format!("{SUBCOMMAND}: {e}")))
    }
}

/// Runs the nest until its standard input is closed.
pub fn run(orders: Orders) -> anyhow::Result<()> {
    let questions = listen(&orders)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(serve(orders, questions))
}

/// Reads requests from standard input on a separate thread. When the tour ends, standard input
/// closes and that thread terminates the process. This works even if the async runtime is stuck.
fn listen(orders: &Orders) -> anyhow::Result<mpsc::UnboundedReceiver<Question>> {
    let (tell, questions) = mpsc::unbounded_channel();
    let folder = orders.folder.clone();
    let listener = move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            match serde_json::from_str(&line) {
                Ok(question) => drop(tell.send(question)),
                Err(e) => eprintln!("cannot parse the request ({e}): {line}"),
            }
        }
        // Normally the tour removes the folder. If the tour was killed, this nest must do it.
        let _ = std::fs::remove_dir_all(&folder);
        std::process::exit(0);
    };
    std::thread::Builder::new().name("questions".into()).spawn(listener)?;
    Ok(questions)
}

async fn serve(
    orders: Orders,
    mut questions: mpsc::UnboundedReceiver<Question>,
) -> anyhow::Result<()> {
    let is_free = std::net::TcpListener::bind(("127.0.0.1", orders.page_port)).is_ok();
    let page_port = if is_free { orders.page_port } else { 0 };
    let mut builder = crate::builder()?;
    if let Some(token) = crate::token() {
        builder = builder.http_token(token);
    }
    let flock = Files::at(&orders.folder.join(STORE))?
        .host_tickers(builder)
        .name(&orders.name)
        .bind("127.0.0.1:0")
        .seeds(orders.seeds.clone())
        .workers(1)
        .http(format!("127.0.0.1:{page_port}"))
        // The first nest has no seeds, and founds the flock at once. The others look for the flock
        // for 10 s before they form one of their own.
        .form_after(Duration::from_millis(if orders.seeds.is_empty() { 0 } else { 10_000 }))
        .join()
        .await?;
    let address = flock.address().context("the nest has no address")?;
    let page = flock.http_address().context("the nest serves no page")?;
    say(&Hello { address: address.to_string(), page_port: page.port() });
    while let Some(Question { id, command }) = questions.recv().await {
        let flock = flock.clone();
        tokio::spawn(async move {
            say(&Reply { id, answer: answer(&flock, command).await });
        });
    }
    Ok(())
}

async fn answer(flock: &Flock, command: Command) -> Value {
    match command {
        Command::Each { names, action } => json!(calls::each(flock, names, action).await),
        Command::Local => {
            json!(flock.local_birds().await.iter().map(ToString::to_string).collect::<Vec<_>>())
        }
        Command::Whereis(names) => {
            let mut homes = BTreeMap::new();
            for name in names {
                let found = flock.whereis(&name).await.ok().flatten();
                if let Some(nest) = found.and_then(|whereabouts| whereabouts.nest) {
                    homes.insert(name, nest.to_string());
                }
            }
            json!(homes)
        }
        Command::Nests => json!(nests(flock).await),
        Command::Cut(names) => {
            flock.cut(names);
            Value::Null
        }
        Command::KeepCalling(names) => {
            tokio::spawn(calls::forever(flock.clone(), names));
            Value::Null
        }
        Command::Heal => {
            flock.heal();
            Value::Null
        }
    }
}

async fn nests(flock: &Flock) -> Vec<NestSeen> {
    let seen = flock.nests().await.into_iter().map(|nest| NestSeen {
        name: nest.name.to_string(),
        up: nest.state == NestState::Up,
        birds: nest.birds,
        share: nest.share,
    });
    seen.collect()
}

/// Writes a line of JSON to standard output. If that fails, the tour has ended, so the process
/// exits.
fn say(line: &impl Serialize) {
    let text = serde_json::to_string(line).unwrap_or_default();
    let mut out = std::io::stdout().lock();
    if writeln!(out, "{text}").and_then(|()| out.flush()).is_err() {
        std::process::exit(0);
    }
}
