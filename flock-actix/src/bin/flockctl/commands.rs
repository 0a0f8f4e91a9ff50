//! What each command does.
//!
//! - `status`, `nests`, `birds`, `events`: the commands that only read.
//! - `species`, `sleepers`, `stored`: sections of the output of `status` and `bird`.
//! - `actions`: the commands that change a bird or a nest with one request.
//! - `failing`: lists, retries and drops the work that fails.
//! - `copies`: shows kept copies. `restore`: restores a bird. `undo_upgrade`: does so for a species.
//! - `jobs`: lists and pauses the types of job, and restarts attempts and birds.
//! - `inbox`: counts the rows of the inbox, and calls an inbox method.
//! - `patch`: corrects a bird. `each`: does one thing to many birds.
//! - `flags`: lists and clears the flags of birds.
//! - `views`: lists and removes views.
//! - `drain`: drains a nest, and waits for that.
//! - `store`: exports and imports a store, and prints its pending migrations.

mod actions;
mod birds;
mod copies;
mod drain;
mod each;
mod events;
mod failing;
mod flags;
mod inbox;
mod jobs;
mod nests;
mod patch;
mod restore;
mod sleepers;
mod species;
mod status;
mod store;
mod stored;
mod undo_upgrade;
mod views;

use std::hash::{BuildHasher as _, RandomState};

use clap::CommandFactory;
use flock_actix::nests::ClusterKey;
use serde_json::json;

use crate::arguments::{Arguments, Command, Jobs, Views};
use crate::client::Client;
use crate::environment;
use crate::failure::{Code, Failure, Result};
use crate::output::{self, Output};

const NO_SUCH_BIRD: &str = "`flockctl birds PART` searches by a part of the name";

const NO_SUCH_COPY: &str = "`flockctl copies NAME` lists a bird's copies";

const NO_SUCH_NEST: &str = "`flockctl nests` lists their names";

const BEFORE_A_LOSS: &str = "warning: going back to old values is the last resort. Jobs, messages and \
                             reminders don't go back with them. A mended release loses nothing";

const AFTER_A_LOSS: &str = "make up for the lost changes, which `flockctl copies NAME` has. Health names \
                            each such bird until you run `flockctl unflag NAME`";

pub(crate) fn run(arguments: Arguments, output: &Output) -> Result {
    let Arguments { command, url, token_file, .. } = arguments;
    let client = || -> Result<_> {
        Ok(Client::new(environment::url(url)?, environment::token(token_file.as_deref())?))
    };
    match command {
        Command::Status => status::run(&client()?, output),
        Command::Nests => nests::run(&client()?, output),
        Command::Birds(search) => birds::list(&client()?, output, &search),
        Command::Bird { name } => birds::show(&client()?, output, &name),
        Command::Events(wanted) => events::run(&client()?, output, &wanted),
        Command::Stop(bird) => actions::stop(&client()?, output, &bird),
        Command::Revive { name } => actions::revive(&client()?, output, &name),
        Command::Delete(bird) => actions::delete(&client()?, output, &bird),
        Command::Erase(bird) => actions::erase(&client()?, output, &bird),
        Command::Copies(wanted) => copies::run(&client()?, output, &wanted),
        Command::Restore(wanted) => restore::run(&client()?, output, &wanted),
        Command::UndoUpgrade(wanted) => undo_upgrade::run(&client()?, output, &wanted),
        Command::Flagged => flags::list(&client()?, output),
        Command::Unflag(birds) => flags::lower(&client()?, output, &birds),
        Command::Views { action: None } => views::list(&client()?, output),
        Command::Views { action: Some(Views::Remove(view)) } => {
            views::remove(&client()?, output, &view)
        }
        Command::Jobs { action: None } => jobs::list(&client()?, output),
        Command::Jobs { action: Some(Jobs::Pause { name }) } => {
            jobs::pause(&client()?, output, &name, true)
        }
        Command::Jobs { action: Some(Jobs::Resume { name }) } => {
            jobs::pause(&client()?, output, &name, false)
        }
        Command::Restart { name, job } => jobs::restart(&client()?, output, &name, job.as_deref()),
        Command::Inbox => inbox::list(&client()?, output),
        Command::Call(call) => inbox::call(&client()?, output, call),
        Command::Patch(wanted) => patch::run(&client()?, output, &wanted),
        Command::Each(wanted) => each::run(client()?, output, &wanted),
        Command::Failing => failing::list(&client()?, output),
        Command::Retry(work) => failing::retry(&client()?, output, &work),
        Command::Drop { work, yes } => failing::drop(&client()?, output, &work, yes),
        Command::Resume(outbox) => actions::resume(&client()?, output, &outbox),
        Command::Drain(nest) => drain::run(&client()?, output, &nest),
        Command::Undrain { name } => actions::undrain(&client()?, output, &name),
        Command::Forget(nest) => actions::forget(&client()?, output, &nest),
        Command::Rebalance => actions::rebalance(&client()?, output),
        Command::Store(command) => store::run(output, command),
        Command::Key => {
            let key = ClusterKey::generate().map_err(|why| Code::Refused.because(why))?.reveal();
            output.result(&json!({ "key": key }), &key)
        }
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "flockctl", &mut script);
            let script = String::from_utf8_lossy(&script);
            if output.is_json {
                output.json(&json!({ "script": script }))
            } else {
                output::write(&script)
            }
        }
    }
}

fn random_key() -> String {
    format!("flockctl-{:016x}", RandomState::new().hash_one(0))
}

fn no_bird_of(species: &str) -> Failure {
    let failure = Code::NotFound.because(format!("the store has no bird of the species {species}"));
    failure.hint("`flockctl status` lists the species")
}
