use flock_actix::requests::RequestError;
use flock_actix::{Hatch, species};

struct Card;

#[derive(Hatch)]
struct Board;

#[species("board")]
impl Board {
    pub fn add(&mut self, _card: Card) {}

    pub fn top(&self) -> Card {
        Card
    }

    pub fn snooze(&mut self) -> Result<(), RequestError> {
        Ok(())
    }
}

fn main() {}
