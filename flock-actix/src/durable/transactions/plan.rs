//! What stays the same in all attempts at a transaction: its birds and its key.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{BirdName, Hlc, MessageId, SpeciesId};
use serde::Serialize;

use crate::codec::{self, Format};
use crate::collections::sort_by;
use crate::delivery::DataPlane;
use crate::delivery::call_info::HOLD;
use crate::delivery::send::Target;
use crate::durable::calls::terms::MAX_KEY;
use crate::durable::format::receipts::CallReceipt;
use crate::durable::storage::Storage;
use crate::durable::transactions::scope;
use crate::durable::turns::Turns;
use crate::error::{CallError, TransactionRefusal};
use crate::runtime::bugs::{Bug, planted};

pub(super) struct Plan {
    pub(super) plane: Arc<DataPlane>,
    pub(super) storage: Arc<Storage>,
    /// The bird on which the transaction was begun, which keeps its key.
    pub(super) home: Named,
    /// All birds, and their names, in the order of these.
    pub(super) birds: Vec<Named>,
    pub(super) names: Arc<[BirdName]>,
    /// `None` if the transaction only reads.
    pub(super) key: Option<Key>,
    made: Hlc,
}

#[derive(Clone)]
pub(super) struct Named {
    pub(super) target: Target,
    pub(super) species: SpeciesId,
}

pub(super) struct Key {
    /// What the transaction does.
    pub(super) name: &'static str,
    pub(super) bytes: Bytes,
    request: Vec<u8>,
    pub(super) digest: u64,
}

impl Plan {
    pub(super) fn new(
        home: Named,
        mut birds: Vec<Named>,
        key: Option<Key>,
    ) -> Result<Self, CallError> {
        scope::refuse_in_body(|| TransactionRefusal::Nested)?;
        let plane = home.target.home().ok_or(CallError::Unbound)?.clone();
        let no_store = || {
            TransactionRefusal::StoreLacks(
                "this nest has no store; set one with `Builder::store`".into(),
            )
        };
        let storage = Storage::behind(&home.target).ok_or_else(no_store)?.clone();
        for bird in &birds {
            bird.target.home().ok_or(CallError::Unbound)?;
            if Storage::behind(&bird.target).is_none_or(|it| it.flock != storage.flock) {
                return Err(TransactionRefusal::OtherFlock(bird.name().as_str().into()).into());
            }
        }
        // Of two references with one name, this one must stay.
        birds.retain(|it| it.name() != home.name());
        birds.push(home.clone());
        sort_by(&mut birds, |a, b| a.name().cmp(b.name()));
        birds.dedup_by(|a, b| a.name() == b.name());
        if planted(Bug::UnorderedTakes) {
            sort_by(&mut birds, |a, b| (a.name() != home.name()).cmp(&(b.name() != home.name())));
        }

        let names = birds.iter().map(|it| it.name().clone()).collect();
        Ok(Self { made: plane.hlc(), plane, storage, home, birds, names, key })
    }

    /// All attempts count as made when the transaction began, so that none gets a bird that is stopped meanwhile.
    pub(super) fn made(&self) -> Hlc {
        if planted(Bug::RenewedTime) { self.plane.hlc() } else { self.made }
    }

    /// The one of these birds whose actor polls the transaction, if any. Once held, it would stop doing so.
    pub(super) fn running_bird(&self) -> Option<&BirdName> {
        let turns =
            Turns::current().filter(|it| Arc::ptr_eq(it.gate().storage(), &self.storage))?;
        self.names.iter().find(|it| *it == turns.gate().name())
    }

    /// The key, if this bird keeps it.
    pub(super) fn key_at(&self, bird: &BirdName) -> Option<&Key> {
        self.key.as_ref().filter(|_| bird == self.home.name())
    }
}

impl Named {
    pub(super) fn name(&self) -> &BirdName {
        self.target.name()
    }

    pub(super) fn hash(&self) -> u64 {
        self.target.hash()
    }
}

impl PartialEq for Named {
    fn eq(&self, other: &Self) -> bool {
        self.hash() == other.hash() && self.species == other.species && self.name() == other.name()
    }
}

impl Key {
    pub(super) fn new(
        name: &'static str,
        key: &[u8],
        request: &impl Serialize,
    ) -> Result<Self, CallError> {
        if !(1..=MAX_KEY).contains(&key.len()) {
            return Err(CallError::BadKey);
        }
        let encoded = codec::encode(Format::Extended, request)?;
        let digest = codec::fingerprint(request).unwrap_or_default() ^ id_of(name);
        Ok(Self { name, bytes: Bytes::copy_from_slice(key), request: encoded, digest })
    }

    /// What a repeat gets from this receipt. Its request may have gained empty fields in a deploy.
    pub(super) fn outcome(&self, receipt: &Bytes) -> Result<Bytes, CallError> {
        let first = CallReceipt::decode(receipt)?;
        let is_repeat = first.digest == self.digest
            || codec::had_digest(&self.request, &[], |it| it ^ id_of(self.name) == first.digest);
        match first.outcome {
            Some(Err(gone @ (CallError::Erased | CallError::Discarded))) => Err(gone),
            Some(outcome) if is_repeat => outcome,
            _ => Err(CallError::KeyReused),
        }
    }
}

/// Differs from the id of a method with the same name.
const fn id_of(name: &str) -> u64 {
    MessageId::of(name).0 ^ HOLD.0
}
