use flock_actix::{Hatch, RequestError, species};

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
