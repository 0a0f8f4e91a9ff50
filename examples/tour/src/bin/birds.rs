//! A command-line client that starts, calls, finds and stops the tour's birds. See `--help`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use flock_actix::Flock;
use flock_actix::watching::{Event, Events};
use tour::calls::{Action, Outcome, each};
use tour::options::{Misuse, Words, misused};
use tour::progress::thousands;
use tour::ticker::names;

const HELP: &str = "\
Start, call, find and stop tickers from the command line.

usage: birds --join HOST:PORT [--join HOST:PORT]... COMMAND

  start N        start the tickers user-0001 to user-N, except those that exist
  call N         ask each of these tickers for its next price
  whereis NAME   print the nest on which this ticker runs
  stop NAME      stop this ticker

  --join         the address of a nest; give several in case one is down
  --help         print this text

If the flock has a key, set the environment variable FLOCK_KEY to it.

Exit status: 0 on success, 1 if anything failed, 2 if the command line is wrong.";

/// How long to look for the flock before giving up.
const PATIENCE: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Command {
    Start(usize),
    Call(usize),
    Whereis(String),
    Stop(String),
}

fn main() -> ExitCode {
    let (join, command) = match read(Words::of_this_process()) {
        Ok(Some(order)) => order,
        Ok(None) => {
            println!("{HELP}");
            return ExitCode::SUCCESS;
        }
        Err(misuse) => return misused("birds", &misuse),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let done = runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(run(join, command)));
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("birds: {e:#}");
            ExitCode::FAILURE
        }
    }
}

/// Parses the command line. Returns `None` if it asks for help.
fn read(mut words: Words) -> Result<Option<(Vec<String>, Command)>, Misuse> {
    let (mut join, mut command) = (Vec::new(), None);
    while let Some(word) = words.next() {
        let read = match word.as_str() {
            "--join" => {
                join.push(words.value("--join")?);
                continue;
            }
            "--help" | "-h" => return Ok(None),
            "start" => Command::Start(words.parse("start")?),
            "call" => Command::Call(words.parse("call")?),
            "whereis" => Command::Whereis(words.value("whereis")?),
            "stop" => Command::Stop(words.value("stop")?),
            other => return Err(Misuse(format!("unknown command or option: {other}"))),
        };
        if command.replace(read).is_some() {
            return Err(Misuse(format!("{word}: only one command is allowed")));
        }
    }
    if join.is_empty() {
        return Err(Misuse("--join HOST:PORT is missing".into()));
    }
    let command =
        command.ok_or_else(|| Misuse("no command given: start, call, whereis or stop".into()))?;
    Ok(Some((join, command)))
}

/// Joins the flock, executes the command, and leaves. Returns `false` if the command failed for any
/// bird.
async fn run(join: Vec<String>, command: Command) -> anyhow::Result<bool> {
    let seeds = join.join(", ");
    // Starting and calling tickers needs neither their species nor their store.
    let visitor = tour::builder()?
        .name(format!("birds-{}", std::process::id()))
        .bind("127.0.0.1:0")
        .seeds(join)
        .weight(0)
        .join_only()
        .form_after(PATIENCE);
    let refused = refused(visitor.events());
    let flock = tokio::select! {
        flock = visitor.join() => flock?,
        why = refused => anyhow::bail!("{why}"),
        () = tokio::time::sleep(PATIENCE * 2) => anyhow::bail!("the flock at {seeds} is not ready"),
    };
    let well = match command {
        Command::Start(users) => many(&flock, users, Action::Start, "started").await,
        Command::Call(users) => many(&flock, users, Action::Call, "answered").await,
        Command::Whereis(name) => whereis(&flock, &name).await?,
        Command::Stop(name) => stop(&flock, &name).await,
    };
    flock.leave().await?;
    Ok(well)
}

/// Waits until an incoming or outgoing connection is refused, and returns the reason. For example,
/// one nest may have a key while the other has none.
async fn refused(mut events: Events) -> String {
    loop {
        match events.recv().await {
            Some(Event::Refused { peer, why }) => return format!("{peer}: {why}"),
            Some(_) => {}
            None => return std::future::pending().await,
        }
    }
}

async fn many(flock: &Flock, users: usize, action: Action, done: &str) -> bool {
    let begun = Instant::now();
    let mut outcomes = each(flock, names(users), action).await;
    let millis = begun.elapsed().as_millis();
    outcomes.sort_by(|a, b| a.name.cmp(&b.name));
    let well = outcomes.iter().filter(|outcome| outcome.position.is_ok()).count();
    println!("{} of {} tickers {done} in {millis} ms", thousands(well), thousands(users));
    let reached = |o: &Outcome| Some((o.name.clone(), o.position.as_ref().ok().copied()?));
    if action == Action::Call {
        for (name, position) in outcomes.iter().filter_map(reached).take(3) {
            println!("  {name} is at price {position}");
        }
    }
    let failed = |o: &Outcome| Some((o.name.clone(), o.position.as_ref().err().cloned()?));
    for (name, why) in outcomes.iter().filter_map(failed).take(3) {
        println!("  {name}: {why}");
    }
    if users - well > 3 {
        println!("  and {} more failed", thousands(users - well - 3));
    }
    well == users
}

async fn whereis(flock: &Flock, name: &str) -> anyhow::Result<bool> {
    let found = flock.whereis(name).await?;
    match found.as_ref().map(|whereabouts| &whereabouts.nest) {
        Some(Some(nest)) => println!("{name} lives at {nest}"),
        Some(None) => println!("{name} runs nowhere: no nest that may own it is up"),
        None => println!("{name}: no such bird"),
    }
    Ok(found.is_some())
}

async fn stop(flock: &Flock, name: &str) -> bool {
    let stopped = flock.stop(name).await;
    match &stopped {
        Ok(()) => println!("{name} is stopped"),
        Err(e) => println!("{name}: {e}"),
    }
    stopped.is_ok()
}
