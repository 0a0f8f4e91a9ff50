//! One build reads what another has stored or sent.
//!
//! - `site`: a store of any kind.
//! - `wallets`: builds of one species, whose fields differ. `fields`: dropped and renamed fields.
//! - `lots`: builds of a species that gains fields, a variant and methods. `canaries`: they run side by side.
//! - `moves`: how often such a bird moves. `switch`: whether a deploy is over.
//! - `additions`: builds of a value with each kind of addition. `payloads`: each kind of payload carries each of them.
//! - `unknown_fields`: the old build keeps what the new one has stored.
//! - `kept`: the copies of what a build overwrites.
//! - `deploys`: a flock that goes from build to build.
//! - `values`: states, entries and arguments. `work`: reminders, jobs and outbox messages.
//! - `checkpoints`: those of jobs. `renames`: renamed fields that no bird reads.
//! - `rollbacks`: types with a `downgrade`. `items`: such types in logs.
//! - `schedules`: schedules that builds declare.
//! - `keys`: keyed calls and their answers. `asks`: asks that another build repeats.
//! - `snapshots`: new and renamed fields of birds in memory.
//! - `species`: species that are renamed or removed.
//! - `check`: a build reads a store before it is deployed. `varying`: it refuses a default that varies.

#[macro_use]
mod site;

mod additions;
mod asks;
mod canaries;
mod checkpoints;
mod deploys;
#[macro_use]
mod fields;
mod items;
mod kept;
mod keys;
mod lots;
mod moves;
mod payloads;
mod renames;
mod rollbacks;
mod schedules;
mod snapshots;
mod species;
mod switch;
mod unknown_fields;
mod values;
mod varying;
#[path = "../common/waiting.rs"]
mod waiting;
mod wallets;
mod work;

mod check;
