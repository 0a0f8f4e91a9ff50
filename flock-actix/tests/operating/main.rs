//! What whoever deploys and operates a flock uses.

#[path = "../common/authority.rs"]
mod authority;
#[path = "../common/mod.rs"]
mod common;
mod deployment;
mod fixtures;
mod flockctl;
mod settings;

use flock_actix::Tls;
