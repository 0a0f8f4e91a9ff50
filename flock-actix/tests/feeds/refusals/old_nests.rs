//! The calls of a follower on a nest of version 0.1.2 or 0.1.3, made by hand.

use actix::prelude::*;
use flock_actix::birds::Hears;
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::bench::{bird_on, soon};
use crate::refusals::clubs::{Act, Enter, EnterLate, Tent};
use crate::refusals::{act, ban, enter, flock, items, say};

type Session = (u64, u64);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<Accepted, Refusal>")]
struct FollowCall {
    bird: String,
    message: u64,
    body: ByteBuf,
    ticket: u64,
    presence: Option<Presence>,
}

#[derive(Serialize, Deserialize)]
struct Presence {
    name: String,
    value: ByteBuf,
    since: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Accepted {
    session: Session,
    snapshot: ByteBuf,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Refusal {
    NotHeard,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Option<Vec<(u64, Vec<Item>)>>")]
struct Pull(Session, u64);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Item {
    Opened(Session, Record),
    Joined(u64),
    Closed,
    Stopped,
    #[serde(rename = "r")]
    Record(Record),
}

#[derive(Debug, Serialize, Deserialize)]
enum Record {
    #[serde(rename = "e")]
    Event(ByteBuf),
    #[serde(rename = "p")]
    Presence { joined: std::collections::BTreeMap<String, ByteBuf> },
}

struct OldTent;
bird!(OldTent as "tent" { FollowCall as "flock.follow" });

struct PullServer;
bird!(PullServer as "flock.feeds" { Pull as "flock.pull" });

macro_rules! never_hatches {
    ($($bird:ty: $message:ty),*) => {$(
        impl Actor for $bird {
            type Context = Context<Self>;
        }

        impl Bird for $bird {
            type Args = ();

            async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
                anyhow::bail!("no nest has this build")
            }
        }

        impl Handler<$message> for $bird {
            type Result = MessageResult<$message>;

            fn handle(&mut self, _: $message, _: &mut Context<Self>) -> Self::Result {
                unreachable!("it never hatches")
            }
        }
    )*};
}

never_hatches!(OldTent: FollowCall, PullServer: Pull);

/// Nest 1, as it calls a tent on nest 0.
struct OldNest {
    tent: BirdRef<OldTent>,
    server: BirdRef<PullServer>,
    batches: u64,
}

impl OldNest {
    fn new(flock: &TestFlock, tent: &BirdRef<Tent>) -> Self {
        let name = tent.name().as_str();
        let nest = flock.nest(1);
        Self { tent: nest.bird(name).unwrap(), server: nest.bird(name).unwrap(), batches: 0 }
    }

    async fn follow(&self, message: u64, body: &[u8], ticket: u64) -> Result<Accepted, CallError> {
        let presence =
            Some(Presence { name: "bob".into(), value: ByteBuf::from(*b"\xa2in"), since: 1 });
        let bird = self.tent.name().to_string();
        let call = FollowCall { bird, message, body: ByteBuf::from(body), ticket, presence };
        soon(self.tent.send(call)).await.map(Result::unwrap)
    }

    /// Pulls until nothing comes.
    async fn pull(&mut self, session: Session) -> Vec<String> {
        let mut items = Vec::new();
        while let Some(batch) = self.server.send(Pull(session, self.batches)).await.unwrap() {
            self.batches += 1;
            if batch.is_empty() {
                break;
            }
            items.extend(batch.into_iter().flat_map(|(_, items)| items).map(|item| match item {
                Item::Opened(_, Record::Presence { joined }) => {
                    format!("opened with {}", joined.len())
                }
                Item::Record(Record::Presence { joined }) => format!("{} present", joined.len()),
                Item::Record(Record::Event(_)) => "event".into(),
                other => format!("{other:?}"),
            }));
        }
        items
    }
}

const ENTER: u64 = <Tent as Hears<Enter>>::ID.0;
const BOB: &[u8] = b"\x81\xa4name\xa3bob";

#[simulated::test]
async fn a_removed_guest_on_an_old_nest_gets_the_error_and_then_the_end() {
    let flock = flock(2).await;
    let tent = bird_on::<Tent>(&flock, 0);
    let [mut ada] = enter([(&tent[0], "ada")]).await;
    let mut old = OldNest::new(&flock, &tent[0]);
    let session = old.follow(ENTER, BOB, 1).await.unwrap().session;
    assert_eq!(old.pull(session).await, ["opened with 1", "Joined(1)", "1 present"]);

    act(&tent[0], [say("secret"), ban("bob")]).await.unwrap();
    let refused = old.follow(ENTER, BOB, 2).await.unwrap();
    act(&tent[0], [say("another secret")]).await.unwrap();
    assert!(refused.snapshot.ends_with(b"bob is banned") && refused.session == session);
    assert_eq!(old.pull(session).await, ["Closed", "opened with 0", "Joined(2)", "Stopped"]);
    let seen = items(&mut ada).await;
    assert_eq!(seen[..2], ["+bob=in", "start"]);
    assert!(!seen[2..].iter().any(|line| line.contains("bob")), "{seen:?}");
}

#[simulated::test]
async fn a_slow_refusal_ends_the_follower_of_an_old_nest_with_an_error() {
    let flock = flock(2).await;
    let tent = bird_on::<Tent>(&flock, 0);
    act(&tent[0], [ban("bob")]).await.unwrap();
    let [mut ada] = enter([(&tent[0], "ada")]).await;
    let old = OldNest::new(&flock, &tent[0]);
    let refused = old.follow(<Tent as Hears<EnterLate>>::ID.0, b"\xa3bob", 1).await;
    assert!(matches!(refused, Err(CallError::NotDecodable(_))), "{refused:?}");
    assert_eq!(items(&mut ada).await, [""; 0]);
}

#[simulated::test]
async fn an_old_nest_gets_no_private_event_and_its_followers_go_on() {
    let flock = flock(2).await;
    let tent = bird_on::<Tent>(&flock, 0);
    let mut bob = soon(tent[0].follow(Enter { name: "bob".into() }).as_user("bob")).await.unwrap();
    let mut old = OldNest::new(&flock, &tent[0]);
    let session = old.follow(ENTER, BOB, 1).await.unwrap().session;
    assert_eq!(old.pull(session).await, ["opened with 0", "Joined(1)", "1 present"]);
    act(&tent[0], [Act::Whisper { to: "bob".into() }, say("public")]).await.unwrap();
    assert_eq!(old.pull(session).await, ["event"]);
    assert_eq!(items(&mut bob).await, ["start", "+bob=in", "psst", "public"]);
}
