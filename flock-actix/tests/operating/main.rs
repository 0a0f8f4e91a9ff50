//! What whoever deploys and operates a flock uses.

#[path = "../common/authority.rs"]
mod authority;
#[path = "../common/mod.rs"]
mod common;
mod deployment;
mod fixtures;
mod flockctl;
#[path = "../watching/mails.rs"]
mod mails;
#[allow(dead_code, reason = "the tests of views use the rest")]
#[path = "../views/shop.rs"]
mod orders;
#[cfg(target_os = "linux")]
mod other_users;
#[path = "../common/own_process.rs"]
mod own_process;
mod settings;
mod unused_variables;
#[allow(dead_code, reason = "the tests of logs use the rest")]
#[path = "../views/wallets.rs"]
mod wallets;

use flock_actix::nests::Tls;
