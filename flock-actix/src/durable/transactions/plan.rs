//! What an attempt at a transaction begins with: its birds and its key.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{BirdName, Hlc, MessageId, Needs, SpeciesId};
use serde::Serialize;

use crate::base::codec;
use crate::base::codec::ShortForm;
use crate::base::collections::sort_by;
use crate::base::error::{CallError, TransactionRefusal};
use crate::base::runtime::bugs::{Bug, planted};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::HOLD;
use crate::cluster::delivery::send::Target;
use crate::durable::calls::terms::MAX_KEY;
use crate::durable::format::receipts::{CallReceipt, ShortFormsReceipt};
use crate::durable::storage::Storage;
use crate::durable::transactions::limits::MAX_BIRDS;
use crate::durable::turns::Turns;
use crate::engine::calls::restriction;

#[derive(Clone)]
pub(super) struct Plan {
    pub(super) plane: Arc<DataPlane>,
    pub(super) storage: Arc<Storage>,
    /// The bird on which the transaction was begun, which keeps its key.
    pub(super) home: BirdTarget,
    /// All birds and their names, both sorted by name.
    pub(super) birds: Vec<BirdTarget>,
    pub(super) names: Arc<[BirdName]>,
    /// Those among them that earlier attempts have found, the latest first.
    learned: Vec<BirdTarget>,
    /// `None` if the transaction only reads.
    pub(super) key: Option<Key>,
    began_at: Hlc,
}

#[derive(Clone)]
pub(super) struct BirdTarget {
    pub(super) target: Target,
    pub(super) species: SpeciesId,
}

#[derive(Clone)]
pub(super) struct Key {
    /// What the transaction does.
    pub(super) name: &'static str,
    pub(super) bytes: Bytes,
    request: Vec<u8>,
    pub(super) digest: u64,
}

impl Plan {
    pub(super) fn new(
        home: BirdTarget,
        mut birds: Vec<BirdTarget>,
        key: Option<Key>,
    ) -> Result<Self, CallError> {
        restriction::refuse(|| TransactionRefusal::Nested)?;
        let plane = home.target.home().ok_or(CallError::Unbound)?.clone();
        let no_store = || {
            TransactionRefusal::StoreLacks(
                "this nest has no store; set one with `Builder::store`".into(),
            )
        };
        let storage = Storage::of_bird(&home.target).ok_or_else(no_store)?.clone();
        birds.iter().try_for_each(|bird| bird.check_flock(&storage))?;
        // Of two references with one name, this one must stay.
        birds.retain(|bird| bird.name() != home.name());
        birds.push(home.clone());
        sort_by(&mut birds, |a, b| a.name().cmp(b.name()));
        birds.dedup_by(|a, b| a.name() == b.name());
        if planted(Bug::UnorderedTakes) {
            sort_by(&mut birds, |a, b| (a.name() != home.name()).cmp(&(b.name() != home.name())));
        }

        let names = birds.iter().map(|bird| bird.name().clone()).collect();
        Ok(Self {
            began_at: plane.hlc(),
            plane,
            storage,
            home,
            birds,
            names,
            learned: Vec::new(),
            key,
        })
    }

    /// Adds the birds that an attempt has found. Beyond the limit, those of earlier attempts give way.
    pub(super) fn learn(&self, mut found: Vec<BirdTarget>) -> Option<Self> {
        if found.iter().all(|bird| self.learned.contains(bird)) {
            return None;
        }
        for bird in &self.learned {
            if found.iter().all(|other| other.name() != bird.name()) {
                found.push(bird.clone());
            }
        }
        found.truncate(self.room_for_found());
        Some(self.with_learned(found))
    }

    /// Leaves only the named birds. `None` if there are no others.
    pub(super) fn without_found_birds(&self) -> Option<Self> {
        (!self.learned.is_empty()).then(|| self.with_learned(Vec::new()))
    }

    fn with_learned(&self, learned: Vec<BirdTarget>) -> Self {
        let named = self.birds.iter().filter(|bird| !self.learned.contains(bird));
        let mut birds = Vec::from_iter(named.chain(&learned).cloned());
        sort_by(&mut birds, |a, b| a.name().cmp(b.name()));
        let names = birds.iter().map(|bird| bird.name().clone()).collect();
        Self { birds, names, learned, ..self.clone() }
    }

