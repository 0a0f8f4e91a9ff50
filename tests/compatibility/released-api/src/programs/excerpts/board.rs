//! The bird of `docs/durable/feeds.md`.

use flock_actix::prelude::*;

#[derive(Hatch)]
pub struct Board {
    cards: Stored<Vec<String>>,
    feed: Feed<Self>,
}

impl Publishes for Board {
    type Event = String; // a new card; use an enum for several kinds of event
    type Presence = (); // a value for each person, such as a colour
}

#[species("board", id = u64)]
impl Board {
    pub fn add_card(&mut self, card: String) {
        self.feed.publish(&card); // goes out once the card is on disk
        self.cards.write().push(card);
    }

    #[message(type = Cards)]
    pub fn cards(&self) -> Vec<String> {
        self.cards.read().clone()
    }
}
