//! The claims that a bird owns, as a part of its record.

use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::base::codec;
use crate::durable::outbox::stored::{Outbox, OutboxMessage};

/// The wire names of the species of claims, and of the method that frees one.
const SPECIES: &str = "flock.claim";
const RELEASE: &str = "Release";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnedClaims {
    /// The text that these claims store as their owner. It distinguishes this bird from earlier and later birds with
    /// the same name.
    pub(super) owner: String,
    pub(super) names: Vec<BirdName>,
}

#[derive(Serialize, Deserialize)]
struct Release {
    owner: String,
}

pub(crate) fn is_release(message: &OutboxMessage) -> bool {
    message.species == SPECIES && message.name == RELEASE
}

impl OwnedClaims {
    /// Adds a message for each claim, which frees it unless it has another owner by then.
    pub(crate) fn release_through(self, outbox: &mut Option<Box<Outbox>>, now: i64) {
        let release = Release { owner: self.owner.clone() };
        let body = codec::encode_args(RELEASE, &release);
        let message = OutboxMessage {
            number: 0,
            species: SPECIES.into(),
            name: RELEASE.into(),
            body: body.expect("a text can be encoded"),
            sent_at: now,
            returns_as: None,
            never_gives_up: true,
            crash_marker: None,
            version: 0,
        };
        // A new outbox needs a random id. The owner's text has a random part, so its hash serves.
        let outbox = outbox.get_or_insert_with(|| Outbox::new(flock_proto::hash64(&self.owner)));
        outbox.skip_numbers(now);
        self.names.into_iter().for_each(|claim| outbox.push(claim, message.clone()));
    }
}
