//! Panics that the router survives.

use crate::common::*;
use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Call, Cast, Hatching, bird};
use serde::{Deserialize, Serialize};

/// A message that panics when it is dropped, unless its field `sound` is `true`.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Load {
    sound: bool,
}

impl Drop for Load {
    fn drop(&mut self) {
        assert!(self.sound, "this message panics when dropped");
    }
}

struct Porter;

impl Actor for Porter {
    type Context = Context<Self>;
}

impl Bird for Porter {
    type Args = ();
    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

bird!(Porter as "porter" { Load });

impl Handler<Load> for Porter {
    type Result = ();
    fn handle(&mut self, load: Load, _: &mut Context<Self>) {
        // Leak the message, because dropping it would panic. The test needs that panic only on the
        // sending nest.
        std::mem::forget(load);
    }
}

#[simulated::test]
async fn the_router_survives_a_message_that_panics() {
    let flock = TestFlock::with(2, |nest| nest.species::<Porter>()).await;
    let (name, _) = start_on::<Porter>(&flock, 1, || ()).await;
    let porter = flock.nest(0).bird::<Porter>(&name).expect("a name");
    let router = flock.nest(0).router();
    // The router sends the message to the other nest, and then drops its own copy, which panics.
    let panicked = router.send(Call::new(&porter, Load { sound: false })).await;
    assert_eq!(panicked, Ok(Err(CallError::OutcomeUnknown)));
    router.do_send(Cast::new(&porter, Load { sound: false }));
    assert_eq!(router.send(Call::new(&porter, Load { sound: true })).await, Ok(Ok(())));
}
