//! Several types of message in one group.

use std::sync::{Arc, Mutex};

use actix::prelude::*;
use flock_actix::birds::{Bird, Hatching, Wire};
use flock_actix::groups::{BirdGroups, GroupError};
use flock_actix::testing::TestFlock;
use flock_actix::{Flock, bird};
use serde::{Deserialize, Serialize};

use crate::common::*;

/// Declares messages that all read each other's payloads. `Ear` notes their names, and `Owl` answers with them.
macro_rules! messages {
    ($($(#[$serde:meta])* $name:ident;)*) => {$(
        #[derive(Default, Message, Serialize, Deserialize)]
        #[rtype(result = "String")]
        $(#[$serde])*
        struct $name {
            user: String,
            #[serde(default)]
            colour: Option<u8>,
        }

        impl Handler<$name> for Ear {
            type Result = String;
            fn handle(&mut self, _: $name, _: &mut Context<Self>) -> String {
                self.0.lock().unwrap().push(stringify!($name));
                stringify!($name).into()
            }
        }
    )*};
}

messages! {
    Entered;
    Left;
    #[serde(rename = "Entered")] Arrived;
    Joined;
}

/// serde gives these no name.
macro_rules! tagged {
    ($($name:ident),*) => {$(
        #[derive(Default, Message, Serialize, Deserialize)]
        #[rtype(result = "String")]
        #[serde(tag = "type")]
        enum $name {
            #[default]
            Changed,
        }

        impl Handler<$name> for Ear {
            type Result = String;
            fn handle(&mut self, _: $name, _: &mut Context<Self>) -> String {
                self.0.lock().unwrap().push(stringify!($name));
                stringify!($name).into()
            }
        }
    )*};
}

tagged!(Topic, Title);

#[derive(Clone, Default)]
struct Ear(Arc<Mutex<Vec<&'static str>>>);

impl Actor for Ear {
    type Context = Context<Self>;
}

/// Its build has renamed `Entered`.
struct Owl(BirdGroups);

bird!(Owl as "owl" { Joined as "Joined" alias "Entered" });

impl Actor for Owl {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.0.join::<Joined>("room", ctx).unwrap();
    }
}

impl Bird for Owl {
    type Args = ();
    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.groups()))
    }
}

impl Handler<Joined> for Owl {
    type Result = String;
    fn handle(&mut self, _: Joined, _: &mut Context<Self>) -> String {
        "the owl".into()
    }
}

fn join<M: Wire>(nest: &Flock, ear: &Addr<Ear>)
where
    Ear: Handler<M>,
{
    nest.group::<M>("room").unwrap().join(ear.clone().recipient()).unwrap();
}

async fn answers<M: Wire<Result = String> + Default>(nest: &Flock) -> Vec<String> {
    let all = nest.group("room").unwrap().call_all(M::default()).await.unwrap();
    all.members.into_iter().map(|(_, answer)| answer.unwrap()).collect()
}

#[simulated::test]
async fn a_message_reaches_only_the_members_of_its_type() {
    async fn check<M: Wire<Result = String> + Default>(nest: &Flock, heard: &Ear, name: &str) {
        let group = nest.group::<M>("room").unwrap();
        assert_eq!(group.members().await.unwrap().len(), 2);
        group.broadcast(M::default());
        assert_eq!(answers::<M>(nest).await, [name; 2]);
        for _ in 0..4 {
            assert_eq!(group.call_one(M::default()).await.unwrap(), name);
        }
        assert_eq!(std::mem::take(&mut *heard.0.lock().unwrap()), [name; 8]);
    }
    let (flock, heard) = (TestFlock::new(2).await, Ear::default());
    for nest in flock.nests() {
        let ear = heard.clone().start();
        join::<Entered>(nest, &ear);
        join::<Left>(nest, &ear);
        join::<Topic>(nest, &ear);
        join::<Title>(nest, &ear);
    }
    check::<Entered>(flock.nest(0), &heard, "Entered").await;
    check::<Left>(flock.nest(0), &heard, "Left").await;
    check::<Topic>(flock.nest(0), &heard, "Topic").await;
}

#[simulated::test]
async fn a_renamed_message_finds_its_members_by_the_name_of_serde_or_by_an_alias() {
    let mut flock = TestFlock::new(3).await;
    flock.deploy(2, |nest| nest.species::<Owl>()).await;
    join::<Entered>(flock.nest(0), &Ear::default().start());
    join::<Arrived>(flock.nest(1), &Ear::default().start());
    flock.nest(2).start::<Owl>("owl", ()).await.unwrap();
    let all = ["Entered", "Arrived", "the owl"];
    assert_eq!(answers::<Entered>(flock.nest(0)).await, all);
    assert_eq!(answers::<Arrived>(flock.nest(1)).await, all);
    assert_eq!(answers::<Joined>(flock.nest(2)).await, all);
}

#[simulated::test(virtual_only)]
async fn a_nest_warns_once_of_a_type_that_it_does_not_know_and_of_two_types_with_one_name() {
    let log = Warnings::install();
    let count = |words| log.lines_of_this_thread().iter().filter(|it| it.contains(words)).count();
    let (flock, ear) = (TestFlock::new(2).await, Ear::default().start());
    join::<Entered>(flock.nest(1), &ear);
    flock.nest(1).group::<Left>("room").unwrap();
    for _ in 0..2 {
        flock.nest(0).group("room").unwrap().broadcast(Left::default());
        flock.nest(0).group("room").unwrap().broadcast(Joined::default());
    }
    let unknown = flock.nest(0).group("room").unwrap().call_one(Joined::default());
    assert_eq!(unknown.await, Err(GroupError::NoMember));
    assert_eq!([count("takes `Joined`"), count("takes `Left`"), count("two types")], [1, 0, 0]);
    join::<Arrived>(flock.nest(1), &ear);
    assert_eq!(count("two types of message with the name `Entered`"), 1);
}
