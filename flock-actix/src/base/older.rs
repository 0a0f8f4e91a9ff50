//! What this crate has only for older releases. `older.rs` in `flock-proto` has the rest.
//!
//! Only the codecs use the encodings below: the rest of the crate sees typed values. The rules for a flock of several
//! releases are these:
//!
//! | release | rule | where |
//! |---|---|---|
//! | 0.1.1 | The number of links to one peer is limited. | [`MAX_DIALLED_LINKS`], [`MAX_ACCEPTED_LINKS`] |
//! | 0.1.1 | A nest answers `NotHeard` to a follower, a keyed call or a withdrawal, and relays the calls of a feed by name. | `feeds/follow_calls.rs`, `feeds/pull_server.rs`, `durable/outbox/attempts.rs` |
//! | 0.1.1 | The HTTP API lacks newer routes, parameters and figures. | `documents`, `bin/flockctl/commands/status.rs`, `inspector/birds.rs`, `inspector/report.rs` |
//! | 0.1.1 | `/api/config` repeats some settings under their former names. | `released_fields` in `api/builder/http.rs` |
//! | 0.1.2 | No bird begins to use named maps, starts a job, or sends a message that never gives up. | the callers of `Storage::nest_before_format` |
//! | 0.1.2 | The reasons for which a bird refuses a keyed call or an outbox message share codes with errors. | `Refusal` in `durable/calls/terms.rs` |
//! | 0.1.2 | A nest can't say whether it has the store, so it is asked to wake a bird that doesn't exist. | `durable/lost_store/probes.rs` |
//! | 0.1.3 | No bird begins to use a log. | `durable/logs/participant.rs` |
//! | 0.1.3 | A nest ignores the limits and pauses of jobs, so a limit key gets no queue of its own. | the users of `WITH_LIMITS` |
//! | 0.1.3 | A nest answers `NotHeard` to a waiter of `until_some`, which then polls. | `durable/calls/until_some.rs` |
//! | 0.1.3 | A nest doesn't know refused followers, so events wait for the snapshots of its followers. | `feeds/joining/admission.rs` |
//! | 0.1.4 | Transactions are refused. | `durable/transactions/coordinator.rs` |
//! | 0.1.4 | A nest can't report its load, so a caller that sheds goes by its own. | `delivery/load_reports.rs` |
//! | 0.1.5 | Transactions share no rounds. | `durable/transactions/round_entry.rs` |
//! | 0.1.6 | A nest has no recipients and no members of groups. | `delivery/recipients/sender.rs` |
//! | 0.1.7 | A nest knows no types in groups, hands no membership over, and needs a copy of a call for each member. | `delivery/recipients/groups/wire.rs` |
//!
//! A rule also holds for the releases before its own.

/// The most data links that a nest dials to one peer. Versions 0.1.0 and 0.1.1 close links beyond
/// 96, which include those that are closing or only check an address.
pub(crate) const MAX_DIALLED_LINKS: usize = 90;

/// The most data links that a nest accepts from one peer. Versions 0.1.0 and 0.1.1 dial up to 257
/// links to a peer with many workers.
pub(crate) const MAX_ACCEPTED_LINKS: usize = 288;
