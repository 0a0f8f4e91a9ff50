//! How a durable bird takes a call. A keyed call becomes a commit in these steps:
//!
//! 1. `terms`: the caller has wrapped the message with its key, and repeats it until it has an answer.
//! 2. `admission`: the call waits in the inbox until the bird has looked up the key's *receipt*.
//! 3. `claims::judge`: if there is a receipt, its answer is the call's. Otherwise the call gets a
//!    *claim*, and its handler runs.
//! 4. `claims::Claimed`: writes the receipt with the handler's answer into the handler's turn, ends
//!    the turn, and holds the answer.
//! 5. `turns::machine`: seals the receipt and the handler's changes as one version.
//! 6. `gate`: offers that version to the `committer`, and releases the answer once the store has it.
//!
//! The store refuses the version if another instance has written the row since this one read it, so no
//! receipt can appear unnoticed between steps 2 and 6.
//!
//! A message from an outbox takes the same steps, with one receipt for its whole outbox. A plain call
//! has no receipt, and a fresh read makes `admission` check the row.

pub(crate) mod admission;
pub(crate) mod claims;
pub(crate) mod terms;
