//! A call moves its bird to the new build once, whatever the bird's name has been through.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::transactions::Transact;
use flock_actix::watching::Event;
use flock_actix::{Bird, Builder};
use tokio::time::sleep;

use crate::moves::new::CartCalls as _;
use crate::moves::old::CartCalls as _;

macro_rules! build {
    ($build:ident { $($note:ident)? }) => {
        #[allow(dead_code, reason = "each test uses its own part of a build")]
        mod $build {
            use super::*;

            #[derive(Default, serde::Serialize, serde::Deserialize)]
            struct State { items: u32, $($note: Option<String>)? }

            #[derive(Hatch)]
            pub(super) struct Cart(Stored<State>);

            #[species("cart", id = u32)]
            impl Cart {
                /// Returns whether it has got a note.
                pub(super) fn add(&mut self, $($note: Option<String>)?) -> bool {
                    self.0.write().items += 1;
                    $(self.0.write().$note.clone_from(&$note);)?
                    [$($note.is_some(),)? false].contains(&true)
                }

                pub(super) fn check_out(&mut self) {
                    self.0.delete();
                }
            }
        }
    };
}

build!(old {});
build!(new { note });

const CANARY: usize = 1;

/// Also returns the ids of some carts that the ring places on nest 0.
async fn beside_canary<New: Bird>() -> (TestFlock, Vec<u32>) {
    let mut flock = TestFlock::with(3, |nest| nest.species::<old::Cart>()).await;
    flock.deploy(CANARY, |nest: Builder| nest.species::<New>()).await;
    let nest = flock.nest(0);
    let is_there = |id: &u32| {
        nest.nest_for::<old::Cart>(&format!("cart-{id}"), &[]).unwrap().as_str() == nest.name()
    };
    let ids = (0..).filter(is_there).take(8).collect();
    (flock, ids)
}

/// Counts the moves of one cart from all nests.
fn count_moves(flock: &TestFlock, id: u32) -> Rc<Cell<u32>> {
    let moves = Rc::new(Cell::new(0));
    for nest in flock.nests() {
        let (mut events, moves) = (nest.events(), moves.clone());
        actix::spawn(async move {
            while let Some(event) = events.recv().await {
                let is_move = matches!(event, Event::Moved { bird, .. } if bird.as_str() == format!("cart-{id}"));
                moves.set(moves.get() + u32::from(is_move));
            }
        });
    }
    moves
}

fn note() -> Option<String> {
    Some("a gift".into())
}

#[simulated::test]
async fn a_bird_without_a_live_row_moves_once() {
    let (mut flock, ids) = beside_canary::<new::Cart>().await;
    let canary = flock.nest(CANARY).clone();
    for (case, id) in ["deleted", "stopped", "declined", "after a death"].into_iter().zip(ids) {
        let cart = canary.by_id::<new::Cart>(id).unwrap();
        match case {
            "deleted" => {
                cart.add(None).await.unwrap();
                cart.check_out().await.unwrap();
            }
            "stopped" => {
                cart.add(None).await.unwrap();
                canary.stop(cart.name().as_str()).await.unwrap();
            }
            "declined" => {
                let declined = cart
                    .transaction("pay", "a", &())
                    .run(async |tx| Err::<(), _>(tx.call(cart.add(None)).await));
                assert_eq!(declined.await, Ok(Err(false)));
            }
            _ => {
                flock.kill(2).await;
                flock.agree().await;
            }
        }
        sleep(Duration::from_secs(1)).await;
        let moves = count_moves(&flock, id);
        assert_eq!(cart.add(note()).await, Ok(true), "{case}");
        sleep(Duration::from_secs(1)).await;
        assert_eq!(moves.get(), 1, "{case}");
    }
}

#[simulated::test]
async fn a_heal_moves_a_bird_at_most_ten_times() {
    let sides: [(&[usize], &[usize]); 3] = [(&[0], &[1, 2]), (&[1], &[0, 2]), (&[2], &[0, 1])];
    for (one, other) in sides {
        let (flock, ids) = beside_canary::<new::Cart>().await;
        let (early, ended) = (&ids[..4], [ids[0], ids[1], ids[4], ids[5]]);
        for id in early {
            flock.nest(CANARY).by_id::<new::Cart>(*id).unwrap().add(note()).await.unwrap();
        }
        flock.partition(one, other);
        sleep(Duration::from_secs(15)).await;
        let is_healed = Rc::new(Cell::new(false));
        for (&id, nest) in ids.iter().flat_map(|id| [(id, 0), (id, CANARY), (id, 2)]) {
            let (flock, is_healed) = (flock.nest(nest).clone(), is_healed.clone());
            actix::spawn(async move {
                while !is_healed.get() {
                    if nest == CANARY {
                        let _ = flock.by_id::<new::Cart>(id).unwrap().add(note()).await;
                    } else if ended.contains(&id) && nest == 0 {
                        let _ = flock.by_id::<old::Cart>(id).unwrap().check_out().await;
                        break;
                    } else {
                        let _ = flock.by_id::<old::Cart>(id).unwrap().add().await;
                    }
                    sleep(Duration::from_millis(200 + u64::from(id))).await;
                }
            });
        }
        sleep(Duration::from_secs(2)).await;
        let moves = Vec::from_iter(ids.iter().map(|id| count_moves(&flock, *id)));
        flock.heal();
        sleep(Duration::from_secs(20)).await;
        is_healed.set(true);
        let moves = Vec::from_iter(moves.iter().map(|moves| moves.get()));
        assert!(moves.iter().all(|moves| *moves <= 10), "{moves:?} after {one:?} was cut off");
        for id in ids {
            assert_eq!(
                flock.nest(CANARY).by_id::<new::Cart>(id).unwrap().add(note()).await,
                Ok(true)
            );
        }
    }
}

#[derive(Message, serde::Serialize, serde::Deserialize)]
#[rtype(result = "bool")]
struct Add {
    note: Option<String>,
}

/// A build whose birds end before they take a message.
struct Fleeting;

flock_actix::bird!(Fleeting as "cart", durable { Add });

impl flock_actix::birds::ById for Fleeting {
    const PREFIX: &str = "cart-";
}

impl Bird for Fleeting {
    type Args = u32;

    async fn hatch(_: u32, _: &flock_actix::Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

impl Actor for Fleeting {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

impl Handler<Add> for Fleeting {
    type Result = bool;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> bool {
        true
    }
}

#[simulated::test]
async fn a_call_moves_its_bird_only_once_although_the_next_instance_ends_before_it() {
    let (flock, ids) = beside_canary::<Fleeting>().await;
    let moves = count_moves(&flock, ids[0]);
    let answer = flock
        .nest(CANARY)
        .by_id::<new::Cart>(ids[0])
        .unwrap()
        .add(note())
        .deadline(Duration::from_secs(60))
        .await;
    assert_eq!(answer, Err(CallError::NoSuchBird));
    assert!(moves.get() <= 1, "{} moves", moves.get());
}
