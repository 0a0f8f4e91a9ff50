//! The main program, from the command line to the exit status.

use std::io::IsTerminal as _;
use std::process::ExitCode;

use crate::acts::{Stage, join, kill, partition, restart, start};
use crate::figures::Figures;
use crate::options::{Misuse, Words, misused};
use crate::progress::Progress;
use crate::serve;

const HELP: &str = "\
Run three nests (processes) on this machine with a thousand tickers. One nest is killed and started
again, then the flock is cut in two and healed. At last all nests are killed and started again. Each
step prints what happened to the tickers.

usage: cargo run -- [--once] [--json] [--birds N]

  --birds N   number of tickers (default 1000)
  --once      don't pause between the steps, and exit at the end, even on a terminal
  --json      print the figures as JSON, on the last line of standard output
  --help      print this text

To try the dashboard's actions, such as Drain and Stop, give the tour a token:

  export FLOCK_TOKEN=$(openssl rand -hex 16); echo $FLOCK_TOKEN; cargo run

Log in with any user name, and the token as the password. Act after the last step, because the
tour's checks count a stopped ticker as lost.

Exit status: 0 if every figure is as promised, 1 if not, 2 for a wrong command line, 130 for
Ctrl-C before the end.";

/// The options of the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether the tour runs without pauses, and exits at the end.
    pub once: bool,
    /// Whether it prints its figures as JSON.
    pub json: bool,
    /// The number of tickers.
    pub birds: usize,
}

/// What the command line asks for.
#[derive(Debug)]
pub enum Order {
    /// Run the tour.
    Tour(Options),
    /// Run as one of its nests.
    Nest(serve::Orders),
    /// Print the help.
    Help,
}

/// Runs the tour, or one of its nests if the command line says so.
pub fn main() -> ExitCode {
    let done = match read(&mut Words::of_this_process()) {
        Ok(Order::Help) => {
            println!("{HELP}");
            Ok(ExitCode::SUCCESS)
        }
        Ok(Order::Nest(orders)) => serve::run(orders).map(|()| ExitCode::SUCCESS),
        Ok(Order::Tour(options)) => run(options),
        Err(misuse) => return misused("tour", &misuse),
    };
    done.unwrap_or_else(|e| {
        eprintln!("tour: {e:#}");
        ExitCode::FAILURE
    })
}

/// Parses the command line.
pub fn read(words: &mut Words) -> Result<Order, Misuse> {
    let mut options = Options { once: false, json: false, birds: 1000 };
    while let Some(word) = words.next() {
        match word.as_str() {
            serve::SUBCOMMAND => return Ok(Order::Nest(serve::Orders::from_words(words)?)),
            "--once" => options.once = true,
            "--json" => options.json = true,
            "--birds" => options.birds = words.parse("--birds")?,
            "--help" | "-h" => return Ok(Order::Help),
            other => return Err(Misuse(format!("unknown option: {other}"))),
        }
    }
    if options.birds == 0 {
        return Err(Misuse("--birds 0: the tour needs at least one bird".into()));
    }
    Ok(Order::Tour(options))
}

fn run(options: Options) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let is_watched = !options.once && std::io::stdout().is_terminal();
        let mut stage = Stage::new(options.birds, Progress::new(options.json), is_watched)?;
        let end = tokio::select! {
            end = show(&mut stage, options) => match end {
                Ok(status) => stay(&stage).await.map(|()| status),
                Err(e) => Err(e),
            },
            interrupted = tokio::signal::ctrl_c() => {
                interrupted?;
                stage.show.note("interrupted");
                Ok(ExitCode::from(130))
            }
        };
        stage.close().await?;
        end
    })
}

async fn show(stage: &mut Stage, options: Options) -> anyhow::Result<ExitCode> {
    let mut figures = start::play(stage).await?;
    stage.pause(15, "kill nest-2 (open the page now)").await;
    figures.kill = kill::play(stage).await?;
    stage.pause(8, "start nest-2 again").await;
    figures.join = join::play(stage).await?;
    stage.pause(8, "cut nest-3 off").await;
    figures.partition = partition::play(stage).await?;
    stage.pause(8, "kill all nests").await;
    figures.restart = restart::play(stage).await?;
    let status = judge(stage, &figures);
    if options.json {
        println!("{}", serde_json::to_string(&figures)?);
    }
    Ok(status)
}

fn judge(stage: &Stage, figures: &Figures) -> ExitCode {
    let mut wrong = figures.broken_promises();
    wrong.extend(stage.complaints.iter().cloned());
    if wrong.is_empty() {
        stage
            .show
            .note("\nAll checks passed. For Flock's speed, see docs/internals/benchmarks.md.");
        return ExitCode::SUCCESS;
    }
    stage.show.note("\nNot as promised:");
    for line in wrong {
        stage.show.note(&format!("  {line}"));
    }
    ExitCode::FAILURE
}

/// On a terminal, keeps the nests running until Ctrl-C, so that the user can try other commands.
async fn stay(stage: &Stage) -> anyhow::Result<()> {
    let Some(nest) = stage.nests.first() else { return Ok(()) };
    if !stage.is_watched {
        return Ok(());
    }
    let (address, page, store) = (&nest.address, nest.page(), stage.store());
    let hint = format!(
        "\nThe nests stay up until Ctrl-C, and so does {page}
Try these commands in another terminal:
  cargo run --bin birds -- --join {address} call {}
  cargo run --bin birds -- --join {address} whereis user-0001
  cargo run --bin nest -- --listen 127.0.0.1:0 \\
    --store '{}' \\
    --join {address}",
        stage.names.len(),
        store.display().to_string().replace('\'', r"'\''"),
    );
    stage.show.note(&hint);
    Ok(tokio::signal::ctrl_c().await?)
}
