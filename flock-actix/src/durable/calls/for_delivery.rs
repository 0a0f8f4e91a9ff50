//! The inbox, the replies and the calls of the data plane, as `durable` sees them.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, SpeciesId};

use crate::delivery::DataPlane;
use crate::delivery::bird_entry::BirdEntry;
use crate::delivery::call_info::CallInfo;
use crate::delivery::envelope::{Envelope, fail_all};
use crate::delivery::reply::ReplyTo;
use crate::delivery::species::Species;
use crate::durable::calls::admission::{Inbox, Need};
use crate::durable::calls::claims::Reply;
use crate::durable::calls::terms::{TERMS, Wrapped};
use crate::durable::outbox::attempts::{Answer, Transport};
use crate::error::CallError;

impl Inbox for BirdEntry {
    fn counts(&self) -> (usize, u32) {
        self.with(|state| (state.inbox.len(), state.withdrawals()))
    }

    #[inline]
    fn is_drained(&self) -> bool {
        self.is_asleep()
    }

    fn receipt_keys(&self) -> BTreeSet<Bytes> {
        let key_of = |envelope: &Envelope| envelope.wrapped()?.terms.receipt_key();
        self.with(|state| state.inbox.iter().filter_map(key_of).collect())
    }

    fn fail_calls(&self, need: Need, why: &dyn Display) {
        let fails = |it: &Envelope| {
            if need == Need::Row { it.info().is_call } else { it.wrapped().is_some() }
        };
        let calls = self.with(|state| state.withdraw(|inbox| inbox.take_if(fails)));
        fail_all(calls, &CallError::NotStored { reason: why.to_string() });
    }
}

impl Reply for ReplyTo {
    fn send(self, outcome: Result<Bytes, CallError>) {
        Self::send(self, outcome);
    }
}

impl Transport for DataPlane {
    fn call(self: Arc<Self>, to: &BirdName, species: SpeciesId, message: Wrapped<'_>) -> Answer {
        // The build that has stored the message may have had another wire name for its receiver.
        let is_heir =
            |it: &&Species| it.also_stored_as.iter().any(|it| SpeciesId::of(it) == species);
        let heir = self.all_species().find(is_heir).filter(|_| !self.view().is_durable(species));
        let species = heir.map_or(species, |it| SpeciesId::of(it.name));
        let info = CallInfo { made: self.hlc(), ..CallInfo::new(self.me(), species, TERMS) };
        Box::pin(self.call_encoded(
            to.as_str(),
            info,
            &message.write(),
            self.settings.call_deadline,
        ))
    }

    fn is_closed(&self) -> bool {
        Self::is_closed(self)
    }

    fn deliver_within(&self) -> Duration {
        self.settings.deliver_within
    }

    #[cfg(feature = "testing")]
    fn delivers_twice(&self) -> bool {
        self.settings.delivers_twice.load(std::sync::atomic::Ordering::Relaxed)
    }
}
