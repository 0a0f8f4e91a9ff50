//! The wire names of the messages that this process has sent. A message carries only a hash of its name, so a nest
//! that lacks its method must ask the sender.

use std::sync::OnceLock;

use flock_proto::MessageId;

/// The size of the open-addressed hash table. A name that finds no free slot within `MAX_PROBES` isn't recorded.
const SLOTS: usize = 2048;
const MAX_PROBES: usize = 8;

/// The table has no lock, because every thread reads it when it sends a message.
static NAMES: [OnceLock<(MessageId, &str)>; SLOTS] = [const { OnceLock::new() }; SLOTS];

#[inline]
pub(crate) fn note(id: MessageId, name: &'static str) {
    if NAMES[id.0 as usize % SLOTS].get().is_none_or(|(first, _)| *first != id) {
        add(id, name);
    }
}

#[cold]
fn add(id: MessageId, name: &'static str) {
    probe_sequence(id).any(|slot| slot.get_or_init(|| (id, name)).0 == id);
}

pub(in crate::cluster::delivery) fn of(id: MessageId) -> Option<&'static str> {
    probe_sequence(id)
        .map_while(OnceLock::get)
        .find(|(other, _)| *other == id)
        .map(|(_, name)| *name)
}

fn probe_sequence(
    id: MessageId,
) -> impl Iterator<Item = &'static OnceLock<(MessageId, &'static str)>> {
    (0..MAX_PROBES).map(move |step| &NAMES[(id.0 as usize % SLOTS + step) % SLOTS])
}
