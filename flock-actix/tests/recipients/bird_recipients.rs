//! A `BirdRecipient` in messages and stored states, and the deadlines of recipients and the router.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::bird;
use flock_actix::birds::{Bird, Hatching};
use flock_actix::calls::{BirdRecipient, Call};
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use serde::{Deserialize, Serialize};

use crate::common::*;

#[derive(Hatch)]
struct Directory(Stored<Option<BirdRecipient<Add>>>);

#[species("directory", id = u64)]
impl Directory {
    pub(crate) fn put(&mut self, adder: BirdRecipient<Add>) {
        *self.0.write() = Some(adder);
    }

    pub(crate) fn get(&self) -> Option<BirdRecipient<Add>> {
        self.0.read().clone()
    }

    pub(crate) fn echo(&self, sleeper: BirdRecipient<Sleep>) -> BirdRecipient<Sleep> {
        sleeper
    }
}

#[simulated::test]
async fn a_bird_recipient_is_sent_and_stored() {
    let mut flock =
        TestFlock::with(2, |nest| nest.species::<Directory>().species::<Counter>()).await;
    let sent = counter(flock.nest(0), "robin").recipient();
    flock.nest(0).by_id::<Directory>(1).unwrap().put(sent.clone()).await.unwrap();
    flock.restart_all().await;
    flock.nest(0).start::<Counter>("robin", 0).await.unwrap();
    for (nest, total) in flock.nests().zip([3, 6]) {
        let adder = nest.by_id::<Directory>(1).unwrap().get().await.unwrap().unwrap();
        assert_eq!(adder, sent);
        adder.do_send(Add(1));
        assert_eq!(adder.send(Add(2)).await, Ok(total));
    }
}

#[simulated::test]
async fn format_1_of_a_bird_recipient_stays() {
    const STORED: &str = r#"{"V1":{"bird":"robin","species":"4adf3b791635581d","message":"2519a9e8bc4544e5","durable":false}}"#;
    let flock = counters(1).await;
    let recipient = counter(flock.nest(0), "robin").recipient::<Add>();
    assert_eq!(serde_json::to_string(&recipient).unwrap(), STORED);
    let unbound: BirdRecipient<Add> = serde_json::from_str(STORED).unwrap();
    assert_eq!(unbound.send(Add(1)).await, Err(CallError::Unbound));
}

struct Sleeper;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Sleep;

bird!(Sleeper as "sleeper" { Sleep });

impl Actor for Sleeper {
    type Context = Context<Self>;
}

impl Bird for Sleeper {
    type Args = ();
    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

impl Handler<Sleep> for Sleeper {
    type Result = ResponseFuture<()>;
    fn handle(&mut self, _: Sleep, _: &mut Context<Self>) -> Self::Result {
        Box::pin(tokio::time::sleep(Duration::from_secs(7)))
    }
}

#[simulated::test]
async fn the_router_and_recipients_take_a_deadline() {
    let flock = TestFlock::with(2, |nest| nest.species::<Sleeper>().species::<Directory>()).await;
    let (name, _) = start_on::<Sleeper>(&flock, 1, || ()).await;
    let nest = flock.nest(0);
    let sleeper = nest.bird::<Sleeper>(&name).unwrap();
    let decoded = nest.by_id::<Directory>(1).unwrap().echo(sleeper.recipient()).await.unwrap();
    let outcomes = tokio::join!(
        nest.router().send(Call::new(&sleeper, Sleep)),
        nest.router().send(Call::new(&sleeper, Sleep).deadline(PATIENCE)),
        sleeper.recipient().send(Sleep).deadline(PATIENCE),
        decoded.send(Sleep).deadline(PATIENCE).at_once(),
    );
    assert_eq!(outcomes, (Ok(Err(CallError::TimedOut)), Ok(Ok(())), Ok(()), Ok(())));
}
