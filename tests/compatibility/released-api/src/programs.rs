//! The documented programs of the commit e91e6ba0. The script `freeze` writes these files, so don't edit them.

#[path = "programs/manual/readme.rs"]
mod readme;
#[path = "programs/manual/actors_groups.rs"]
mod actors_groups;
#[path = "programs/manual/actors_on_demand.rs"]
mod actors_on_demand;
#[path = "programs/manual/actors_porting.rs"]
mod actors_porting;
#[path = "programs/manual/actors_testing.rs"]
mod actors_testing;
#[path = "programs/manual/actors_timers.rs"]
mod actors_timers;
#[path = "programs/manual/durable_inbox.rs"]
mod durable_inbox;
#[path = "programs/manual/durable_jobs.rs"]
mod durable_jobs;
#[path = "programs/manual/durable_logs.rs"]
mod durable_logs;
#[path = "programs/manual/durable_methods.rs"]
mod durable_methods;
#[path = "programs/manual/durable_outbox.rs"]
mod durable_outbox;
#[path = "programs/manual/durable_progress.rs"]
mod durable_progress;
#[path = "programs/manual/durable_releases.rs"]
mod durable_releases;
#[path = "programs/manual/durable_reminders.rs"]
mod durable_reminders;
#[path = "programs/manual/durable_tables.rs"]
mod durable_tables;
#[path = "programs/manual/durable_transactions.rs"]
mod durable_transactions;
#[path = "programs/manual/operate_watching.rs"]
mod operate_watching;
#[path = "programs/manual/reference_configuration.rs"]
mod reference_configuration;
#[path = "programs/manual/flock_actix_readme.rs"]
mod flock_actix_readme;
#[path = "programs/counter/main.rs"]
mod counter;
#[path = "programs/rooms/main.rs"]
mod rooms;
#[path = "programs/starter/main.rs"]
mod starter;
#[path = "programs/tutorial/main.rs"]
mod tutorial;
#[path = "programs/web_server/main.rs"]
mod web_server;
#[path = "programs/web_server/lib.rs"]
mod web_server_lib;
#[path = "programs/excerpts/board.rs"]
mod board;
#[path = "programs/excerpts/events.rs"]
mod events;
#[path = "programs/excerpts/table.rs"]
mod table;
#[path = "programs/excerpts/room.rs"]
mod room;
#[path = "programs/excerpts/socket.rs"]
mod socket;
