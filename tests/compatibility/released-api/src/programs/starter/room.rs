//! One durable bird for each room. A room remembers who has joined it.

use std::collections::BTreeSet;

use flock_actix::prelude::*;
use serde::{Deserialize, Serialize};

/// Flock fills the fields whenever the room wakes, moves or restarts.
#[derive(Hatch)]
pub struct Room {
    #[hatch(id)]
    id: u64,
    /// As last committed, or the default for a new room.
    state: Stored<State>,
}

/// What the store keeps of a room, by the names of these fields. Give a field that you add later
/// `#[serde(default)]`, and one that you rename `#[serde(rename = "its old name")]`.
#[derive(Default, Serialize, Deserialize)]
struct State {
    users: BTreeSet<String>,
}

// Room 7 is the bird `room-7`. Its first call starts it, and it sleeps after an idle minute. Each
// method in this block is a message, which callers send through the trait `RoomCalls`.
#[species("room", id = u64)]
impl Room {
    /// Adds a user, and lists all users once that is committed. Repeating the call changes nothing, so
    /// a caller may try again after any error.
    #[message(transparent)] // sends `user` without its name; remove this to add arguments
    pub fn join(&mut self, user: String) -> Vec<String> {
        // Each `write` costs a commit, even if it changes nothing.
        if !self.state.read().users.contains(&user) {
            tracing::info!(room = self.id, user, "a user joins");
            self.state.write().users.insert(user);
        }
        self.state.read().users.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use flock_actix::testing::TestFlock;

    use super::*;

    async fn join(nest: &Flock, room: u64, user: &str) -> anyhow::Result<Vec<String>> {
        Ok(nest.by_id::<Room>(room)?.join(user.into()).await?)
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