    /// Whether the program has named this bird.
    pub(super) fn was_named(&self, bird: &BirdName) -> bool {
        self.names.contains(bird) && self.learned.iter().all(|learned| learned.name() != bird)
    }

    pub(super) const fn room_for_found(&self) -> usize {
        MAX_BIRDS.saturating_sub(self.birds.len() - self.learned.len())
    }

    /// When the transaction began. Every attempt sends this time with its requests, so that no attempt starts a bird
    /// again that was stopped since.
    pub(super) fn began_at(&self) -> Hlc {
        if planted(Bug::RenewedTime) { self.plane.hlc() } else { self.began_at }
    }

    /// Fails if the actor of one of these birds polls the transaction. Once held, it would stop doing so.
    pub(super) fn refuse_own_bird(&self, birds: &[BirdName]) -> Result<(), TransactionRefusal> {
        let turns =
            Turns::current().filter(|turns| Arc::ptr_eq(turns.gate().storage(), &self.storage));
        let own = turns.and_then(|turns| birds.iter().find(|bird| *bird == turns.gate().name()));
        own.map_or(Ok(()), |bird| Err(TransactionRefusal::OwnBird(bird.as_str().into())))
    }

    /// Whether no nest can run one of the plan's birds, or one of these.
    pub(super) fn lacks_nest(&self, found: &[BirdTarget]) -> bool {
        let view = self.plane.view();
        let mut birds = self.birds.iter().chain(found);
        birds.any(|bird| view.runner(bird.hash(), Needs::of(bird.species)).is_none())
    }

    /// The key, if this bird keeps it.
    pub(super) fn key_at(&self, bird: &BirdName) -> Option<&Key> {
        self.key.as_ref().filter(|_| bird == self.home.name())
    }
}

impl BirdTarget {
    pub(super) fn check_flock(&self, storage: &Storage) -> Result<(), CallError> {
        self.target.home().ok_or(CallError::Unbound)?;
        if Storage::of_bird(&self.target).is_none_or(|own| own.flock != storage.flock) {
            return Err(TransactionRefusal::OtherFlock(self.name().as_str().into()).into());
        }
        Ok(())
    }

    pub(super) fn name(&self) -> &BirdName {
        self.target.name()
    }

    pub(super) fn hash(&self) -> u64 {
        self.target.hash()
    }
}

impl PartialEq for BirdTarget {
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
        let encoded = codec::encode(request)?;
        let digest = codec::fingerprint(request).unwrap_or_default() ^ id_of(name);
        Ok(Self { name, bytes: Bytes::copy_from_slice(key), request: encoded, digest })
    }

    /// The receipt by which a build recognises the request if it lacks some of its empty fields. `None` if it has none.
    pub(super) fn short_form(&self) -> Option<ShortFormsReceipt> {
        let short = ShortForm::of(&self.request).filter(|short| !short.empty_fields.is_empty())?;
        let digests =
            [short.rest ^ id_of(self.name)].into_iter().chain(short.empty_fields).collect();
        Some(ShortFormsReceipt { of: self.digest, digests })
    }

    /// Whether the first request, with this receipt and [`Self::short_form`], only had further empty fields.
    pub(super) fn precedes(&self, receipt: &Bytes, short_form: &[u8]) -> bool {
        let is_of_first = |stored: &ShortFormsReceipt| {
            CallReceipt::decode(receipt).is_ok_and(|first| first.digest == stored.of)
        };
        let stored = ShortFormsReceipt::decode(short_form).filter(is_of_first);
        let first = stored.and_then(|stored| {
            let (rest, empty_fields) = stored.digests.split_first()?;
            Some(ShortForm { rest: rest ^ id_of(self.name), empty_fields: empty_fields.to_vec() })
        });
        ShortForm::of(&self.request).zip(first).is_some_and(|(own, first)| own.precedes(&first))
    }

    /// What a repeat gets from this receipt. Its request may have gained empty fields in a deploy.
    pub(super) fn outcome(&self, receipt: &Bytes) -> Result<Bytes, CallError> {
        let first = CallReceipt::decode(receipt)?;
        let is_repeat = first.digest == self.digest
            || codec::had_digest(&self.request, &[], |earlier| {
                earlier ^ id_of(self.name) == first.digest
            });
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
