//! The format of the frames that nests exchange. Each frame begins with two bytes: the wire version
//! and the frame's kind.
//!
//! - `control`: the frames for membership, registry, ownership and users' requests.
//! - `carried`: snapshots of birds' states, sent in hand-overs and checkpoints.
//! - `transfers`: large states, which are sent in parts.
//! - `requests`: requests to start, stop or revive birds, and their answers.
//! - `reminders`: reminders, and the frames that replicate them.
//! - `decode`: reads MessagePack, and decodes the bodies of control frames.
//! - `walk`: checks MessagePack before it is decoded.
//! - `data`: the headers of calls, casts and replies.
//! - `trace`: the trace context of a call.

mod carried;
mod control;
mod data;
mod decode;
mod reminders;
mod requests;
mod trace;
mod transfers;
mod walk;

pub use crate::wire::carried::{CarriedSnapshots, InstanceId, Saved, Snapshot, SnapshotId};
pub use crate::wire::control::{
    Acked, Card, CardsWanted, Checkpoint, Checkpointed, Depart, Ended, Forget, Frame, FrameError,
    HEADER, Header, Heartbeat, InstanceKey, JoinAck, KeptOut, Listed, MAX_HOPS, Ops, OpsWanted,
    Probe, Probed, Ready, Refused, Roster, Seal, SealPart, Suffrage, Suspected, Swim, SystemClock,
    WIRE_VERSION,
};
pub(crate) use crate::wire::control::{is_about_liveness, is_replication};
pub use crate::wire::data::{CallHead, CallId, CallKind, Course, DataFrame, HeadError, ReplyHead};
pub use crate::wire::reminders::{
    ReminderEntry, ReminderValue, Reminders, RemindersDigest, RemindersWanted,
};
pub use crate::wire::requests::{
    Action, Claimed, Claims, Delegated, Executed, FirstCall, Outcome, Request, Requests, Response,
    Responses,
};
pub use crate::wire::trace::TraceContext;
pub use crate::wire::transfers::{TransferAck, TransferEnd, TransferPart};
pub use crate::wire::walk::{MAX_DEPTH, MAX_VALUES, check_payload};
