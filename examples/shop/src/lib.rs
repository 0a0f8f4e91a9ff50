//! A ticket shop.
//!
//! - `show`, `order`, `customer`, `office`: the birds.
//! - `lists`: the view of tickets, and the revenue in SQL.
//! - `provider`: the jobs that charge, refund and mail.
//! - `refusal`: why a bird says no.
//! - `api`: the HTTP handlers. `pages`: the files for the browser.
//! - `sandbox`: a flaky provider, in place of a real one.

pub mod api;
pub mod customer;
pub mod lists;
pub mod office;
pub mod order;
pub mod pages;
pub mod provider;
pub mod refusal;
pub mod sandbox;
pub mod show;

use flock_actix::Builder;
use uuid::Uuid;

/// Adds the shop's species and views to a nest.
pub fn describe(nest: Builder, provider: provider::Provider) -> Builder {
    nest.species::<show::Show>()
        .species::<order::Order>()
        .species::<customer::Customer>()
        .species::<office::Office>()
        .view::<lists::Ticket>()
        .data(provider)
}

/// An id that nobody can guess, so it also serves as a secret.
pub fn random_id() -> Uuid {
    uuid::Builder::from_random_bytes(rand::random()).into_uuid()
}
