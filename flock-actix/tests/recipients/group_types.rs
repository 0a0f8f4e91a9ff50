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

/// Declares messages whose `rename` serde drops, or that only resemble these. `Ear` answers with their names.
macro_rules! unnamed {
    ($($name:ident: $item:item)*) => {$(
        #[derive(Default, Message, Serialize, Deserialize)]
        #[rtype(result = "String")]
        $item

        impl Handler<$name> for Ear {
            type Result = String;
            fn handle(&mut self, _: $name, _: &mut Context<Self>) -> String {
                self.0.lock().unwrap().push(stringify!($name));
                stringify!($name).into()
            }
        }
    )*};
}

#[derive(Default, Serialize, Deserialize)]
struct Author {
    name: String,
    age: u8,
}

unnamed! {
    Subject: #[serde(rename = "Topic", tag = "type")] enum Subject { #[default] Changed }
    Door: #[serde(tag = "type")] enum Door { #[default] Changed, Opened }
    Say: struct Say { text: String, #[serde(flatten)] author: Author }
    Speak: #[serde(rename = "Say")] struct Speak { text: String, #[serde(flatten)] author: Author }
    Shout: struct Shout { text: String, #[serde(flatten)] author: Author }
    Whisper: struct Whisper { text: String, to: Vec<u64>, #[serde(flatten)] author: Author }
}

#[simulated::test]
async fn a_renamed_message_with_a_tag_or_a_flattened_field_finds_its_members() {
    async fn check<Sent: Wire<Result = String> + Default, Taken: Wire>(name: &str)
    where
        Ear: Handler<Taken>,
    {
        let (flock, heard) = (TestFlock::new(2).await, Ear::default());
        join::<Taken>(flock.nest(1), &heard.clone().start());
        let group = flock.nest(0).group::<Sent>("room").unwrap();
        group.broadcast(Sent::default());
        assert_eq!(answers::<Sent>(flock.nest(0)).await, [name]);
        assert_eq!(group.call_one(Sent::default()).await.unwrap(), name);
        assert_eq!(*heard.0.lock().unwrap(), [name; 3]);
    }
    check::<Subject, Topic>("Topic").await;
    check::<Topic, Subject>("Subject").await;
    check::<Speak, Say>("Say").await;
    check::<Say, Speak>("Speak").await;
}

#[simulated::test(virtual_only)]
async fn a_message_of_another_type_reaches_nobody_and_causes_no_warning() {
    async fn check<Sent: Wire<Result = String> + Default>(prepare: fn(&TestFlock)) {
        let (flock, heard) = (TestFlock::new(2).await, Ear::default());
        let ear = heard.clone().start();
        join::<Entered>(flock.nest(1), &ear);
        join::<Topic>(flock.nest(1), &ear);
        join::<Say>(flock.nest(1), &ear);
        let group = flock.nest(0).group::<Sent>("room").unwrap();
        prepare(&flock);
        group.broadcast(Sent::default());
        assert_eq!(group.call_one(Sent::default()).await, Err(GroupError::NoMember));
        assert_eq!(*heard.0.lock().unwrap(), [""; 0]);
    }
    let log = Warnings::install();
    check::<Left>(|_| {}).await;
    check::<Door>(|_| {}).await;
    check::<Whisper>(|_| {}).await;
    // A nest that has used both types knows that neither has replaced the other.
    check::<Shout>(|flock| drop(flock.nest(0).group::<Say>("hall"))).await;
    check::<Shout>(|flock| drop(flock.nest(1).group::<Shout>("hall"))).await;
    assert_eq!(log.lines_of_this_thread(), [""; 0]);
}

#[simulated::test]
async fn nests_of_one_executable_take_no_type_for_a_renamed_one() {
    let sender = Flock::builder("test").name("sender").kill_on_drop();
    let sender = sender.form_after(std::time::Duration::ZERO).join().await.unwrap();
    let host = Flock::builder("test").name("host").seeds([seed(&sender)]).kill_on_drop();
    let host = host.join().await.unwrap();
    let ear = Ear::default().start();
    join::<Entered>(&host, &ear);
    join::<Say>(&host, &ear);
    wait_until("the nests meet", async || answers::<Entered>(&sender).await.len() == 1).await;
    assert_eq!(answers::<Shout>(&sender).await, [""; 0]);
}

mod other {
    use crate::recipients::group_types::*;

    messages! {
        Entered;
    }

    pub(super) fn join(nest: &Flock, ear: Addr<Ear>) -> Result<(), GroupError> {
        nest.group::<Entered>("room").unwrap().join(ear.recipient())
    }
}

#[simulated::test]
async fn a_group_refuses_a_second_type_of_the_same_name_unless_that_was_renamed() {
    let (flock, ear) = (TestFlock::new(1).await, Ear::default().start());
    join::<Entered>(flock.nest(0), &ear);
    let refused = other::join(flock.nest(0), ear.clone()).unwrap_err();
    assert!(refused.to_string().contains("two types of message"), "{refused}");
    join::<Arrived>(flock.nest(0), &ear);
    assert_eq!(answers::<Entered>(flock.nest(0)).await, ["Entered", "Arrived"]);
}
