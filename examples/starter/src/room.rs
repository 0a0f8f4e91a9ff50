//! One bird for each room. A room remembers who has joined it.

use std::collections::BTreeSet;

use actix::prelude::*;
use flock_actix::{Bird, Hatching, Migrate, OnDemand, SnapshotError, Standby, bird};
use serde::{Deserialize, Serialize};

/// Adds a user to the room. The answer lists all its users.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<String>")]
pub struct Join(pub String);

pub struct Room {
    users: BTreeSet<String>,
}

// Declares the species: nests identify it by the name "room", and it accepts the message `Join`.
bird!(Room as "room", migrates { Join });

impl Actor for Room {
    type Context = Context<Self>;
}

impl Handler<Join> for Room {
    type Result = Vec<String>;

    fn handle(&mut self, Join(user): Join, _: &mut Context<Self>) -> Vec<String> {
        self.users.insert(user);
        self.users.iter().cloned().collect()
    }
}

impl Bird for Room {
    type Args = u64;

    /// Creates an empty room. This is the place to load the room's state from your database.
    async fn hatch(_id: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { users: BTreeSet::new() })
    }
}

/// The first call to a name like `room-7` starts the bird.
impl OnDemand for Room {
    fn args(name: &str) -> Option<u64> {
        name.strip_prefix("room-")?.parse().ok()
    }
}

/// A room keeps its users when it moves to another nest.
impl Migrate for Room {
    type Snapshot = BTreeSet<String>;

    /// Another nest holds a copy of the state, so killing the process loses only the last second of
    /// changes.
    const STANDBY: Standby = Standby::every(std::time::Duration::from_secs(1));

    fn snapshot(&mut self) -> Self::Snapshot {
        self.users.clone()
    }

    fn restore(
        _id: u64,
        users: Result<Self::Snapshot, SnapshotError>,
        _: &Hatching,
    ) -> anyhow::Result<Self> {
        Ok(Self { users: users? })
    }

    /// Runs when a network partition heals, if each side was running its own instance of this room.
    fn merge(&mut self, users: Self::Snapshot) {
        self.users.extend(users);
    }
}

#[cfg(test)]
mod tests {
    use flock_actix::testing::TestFlock;

    use super::*;

    #[actix::test]
    async fn a_room_keeps_its_users_when_its_nest_leaves() -> anyhow::Result<()> {
        let mut flock = TestFlock::with(1, |nest| nest.species::<Room>()).await;
        flock.nest(0).bird::<Room>("room-7")?.send(Join("ada".into())).await?;

        flock.start_nest("second").await;
        flock.nest(0).leave().await?;

        let users = flock.nest(1).bird::<Room>("room-7")?.send(Join("bob".into())).await?;
        assert_eq!(users, ["ada", "bob"]);
        Ok(())
    }
}
