//! Birds whose name is a prefix and an id.

use std::fmt;
use std::str::FromStr;

use actix::prelude::*;
use flock_actix::birds::{ById, NameError};
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

/// Asks a bird for the id that it has hatched with.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "String")]
struct Who;

macro_rules! species {
    ($bird:ident, $id:ty, $prefix:literal) => {
        struct $bird($id);

        bird!($bird { Who });

        impl Actor for $bird {
            type Context = Context<Self>;
        }

        impl Bird for $bird {
            type Args = $id;
            async fn hatch(id: $id, _: &Hatching) -> anyhow::Result<Self> {
                Ok(Self(id))
            }
        }

        impl ById for $bird {
            const PREFIX: &str = $prefix;
        }

        impl Handler<Who> for $bird {
            type Result = String;
            fn handle(&mut self, _: Who, _: &mut Context<Self>) -> String {
                self.0.to_string()
            }
        }
    };
}

species!(Room, u64, "room-");
species!(User, String, "user-");
species!(Device, Serial, "device-");

/// Like a UUID, it is parsed in either case, and written in lower case. Parsing also trims it.
#[derive(Serialize, Deserialize)]
struct Serial(String);

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Serial {
    type Err = ();
    fn from_str(text: &str) -> Result<Self, ()> {
        text.is_ascii().then(|| Self(text.trim().to_lowercase())).ok_or(())
    }
}

async fn nests(count: usize) -> TestFlock {
    TestFlock::with(count, |nest| nest.species::<Room>().species::<User>().species::<Device>())
        .await
}

#[simulated::test]
async fn an_id_has_one_bird_and_other_spellings_start_none() {
    let flock = nests(2).await;
    for nest in flock.nests() {
        let room = nest.by_id::<Room>(7).expect("a name");
        assert_eq!(room.name().as_str(), "room-7");
        assert_eq!(room.send(Who).await.as_deref(), Ok("7"));
        for name in ["room-07", "room-+7", "room-7 ", "room-", "7", "Room-7"] {
            let other = nest.bird::<Room>(name).expect("a name");
            assert_eq!(other.send(Who).await, Err(CallError::NoSuchBird), "{name}");
        }
        for name in ["device-AB", "device-ab "] {
            let other = nest.bird::<Device>(name).expect("a name");
            assert_eq!(other.send(Who).await, Err(CallError::NoSuchBird), "{name}");
        }
    }
}

#[simulated::test]
async fn an_id_may_be_owned_or_borrowed() {
    let flock = nests(1).await;
    let (nest, ada) = (flock.nest(0), String::from("ada"));
    for user in [nest.by_id::<User>("ada"), nest.by_id::<User>(&ada), nest.by_id::<User>(ada)] {
        assert_eq!(user.expect("a name").send(Who).await.as_deref(), Ok("ada"));
    }
    let serial = Serial("ab".into());
    let device = nest.by_id::<Device>(&serial).expect("a name");
    assert_eq!(device.send(Who).await, Ok(serial.0));
}

#[simulated::test]
async fn an_id_without_a_name_of_its_own_is_an_error() {
    let flock = nests(1).await;
    let nest: &Flock = flock.nest(0);
    for serial in ["AB", "ab ", "ä"] {
        let device = nest.by_id::<Device>(Serial(serial.into()));
        assert_eq!(device.err(), Some(NameError::UnstableId), "{serial}");
    }
    assert_eq!(nest.by_id::<User>("a\n").err(), Some(NameError::Control('\n')));
    assert_eq!(nest.by_id::<User>("a".repeat(251)).err(), Some(NameError::TooLong(256)));
}
