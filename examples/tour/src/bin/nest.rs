//! A program for starting one nest of the tour's flock by hand. See `--help`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use flock_actix::Flock;
use flock_actix::watching::Event;
use tour::FLOCK;
use tour::options::{Misuse, Words, misused};
use tour::progress::thousands;
use tour::store::Files;

const HELP: &str = "\
Run one nest of the flock of tickers.

usage: nest --listen HOST:PORT [--join HOST:PORT]... [--name NAME] [--weight N] [--store FILE]

  --listen    the address to listen on; port 0 picks a free port
  --join      the address of another nest; give several in case one is down
              (nests with the same store also find each other without it)
  --name      the nest's name, which must stay the same across restarts (default: its address)
  --weight    its share of the birds relative to other nests (default 1; with 0 it runs none)
  --store     the SQLite file with the tickers, the same for all nests; may also be a file of
              an earlier version (default: flock-tickers.db in the system's temporary folder)
  --help      print this text

Set FLOCK_KEY (openssl rand -hex 32) to the same value for all nests. Then only nests with this key
can join, and --listen may be an address that `birds` can reach from other machines.

Ctrl-C leaves the flock after moving the birds to other nests. A second Ctrl-C exits at once.";

#[derive(Debug)]
struct Options {
    listen: String,
    join: Vec<String>,
    name: Option<String>,
    weight: u32,
    store: Option<PathBuf>,
}

fn main() -> ExitCode {
    let options = match read(Words::of_this_process()) {
        Ok(Some(options)) => options,
        Ok(None) => {
            println!("{HELP}");
            return ExitCode::SUCCESS;
        }
        Err(misuse) => return misused("nest", &misuse),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let done = runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(run(options)));
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("nest: {e:#}");
            ExitCode::FAILURE
        }
    }
}

/// Parses the command line. Returns `None` if it asks for help.
fn read(mut words: Words) -> Result<Option<Options>, Misuse> {
    let (mut listen, mut join, mut name) = (None, Vec::new(), None);
    let (mut weight, mut store) = (1, None);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--listen" => listen = Some(words.value("--listen")?),
            "--join" => join.push(words.value("--join")?),
            "--name" => name = Some(words.value("--name")?),
            "--weight" => weight = words.parse("--weight")?,
            "--store" => store = Some(words.value("--store")?.into()),
            "--help" | "-h" => return Ok(None),
            other => return Err(Misuse(format!("unknown option: {other}"))),
        }
    }
    let listen = listen.ok_or_else(|| Misuse("--listen HOST:PORT is missing".into()))?;
    Ok(Some(Options { listen, join, name, weight, store }))
}

async fn run(options: Options) -> anyhow::Result<()> {
    let files = options.store.as_deref().map_or_else(Files::by_default, Files::at)?;
    let mut kept = format!("positions are kept in {}", files.store.display());
    for old in &files.old {
        kept += &format!("\nearlier positions are read from {}", old.path.display());
    }
    let mut builder = files
        .host_tickers(tour::builder()?)
        .bind(&options.listen)
        .seeds(options.join.clone())
        .weight(options.weight);
    if let Some(name) = &options.name {
        builder = builder.name(name);
    }
    if options.join.is_empty() {
        builder = builder.form_after(Duration::ZERO);
    } else {
        println!("looking for the flock at {}", options.join.join(", "));
    }
    let flock = tokio::select! {
        joined = builder.join() => joined?,
        interrupted = tokio::signal::ctrl_c() => return Ok(interrupted?),
    };
    let address = flock.address().context("the nest has no address")?;
    println!("{} of the flock {FLOCK} listens on {address}", flock.name());
    println!("{kept}");
    tokio::select! {
        () = watch(&flock) => println!("the nest has ended"),
        interrupted = tokio::signal::ctrl_c() => {
            interrupted?;
            leave(&flock).await?;
        }
    }
    Ok(())
}

async fn leave(flock: &Flock) -> anyhow::Result<()> {
    println!("leaving the flock; press Ctrl-C again to exit at once");
    tokio::select! {
        left = flock.leave() => {
            left?;
            println!("left");
        }
        interrupted = tokio::signal::ctrl_c() => interrupted?,
    }
    Ok(())
}

/// Prints events and each nest's share of the load until the nest exits. Prints at most once a
/// second.
async fn watch(flock: &Flock) {
    let begun = Instant::now();
    let mut events = flock.events();
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    let mut digest = Digest::default();
    let mut shares = String::new();
    loop {
        tokio::select! {
            event = events.recv() => match event {
                Some(event) => digest.add(&event),
                None => return,
            },
            _ = ticks.tick() => {
                for line in digest.drain() {
                    println!("{:7.1} s  {line}", begun.elapsed().as_secs_f64());
                }
                let now = shares_of(flock).await;
                if now != shares {
                    print!("{now}");
                    shares = now;
                }
            }
        }
    }
}

async fn shares_of(flock: &Flock) -> String {
    flock.nests().await.iter().fold(String::new(), |mut text, nest| {
        let me = if nest.me { "  (this one)" } else { "" };
        text += &format!("           {nest}{me}\n");
        text
    })
}

/// A summary of one second of events. Frequent events, such as hatches, are counted rather than
/// listed, because there can be thousands.
#[derive(Debug, Default)]
struct Digest {
    lines: Vec<String>,
    many: BTreeMap<&'static str, (usize, String)>,
}

impl Digest {
    fn add(&mut self, event: &Event) {
        let kind = match event {
            Event::Started(..) => "birds were started",
            Event::Ended(..) => "birds ended",
            Event::Hatching { .. } => "birds hatched here",
            Event::Moved { .. } => "birds moved from here",
            Event::Merged(..) => "birds ran on both sides and were merged",
            Event::Superseded(..) => "birds hatched again, as another instance had written",
            _ => return self.lines.push(event.to_string()),
        };
        let (count, text) = self.many.entry(kind).or_default();
        *count += 1;
        *text = event.to_string();
    }

    fn drain(&mut self) -> Vec<String> {
        let mut lines = std::mem::take(&mut self.lines);
        for (kind, (count, text)) in std::mem::take(&mut self.many) {
            lines.push(if count == 1 { text } else { format!("{} {kind}", thousands(count)) });
        }
        lines
    }
}
