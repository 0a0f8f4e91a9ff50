//! How a durable bird takes a call. A call with an idempotency key becomes a commit in these steps:
//!
//! 1. `terms`: the message is wrapped with its key. The caller repeats it until it has an answer.
//! 2. `admission`: the call waits in the inbox until the bird has looked up the key's *receipt*.
//! 3. `claims::judge`: if there is a receipt, its answer is the call's. Otherwise the call gets a
//!    *claim*, and its handler runs.
//! 4. `claims::Claimed`: writes the receipt with the handler's answer into the handler's turn, ends
//!    the turn, and holds the answer. A handler of several turns first writes one without an answer.
//! 5. `turns::machine`: seals the receipt and the handler's changes as one version. `Turns::publish`
//!    hands it on when the bird yields.
//! 6. `gate`: offers that version to the `committer`, and releases the answer once the store has it.
//!
//! The side of actix only drives these steps: 1 in `crate::calls::durable_call`, 2 in
//! `supervision::pump`, 3 in `bird::message_handler`, and 4 in `bird::gated_answers`.
//!
//! The store refuses the version if another instance has written the row since this one read it, so no
//! receipt can appear unnoticed between steps 2 and 6.
//!
//! A message from an outbox takes the same steps, with one receipt for its whole outbox. A plain call
//! has no receipt, and a fresh read makes `admission` check the row.

pub(crate) mod admission;
pub(crate) mod answers;
pub(crate) mod claims;
pub(crate) mod dispatch;
pub(crate) mod methods;
pub(crate) mod repeats;
pub(crate) mod terms;
