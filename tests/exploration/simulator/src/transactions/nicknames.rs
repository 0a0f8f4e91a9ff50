//! Players compete for a few unique nicknames. The owner of each must be the one player who has it.

use std::time::Duration;

use flock_actix::transactions::Transact as _;
use flock_actix::{BirdRef, Flock, Hatch, Stored, species};

use super::callers::DEADLINE;
use crate::ledger;

const KIND: &str = "nickname";
const PLAYERS: u64 = 3;
const NICKNAMES: u64 = 3;

/// For a change, and for the check that follows it.
const WITHIN: Duration = Duration::from_millis(DEADLINE / 2);

#[derive(Hatch)]
pub(super) struct Player(Stored<Option<u64>>);

#[species("player", id = u64)]
impl Player {
    fn rename(&mut self, nickname: Option<u64>) -> Option<u64> {
        std::mem::replace(&mut self.0.write(), nickname)
    }

    fn nickname(&self) -> Option<u64> {
        *self.0.read()
    }
}

fn player(nest: &Flock, id: u64) -> BirdRef<Player> {
    nest.by_id(id).expect("the name is valid")
}

pub(super) async fn change(nest: Flock, random: u64) {
    let id = random % PLAYERS;
    let new = (random / PLAYERS % (NICKNAMES + 1)).checked_sub(1);
    let player = player(&nest, id);
    let change = player.transaction("rename", random.to_string(), &()).deadline(WITHIN);
    let change = change.run(async |tx| {
        let old = tx.call(player.rename(new)).await;
        tx.change_claim(KIND, old, new, id).await
    });
    let changed = change.await;
    ledger::note(nest.name(), format_args!("player {id} wants the nickname {new:?}: {changed:?}"));
    // Only the last check of a scenario must get an answer.
    let _ = check(nest).await;
}

pub(super) async fn check(nest: Flock) -> anyhow::Result<()> {
    let read = player(&nest, 0).read_transaction().deadline(WITHIN).run(async |tx| {
        let mut used = Vec::new();
        for id in 0..PLAYERS {
            used.extend(tx.call(player(&nest, id).nickname()).await.map(|it| (it, id)));
        }
        used.sort_unstable();
        let mut claimed = Vec::new();
        for nickname in 0..NICKNAMES {
            claimed.extend(tx.owner_of::<u64>(KIND, nickname).await.map(|id| (nickname, id)));
        }
        if used == claimed {
            Ok(())
        } else {
            Err(format!("{used:?} are used, {claimed:?} claimed"))
        }
    });
    if let Err(case) = read.await? {
        ledger::broken("I37", format!("of the nicknames, {case}"));
    }
    Ok(())
}
