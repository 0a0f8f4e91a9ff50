//! Tests of the public API. They share one binary, because each extra binary slows the build.
//!
//! Most run in virtual time. Those with `#[tokio::test]`, `#[actix::test]` or `#[test]` are about real threads,
//! sockets or name lookups.

mod actix_internals;
#[path = "common/authority.rs"]
mod authority;
mod backlogs;
mod bad_input;
mod becoming_durable;
mod busy_birds;
mod by_id;
mod call_errors;
mod callers;
mod calls;
mod cast_order;
mod certificates;
mod clocks;
mod common;
mod derived_state;
mod directory;
mod draining;
mod dropped_handles;
mod due;
mod ending;
mod gated;
mod habits;
mod healing;
mod identity;
mod joining;
mod journal;
mod keys;
mod large_states;
mod leaving;
mod lobby;
mod long_calls;
mod looking;
mod losses;
mod lost_casts;
mod mailer;
mod many;
mod migrating;
mod moving;
mod names;
mod nested;
mod note;
mod on_demand;
mod original;
mod orphans;
mod other_versions;
mod own_database;
mod own_messages;
mod partition;
mod payloads;
mod placement;
mod quorum;

mod rebalancing;
mod recipients;
mod refilling;
mod rehatching;
mod reminder_clocks;
mod reminder_outages;
mod reminders;
mod responses;
mod restarting;
mod revivals;
mod room;
mod router;
mod runtimes;
mod shared_system;
mod stale_instances;
mod standby;
mod supervised;
mod supervision;
mod threads;
mod undialable;
mod unproven;

use flock_actix::nests::Tls;
