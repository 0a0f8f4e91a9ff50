//! The operations, and what clients and the store say about them.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};
use serde::{Deserialize, Serialize};

use crate::list::{Sighting, View};

/// The purses with lower ids last. The others are *vouchers*, which transactions create and delete.
pub const PURSES: usize = 6;

/// Stands for the till among the ids of purses.
pub(super) const TILL: usize = 1 << 30;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// Unique in a history. It is also the key. If it is even, transactions other than transfers find their birds.
    pub id: u64,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Transfer(Transfer),
    /// A transaction that moves money to a voucher, which may be new. That claims a badge, if it is free.
    Fund {
        purse: usize,
        voucher: usize,
    },
    /// A transaction that moves all money from a voucher, and deletes it.
    Redeem {
        purse: usize,
        voucher: usize,
    },
    /// A read transaction of at least one purse.
    Audit(Vec<usize>),
    /// A keyed call.
    Append(usize),
    Read(usize),
    FreshRead(usize),
}

/// A transaction among different purses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    pub from: usize,
    pub to: usize,
    /// A purse that is only read, which makes write skew possible.
    pub consults: Option<usize>,
    /// It names only the payer, whose list also decides which purse is consulted.
    pub finds: bool,
    /// It reads its purses' rows in the view, and doesn't call a consulted purse that it has named.
    pub queries: bool,
    /// It takes a number from the till.
    pub is_numbered: bool,
    /// The payee starts a job and sends a message.
    pub has_effects: bool,
    /// The body returns `Err` after all its calls.
    pub is_declined: bool,
    /// A method of the payee panics after all other calls.
    pub panics: bool,
}

impl Operation {
    /// Operations with close ids share their vouchers.
    pub fn random(id: u64, seed: u64) -> Self {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut left: Vec<_> = (0..PURSES).collect();
        let [purse, second, third] =
            [(); 3].map(|()| left.swap_remove(random.random_range(0..left.len())));
        let voucher = PURSES + (id / 30 % 1_000) as usize + random.random_range(0..2usize);
        let action = match random.random_range(0..20) {
            0..=7 => Action::Transfer(Transfer {
                from: purse,
                to: second,
                consults: random.random_ratio(1, 3).then_some(third),
                is_numbered: random.random_ratio(1, 3),
                has_effects: random.random_ratio(1, 3),
                is_declined: random.random_ratio(1, 5),
                finds: random.random_ratio(1, 2),
                queries: id % 5 == 2,
                panics: false,
            }),
            8..=9 => Action::Fund { purse, voucher },
            10 => Action::Redeem { purse, voucher },
            11..=12 => Action::Audit(vec![purse, second, third]),
            13..=15 => Action::Append(purse),
            16..=18 => Action::Read(purse),
            _ => Action::FreshRead(purse),
        };
        Self { id, action }
    }

    /// Like [`Self::random`], but all transactions have the purse 0, and a few transfers panic.
    pub fn on_hot_purse(id: u64, seed: u64) -> Self {
        let mut operation = Self::random(id, seed);
        match &mut operation.action {
            Action::Transfer(transfer) => {
                if transfer.from != 0 && transfer.consults != Some(0) {
                    transfer.to = 0;
                }
                transfer.panics = id.is_multiple_of(23);
            }
            Action::Audit(purses) if !purses.contains(&0) => purses.push(0),
            Action::Fund { purse, .. } | Action::Redeem { purse, .. } => *purse = 0,
            _ => {}
        }
        operation
    }

    pub const fn has_key(&self) -> bool {
        !matches!(self.action, Action::Audit(_) | Action::Read(_) | Action::FreshRead(_))
    }

    /// The lasting birds to whose lists it appends, if it commits.
    pub(super) fn writes(&self) -> BTreeSet<usize> {
        match self.action {
            Action::Transfer(transfer) if !transfer.is_declined && !transfer.panics => {
                [transfer.from, transfer.to]
                    .into_iter()
                    .chain(transfer.is_numbered.then_some(TILL))
                    .collect()
            }
            Action::Fund { purse, .. } | Action::Redeem { purse, .. } | Action::Append(purse) => {
                [purse].into()
            }
            _ => BTreeSet::new(),
        }
    }
}

/// The list of each bird, before the operation has changed it.
pub(super) type Seen = Vec<(usize, View)>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Also of a transfer that was declined.
    Answered(Seen),
    /// It may have taken effect, or may still do so.
    Unknown(String),
    /// An error that no fault explains.
    Wrong(String),
}

/// One run of an operation. All times are from one clock, in any unit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    pub operation: Operation,
    pub began: u64,
    pub ended: u64,
    pub outcome: Outcome,
    /// A second instance may have run unnoticed. Even then, only an [`Action::Read`] may be stale.
    pub may_be_stale: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct History {
    /// Also the runs whose callers have died, as [`Outcome::Unknown`].
    pub records: Vec<Record>,
    /// The sum of all balances, in each sample of the view.
    pub sums: Vec<i64>,
    /// What the followers of lasting purses have seen.
    pub sightings: Vec<Sighting>,
}

/// The state of a purse.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Contents {
    pub(super) list: Vec<u64>,
    pub(super) view: View,
    pub(super) balance: i64,
    /// The lists of the vouchers that it has redeemed.
    pub(super) redeemed: Vec<u64>,
    /// The unique value that a voucher owns.
    pub(super) badge: Option<usize>,
    pub(super) redeemed_badges: u64,
}

/// Something that has left a purse.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Effect {
    pub(super) id: u64,
    /// The payee's list before the transfer. It tells most attempts apart.
    pub(super) seen: View,
    /// The key of a job, or `None` for a message.
    pub(super) job: Option<String>,
}

/// What the birds have in the end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Settled {
    pub(super) purses: BTreeMap<usize, Contents>,
    /// The id of each numbered transfer, and its number.
    pub(super) numbers: Vec<(u64, u64)>,
    pub(super) effects: Vec<Effect>,
    /// Each badge that is claimed, with its owner.
    pub(super) badges: Vec<(usize, usize)>,
}

impl Settled {
    /// How many vouchers were deleted while they owned a badge.
    pub fn deleted_owners(&self) -> u64 {
        self.purses.values().map(|purse| purse.redeemed_badges).sum()
    }
}
