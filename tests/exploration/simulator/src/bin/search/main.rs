//! Runs scenarios of both simulators with fresh seeds, on all cores. The script `tests/search` builds and
//! starts this program. The exit status is 1 if a scenario has failed, and 2 if the search couldn't run.

mod kinds;
mod options;
mod progress;
mod scenario;

use std::num::NonZero;
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::Instant;
use std::{io, thread};

use crate::options::{Options, usage};
use crate::progress::Progress;

fn main() -> ExitCode {
    let options = match Options::read(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(error) => {
            eprintln!("error: {error}\n{}", usage());
            return ExitCode::from(2);
        }
    };
    match search(&options) {
        Ok(progress) => {
            progress.print_summary();
            ExitCode::from(u8::from(progress.has_failures()))
        }
        Err(error) => {
            eprintln!("error: cannot run {}: {error}", options.story.display());
            ExitCode::from(2)
        }
    }
}

fn search(options: &Options) -> io::Result<Progress<'_>> {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    println!("searching from seed {} on {cores} cores", options.first);
    let progress = Mutex::new(Progress::new(options));
    thread::scope(|scope| {
        let workers: Vec<_> =
            (0..cores).map(|_| scope.spawn(|| work(options, &progress))).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    })?;
    Ok(progress.into_inner().expect("no worker panics"))
}

fn work(options: &Options, progress: &Mutex<Progress<'_>>) -> io::Result<()> {
    let progress = || progress.lock().expect("no worker panics");
    for scenario in std::iter::from_fn(|| progress().begin_next()) {
        let begun = Instant::now();
        let failure = scenario.run(&options.story, options.patience)?;
        progress().record(scenario, begun.elapsed(), failure);
    }
    Ok(())
}
