//! One build reads what another has stored or sent.
//!
//! - `site`: a store of any kind.
//! - `wallets`: builds of one species, whose fields differ. `fields`: dropped and renamed fields.

#[macro_use]
mod site;

#[macro_use]
mod fields;
#[path = "../common/waiting.rs"]
mod waiting;
mod wallets;
