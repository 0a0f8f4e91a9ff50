//! A show: who has which seat. Browsers follow it for the seat map.

use std::collections::{BTreeMap, BTreeSet};

use flock_actix::birds::{Gone, Hatching};
use flock_actix::prelude::*;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The hall has 8 rows of 12.
pub const SEATS: u8 = 96;

#[derive(Serialize)]
pub struct Listing {
    pub title: &'static str,
    pub time: &'static str,
    pub cents: u32,
}

/// A show's id is its place in this list.
pub static PROGRAMME: [Listing; 3] = [
    Listing { title: "The Seagull", time: "Friday 19:30", cents: 2800 },
    Listing { title: "Swan Lake", time: "Saturday 20:00", cents: 4500 },
    Listing { title: "The Firebird", time: "Sunday 16:00", cents: 3400 },
];

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Seat {
    Free,
    Held,
    Sold,
}

#[derive(Hatch)]
pub struct Show {
    /// The seats that aren't free, each with its order.
    taken: StoredMap<u8, (Seat, Uuid)>,
    feed: Feed<Self>,
}

impl Publishes for Show {
    type Event = BTreeMap<u8, Seat>;
    type Presence = ();
}

#[species("show", id = usize)]
impl Show {
    async fn hatch(id: usize, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id < PROGRAMME.len(), Gone);
        Self::fill(id, bird)
    }

    #[message(type = SeatMap)]
    pub fn seat_map(&self) -> BTreeMap<u8, Seat> {
        self.taken.read().iter().map(|(&number, &(seat, _))| (number, seat)).collect()
    }

    /// Holds all these seats, or none.
    #[message(type = Hold)]
    pub fn hold(&mut self, order: Uuid, seats: BTreeSet<u8>) -> bool {
        let are_free = seats.iter().all(|number| !self.taken.read().contains_key(number));
        if are_free {
            self.set(seats, Seat::Held, order);
        }
        are_free
    }

    /// Sells or frees the seats that this order holds.
    #[message(type = Settle)]
    pub fn settle(&mut self, order: Uuid, to: Seat) {
        let mut held = self.taken.read().clone();
        held.retain(|_, entry| *entry == (Seat::Held, order));
        self.set(held.into_keys().collect(), to, order);
    }
}

impl Show {
    fn set(&mut self, seats: BTreeSet<u8>, to: Seat, order: Uuid) {
        self.feed.publish(&seats.iter().map(|&number| (number, to)).collect());
        for number in seats {
            match to {
                Seat::Free => self.taken.remove(&number),
                _ => self.taken.insert(number, (to, order)),
            };
        }
    }
}
