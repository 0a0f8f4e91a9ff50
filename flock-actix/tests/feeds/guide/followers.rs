//! Followers of the manual's board: a stream and an actor.

use std::collections::BTreeMap;

use actix::prelude::*;
use flock_actix::feeds::{Follow, Forwarding};
use flock_actix::prelude::*;

use super::board::{Board, Cards};

async fn watch(flock: &Flock) -> anyhow::Result<()> {
    let mut board = flock.by_id::<Board>(7)?.follow(Cards {}).present_as("ada", ()).await?;
    let (mut cards, mut people) = (Vec::new(), BTreeMap::new());
    while let Some(item) = board.next().await {
        match item {
            Follow::Start { snapshot, present } => (cards, people) = (snapshot, (*present).clone()),
            Follow::Event(card) => cards.push(card.to_string()),
            Follow::Presence(change) => change.apply_to(&mut people),
            Follow::End(why) => println!("the board is gone: {why}"),
        }
        println!("{cards:?} with {people:?}");
    }
    Ok(())
}

struct Badge {
    board: BirdRef<Board>,
    cards: usize,
    following: Option<Forwarding>,
}

impl Actor for Badge {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.following = Some(self.board.follow(Cards {}).forward_to(ctx.address().recipient()));
    }
}

impl Handler<Follow<Vec<String>, String>> for Badge {
    type Result = ();
    fn handle(&mut self, item: Follow<Vec<String>, String>, _: &mut Context<Self>) {
        match item {
            Follow::Start { snapshot, .. } => self.cards = snapshot.len(),
            Follow::Event(_) => self.cards += 1,
            Follow::Presence(_) | Follow::End(_) => {}
        }
    }
}
