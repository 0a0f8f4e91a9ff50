//! One durable bird for each room. A room remembers who has joined it.

use std::collections::BTreeSet;

use actix::prelude::*;
use flock_actix::{Bird, ById, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

/// Adds a user to the room. The answer lists all its users. Repeating the message changes nothing,
/// so a caller may try again after any error.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<String>")]
pub struct Join(pub String);

pub struct Room {
    id: u64,
    state: Stored<State>,
}

/// What the store keeps of a room. Because of `default`, stored rooms still load after you add a
/// field.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    users: BTreeSet<String>,
}

// Declares the species: nests identify it by the name "room", and it accepts the message `Join`.
bird!(Room as "room", durable { Join });

impl Actor for Room {
    type Context = Context<Self>;
}

impl Handler<Join> for Room {
    type Result = Vec<String>;

    /// The caller gets the answer once the change is committed.
    fn handle(&mut self, Join(user): Join, _: &mut Context<Self>) -> Vec<String> {
        // Each `write` costs a commit, even if it changes nothing.
        if !self.state.read().users.contains(&user) {
            tracing::info!(room = self.id, user, "a user joins");
            self.state.write().users.insert(user);
        }
        self.state.read().users.iter().cloned().collect()
    }
}

impl Bird for Room {
    type Args = u64;

    /// Runs whenever the room wakes, moves or restarts. A new room gets the default state.
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { id, state: bird.state()? })
    }
}

/// Room 7 is the bird `room-7`. Its first call starts it, and it sleeps after an idle minute.
impl ById for Room {
    const PREFIX: &str = "room-";
}

#[cfg(test)]
mod tests {
    use flock_actix::Flock;
    use flock_actix::testing::TestFlock;

    use super::*;

    async fn join(nest: &Flock, room: u64, user: &str) -> anyhow::Result<Vec<String>> {
        Ok(nest.by_id::<Room>(room)?.send(Join(user.into())).await?)
    }

    // The nests of a `TestFlock` share a store in memory.
    #[actix::test]
    async fn a_room_keeps_its_users_when_all_nests_are_killed() -> anyhow::Result<()> {
        let mut flock = TestFlock::with(3, |nest| nest.species::<Room>()).await;
        join(flock.nest(0), 7, "ada").await?;

        flock.restart_all().await;

        assert_eq!(join(flock.nest(1), 7, "bob").await?, ["ada", "bob"]);
        assert_eq!(join(flock.nest(2), 8, "eve").await?, ["eve"]);
        Ok(())
    }

    #[actix::test]
    async fn a_room_keeps_its_users_when_its_nest_leaves() -> anyhow::Result<()> {
        let mut flock = TestFlock::with(1, |nest| nest.species::<Room>()).await;
        join(flock.nest(0), 7, "ada").await?;

        flock.start_nest("second").await;
        flock.nest(0).leave().await?;

        assert_eq!(join(flock.nest(1), 7, "bob").await?, ["ada", "bob"]);
        Ok(())
    }
}
