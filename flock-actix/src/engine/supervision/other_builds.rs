//! Where a bird waits for another build of the program: before a message or a snapshot, and after its `hatch`.
//! `delivery/builds.rs` decides.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use flock_proto::{Event, MessageId};

use crate::base::error::CallError;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::builds::moves::{CallKey, MAX_MOVES};
use crate::cluster::delivery::builds::sample::is_readable;
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::builds::unread::{Method, Mismatch};
use crate::cluster::delivery::builds::wait::UnreadSnapshot;
use crate::cluster::delivery::envelope::EncodedCall;
use crate::cluster::delivery::orders::InstanceEnd;
use crate::engine::bird::handlers::Handlers;
use crate::engine::durability::Engine;
use crate::engine::feeds::wire::{self, FOLLOW, LOCATE};
use crate::engine::in_flight::InFlight;
use crate::engine::in_flight::foreign_fields::ForeignFields;
use crate::engine::supervision::bird_task::Restarter;

/// Whether the bird may take this message now. A typed one comes from its own build, and needs no check.
#[cold]
pub(super) fn may_take(entry: &Arc<BirdEntry>, call: &EncodedCall) -> bool {
    let is_own_species = entry
        .home
        .species(call.info.species)
        .is_some_and(|called| entry.species().is_some_and(|own| own.name == called.name));
    if !is_own_species || call.info.deadline <= entry.home.now() {
        return true;
    }
    let key = CallKey::of(entry.hash, &call.info);
    match call.info.message {
        LOCATE => true,
        FOLLOW => {
            let inner = wire::message_of_follower(&call.body);
            entry.suits_build_for(
                key,
                inner.as_ref().map(|(id, body)| (PayloadKind::Message(*id), &body[..])),
            )
        }
        _ => entry.suits_build_for(key, Engine::payload_in(call)),
    }
}

/// Returns the error of a call that has made its bird move too often, and reports it.
#[cold]
pub(super) fn refusal(
    entry: &BirdEntry,
    handlers: &Handlers,
    call: &EncodedCall,
) -> Option<CallError> {
    CallKey::of(entry.hash, &call.info).filter(|key| entry.home.builds.moves.are_used_up(*key))?;
    let why = format!(
        "its bird has moved {MAX_MOVES} times to a build that reads it, and has ended there each time \
         before it took the message. Check that build's `hatch` and `started`"
    );
    let id = match Engine::payload_in(call) {
        Some((PayloadKind::Message(id), _)) => MessageId(id),
        _ => call.info.message,
    };
    let name = handlers.with_id(id).map_or("(unknown)", |handler| handler.name);
    entry
        .home
        .note_mismatch(&Method { rules: handlers.fields, id, name }, Mismatch::of_error(&why));
    Some(CallError::NotDecodable(format!("the message wasn't handled: {why}")))
}

impl Restarter {
    /// Resolves when the bird may be restored here. Until then, the core can move it with its snapshot untouched.
    pub(super) async fn check_snapshot(&mut self) -> Result<(), InstanceEnd> {
        let entry = self.entry().clone();
        let snapshot = self.rare.as_ref().and_then(|rare| rare.snapshot.as_ref());
        let Some((snapshot, species)) = snapshot.zip(self.species()) else { return Ok(()) };
        // What an earlier build has written in another type is for `restore` to convert, unless that has failed.
        if self.rare.as_ref().is_some_and(|rare| rare.failures.is_none())
            && !entry.home.builds.has_later(self.blueprint.handlers.id)
            && !is_readable(&entry.home, species, &PayloadKind::Snapshot, &snapshot.bytes)
        {
            return Ok(());
        }
        entry.note_unread(&PayloadKind::Snapshot, || snapshot.bytes.clone(), None);
        self.unless_ended(until_suited(entry.clone())).await?;
        entry.forget_unread();
        Ok(())
    }

    /// Gives a new instance the unknown fields of its snapshot, and reports those that it can't keep. Returns whether
    /// there are any of the latter.
    pub(super) fn keep_unknown_fields(&self, in_flight: &InFlight, is_restored: bool) -> bool {
        let UnreadSnapshot { kept, lost } = self.entry().take_unread_snapshot();
        if !is_restored {
            return false;
        }
        let kept = kept.map(|unknown| Box::new(ForeignFields::new(self.entry().clone(), unknown)));
        in_flight.foreign_fields.replace(kept);
        let Some(field) = lost.first() else { return false };
        let why = format!(
            "it is restored without the field or variant `{field}` of its snapshot, which this build doesn't \
             know. If the species has removed it, add {field:?} to its `DROPPED_FIELDS`"
        );
        self.plane().nest.event(Event::StateLost { bird: self.name().clone(), why });
        true
    }
}

/// Resolves when the bird may run here with what its `hatch` has read.
pub(super) async fn until_suited(entry: Arc<BirdEntry>) {
    // The search for a better build wakes the bird's task, whose waker the entry has.
    poll_fn(|_| if entry.suits_build(None) { Poll::Ready(()) } else { Poll::Pending }).await;
}
