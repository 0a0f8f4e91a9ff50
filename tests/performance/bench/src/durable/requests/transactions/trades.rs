//! Transfers and carts, and the books that they must leave.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Result, ensure};

use crate::durable::requests::scenes::{Request, Scene};

/// The last item both as a number and as text, so both sides lock it after the others.
const HOT_ITEM: u64 = 999_999;

/// More than any run sells.
pub(super) const STOCK: i64 = 1_000_000_000;
pub(super) const PRICE: i64 = 5;

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Transfer,
    Cart,
}

pub(super) enum Trade {
    /// Moves one cent. Accounts may be overdrawn.
    Transfer(Request),
    Cart(Cart),
}

/// Takes one unit of each item, charges their prices to the account, and creates the order.
pub(super) struct Cart {
    pub(super) key: String,
    pub(super) order: u64,
    pub(super) account: u64,
    /// In ascending order.
    pub(super) items: [u64; 3],
}

/// Cents or units, by id.
pub(super) type Amounts = BTreeMap<u64, i64>;

#[derive(Clone)]
pub(super) struct Books {
    pub(super) accounts: Amounts,
    pub(super) items: Amounts,
    pub(super) orders: Amounts,
}

impl Trade {
    pub(super) fn draw(kind: Kind, accounts: u64) -> Self {
        static ORDERS: AtomicU64 = AtomicU64::new(0);
        let request = Scene::Transfer.draw_among(accounts);
        match kind {
            Kind::Transfer => Self::Transfer(request),
            Kind::Cart => {
                let Request { from, to, .. } = Scene::Transfer.draw_among(cold_items(accounts));
                Self::Cart(Cart {
                    key: request.key,
                    order: ORDERS.fetch_add(1, Relaxed),
                    account: request.from,
                    items: [from.min(to), from.max(to), HOT_ITEM],
                })
            }
        }
    }
}

impl Books {
    pub(super) fn opening(accounts: u64) -> Self {
        Self {
            accounts: (0..accounts).map(|id| (id, 0)).collect(),
            items: (0..cold_items(accounts)).chain([HOT_ITEM]).map(|id| (id, STOCK)).collect(),
            orders: Amounts::new(),
        }
    }

    pub(super) fn enter(&mut self, trade: &Trade) {
        match trade {
            Trade::Transfer(request) => {
                *self.accounts.entry(request.from).or_default() -= 1;
                *self.accounts.entry(request.to).or_default() += 1;
            }
            Trade::Cart(cart) => {
                for item in cart.items {
                    *self.items.entry(item).or_default() -= 1;
                    *self.accounts.entry(cart.account).or_default() -= PRICE;
                    *self.orders.entry(cart.order).or_default() += PRICE;
                }
            }
        }
    }

    pub(super) fn check(&self, expected: &Self) -> Result<()> {
        for (what, found, expected) in [
            ("account", &self.accounts, &expected.accounts),
            ("item", &self.items, &expected.items),
            ("order", &self.orders, &expected.orders),
        ] {
            for id in found.keys().chain(expected.keys()) {
                let found = found.get(id);
                let expected = expected.get(id);
                ensure!(found == expected, "{what} {id} has {found:?}, not {expected:?}");
            }
        }
        Ok(())
    }
}

const fn cold_items(accounts: u64) -> u64 {
    accounts / 4
}
