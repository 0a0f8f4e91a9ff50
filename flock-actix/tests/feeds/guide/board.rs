// The first example of docs/build/feeds.md, which its later examples include.

use actix::prelude::*;
use flock_actix::{Bird, ById, Feed, Hatching, Publishes, Stored, bird};
use serde::{Deserialize, Serialize};

struct Board { cards: Stored<Vec<String>>, feed: Feed<Self> }

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct AddCard(String);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<String>")]
struct Cards;

bird!(Board as "board", durable { AddCard, Cards });

impl Publishes for Board {
    type Event = String; // a new card; use an enum for several kinds of event
    type Presence = ();  // a value for each person, such as a colour
}

impl Bird for Board {
    type Args = u64;
    async fn hatch(_id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Board { cards: bird.state()?, feed: bird.feed()? })
    }
}

impl Handler<AddCard> for Board {
    type Result = ();
    fn handle(&mut self, AddCard(card): AddCard, _: &mut Context<Self>) {
        self.feed.publish(&card); // goes out once the card is on disk
        self.cards.write().push(card);
    }
}

impl Handler<Cards> for Board {
    type Result = Vec<String>;
    fn handle(&mut self, _: Cards, _: &mut Context<Self>) -> Vec<String> {
        self.cards.read().clone()
    }
}

impl Actor for Board { type Context = Context<Self>; }
impl ById for Board { const PREFIX: &str = "board-"; }
