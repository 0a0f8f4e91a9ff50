//! Transactions: several durable birds change together, or not at all.
//!
//! Begin with [`Transact::transaction`]. The guide is `docs/durable/transactions.md` in the repository.
//!
//! # Fields that aren't stored
//!
//! To undo a change to a field that isn't stored, Flock restarts the bird. A method with `&self` causes no restart if
//! each such field is `Copy`, or consists of numbers, strings and standard collections. Any other type might hide a
//! `Cell` or a `Mutex`. A `read_transaction` that ends normally restarts no bird.

pub use crate::base::error::{Taken, TransactionRefusal};
pub use crate::durable::transactions::body::Transaction;
pub use crate::durable::transactions::builder::{Transact, TransactionBuilder};
pub use crate::durable::unique_values::owner::{ClaimOwner, FromOwner};
