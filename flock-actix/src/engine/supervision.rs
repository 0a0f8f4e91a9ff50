//! Starts, restarts and ends the birds of a nest.
//!
//! Uses `bird` (the actor's code) and `delivery` (the bird's mailbox, and the orders to start and end
//! birds). Of a durable bird it knows only that it has a `StoredBird`, and each instance an `Engine`.
//!
//! - `bird_supervisor`: starts birds, one supervisor per thread.
//! - `bird_task`: the task that runs all instances of one bird, and restarts the bird after a
//!   crash.
//! - `instance_ends`: winds an instance down, and decides whether the bird hatches again.
//! - `blueprint`, `context`: hide the type of a species, so that all other files are compiled once.
//! - `hatch`: creates the actor from its arguments or from a snapshot of its state.
//! - `restore`: completes or keeps a snapshot that this build can't restore as it is.
//! - `instance`: runs the actor, and catches its panics.
//! - `pump`: passes messages from the mailbox to the actor.
//! - `other_builds`: makes a bird wait if it may have to move to another build.
//! - `supervised`: restarts an actor that has stopped itself. `pauses`: the waits in between.
//! - `failures`: counts the birds that can't hatch.
//! - `restart_limit`: limits restarts, and computes the delay before each.
//! - `hatch_reports`: reports hatches to the nest's core, in groups.
//! - `checkpointer`: takes the bird's checkpoints.
//! - `history`: the metadata that is sent with a snapshot. `rivals`: merges or chooses states after a heal.
//! - `heal_wait`: holds messages until those states have arrived. `rehatching`: drops them instead.
//! - `snapshot_size`: tells the nest's core which snapshots are large.
//! - `idle_timer`: notices idle instances. `idle_save`: lets them save their state, and ends them.
//! - `drain`: lets an ending instance finish its calls. `own_messages`: lets it handle the messages to its `Addr` and
//!   those of `ctx.notify`.
//! - `own_work`: an actor's futures, tasks, children and addresses, for which a move and a sleep wait.
//! - `last_turn`: runs the hooks of an ending instance, and takes its snapshot.
//! - `stop_hooks`: defers `stopping` and `stopped` in a move that carries the whole state.
//! - `saving`: runs the future of a hook that saves.
//! - `watchdog`: notices if code blocks a worker thread.

mod backlog;
pub(crate) mod bird_supervisor;
mod bird_task;
mod blueprint;
mod checkpointer;
mod context;
mod drain;
mod failures;
mod hatch;
mod hatch_reports;
mod heal_wait;
mod history;
mod idle_save;
mod idle_timer;
mod instance;
mod instance_ends;
mod last_turn;
mod other_builds;
mod own_messages;
mod own_work;
mod pauses;
mod pump;
mod rehatching;
mod restart_limit;
mod restore;
mod rivals;
mod saving;
mod snapshot_size;
mod stop_hooks;
mod supervised;
pub(crate) mod watchdog;
