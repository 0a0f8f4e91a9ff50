//! The wire names of the messages that this process has sent. A message carries only a hash of its name, so a nest
//! that lacks its method must ask the sender.

use std::sync::OnceLock;

use flock_proto::MessageId;

/// A name that finds no free place within a few steps isn't noted.
const PLACES: usize = 2048;
const STEPS: usize = 8;

/// Without a lock, because all threads look here when they send.
static NAMES: [OnceLock<(MessageId, &str)>; PLACES] = [const { OnceLock::new() }; PLACES];

#[inline]
pub(crate) fn note(id: MessageId, name: &'static str) {
    if NAMES[id.0 as usize % PLACES].get().is_none_or(|(first, _)| *first != id) {
        add(id, name);
    }
}

#[cold]
fn add(id: MessageId, name: &'static str) {
    places(id).any(|place| place.get_or_init(|| (id, name)).0 == id);
}

pub(in crate::delivery) fn of(id: MessageId) -> Option<&'static str> {
    places(id).map_while(OnceLock::get).find(|(other, _)| *other == id).map(|(_, name)| *name)
}

fn places(id: MessageId) -> impl Iterator<Item = &'static OnceLock<(MessageId, &'static str)>> {
    (0..STEPS).map(move |step| &NAMES[(id.0 as usize % PLACES + step) % PLACES])
}
