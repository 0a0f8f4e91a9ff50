//! Work that takes long.

use std::time::Duration;

use flock_actix::Builder;
use flock_actix::prelude::*;
use flock_actix::web::{Command, HttpResult};
use tokio::time::{interval, sleep};

use crate::guide::room::{Room, RoomCalls as _};

#[derive(Hatch)]
pub(super) struct Slow(Stored<u64>);

#[species("slow", id = u64)]
impl Slow {
    fn work(&mut self) {
        std::thread::sleep(Duration::from_millis(10));
        *self.0.write() += 1;
    }
}

/// Makes two calls at once, because a nest sheds the calls to birds that already have one. A single call would take the
/// place of the background load at its bird, and could be accepted every time.
pub(super) async fn work(flock: &Flock) -> HttpResult<&'static str> {
    let bird = flock.by_id::<Slow>(0)?;
    tokio::try_join!(bird.work().into_future(), bird.work().into_future())?;
    Ok("done")
}

/// Starts a nest that makes more calls than it can answer, and sheds them.
pub(super) async fn join_in_a_rush(nest: Builder) -> Flock {
    let flock = nest.shed_after(Duration::from_millis(50)).join().await.unwrap();
    let birds = Vec::from_iter((0..32).map(|id| flock.by_id::<Slow>(id).unwrap()));
    tokio::spawn(async move {
        let mut ticks = interval(Duration::from_millis(3));
        for bird in birds.into_iter().cycle() {
            ticks.tick().await;
            tokio::spawn(async move { bird.work().await });
        }
    });
    flock
}

pub(super) async fn rename(command: Command<Room, String>) -> HttpResult<bool> {
    sleep(Duration::from_millis(500)).await;
    Ok(command.bird.rename(command.user, command.body).once(command.key).await?.is_ok())
}
