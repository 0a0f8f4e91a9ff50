use super::room::{Room, RoomCalls};

use flock_actix::prelude::*;
use flock_actix::transactions::Transact;
use flock_actix::web::{Command, HttpError, HttpResult};

pub async fn buy_title(command: Command<Room, String>) -> HttpResult<()> {
    let Command { bird: room, user, body: title, key, flock, .. } = command;
    let wallet = flock.by_id::<Wallet>(&user)?;
    let purchase = wallet.transaction("buy a title", key, &title).with(&room).run(async |tx| {
        tx.call(wallet.spend(100)).await?;
        tx.call(room.rename(user.clone(), title.clone())).await
    });
    purchase.await?.map_err(|why| HttpError::new(402, why))
}

/// What a user has spent of an allowance.
#[derive(Hatch)]
pub struct Wallet(Stored<u64>);

#[species("wallet", id = String)]
impl Wallet {
    pub fn spend(&mut self, cents: u64) -> Result<(), String> {
        *self.0.write() += cents;
        if *self.0.read() > 200 { Err("too little money".into()) } else { Ok(()) }
    }
}
