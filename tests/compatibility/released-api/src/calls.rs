//! References to birds, and calls and casts through them.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::{
    BirdName, BirdRecipient, BirdRef, Call, CallError, Cast, Hears, Outgoing, RecipientRequest,
    Reply, Router, Wire,
};

use crate::birds::{Add, Counter, Friend, Take};
use crate::{gives, is};

type Total = Result<u64, CallError>;

fn references(robin: &BirdRef<Counter>) {
    let _: fn(&BirdRef<Counter>) -> &BirdName = BirdRef::name;
    let _: fn(&BirdRef<Counter>) -> bool = BirdRef::is_bound;
    let _: fn(&BirdRef<Counter>, Add) -> Outgoing<Counter, Add> = BirdRef::send;
    let _: fn(&BirdRef<Counter>, Add) = BirdRef::do_send;
    let _: fn(&BirdRef<Counter>) -> BirdRecipient<Add> = BirdRef::recipient;
    drop(is::<BirdRecipient<Take>>(robin.recipient::<Take>()));
    // A message and its answer may contain a `BirdRef`.
    gives::<Result<BirdRef<Counter>, CallError>>(robin.send(Friend("wren".to_owned())));
}

fn outgoing(robin: &BirdRef<Counter>) {
    gives::<Total>(robin.send(Add(1)));
    gives::<Total>(robin.send(Add(1)).deadline(Duration::from_secs(1)).wait_when_full());
    gives::<Total>(is::<Reply<u64>>(robin.send::<Add>(Add(1)).wait_when_full().at_once()));
    // Generic code can call a bird without knowing its species.
    fn call<B: Hears<M>, M: Wire>(bird: &BirdRef<B>, message: M) -> Reply<M::Result> {
        bird.send(message).deadline(Duration::ZERO).at_once()
    }
    gives::<Result<Result<u64, String>, CallError>>(call(robin, Take(1)));
}

fn recipients() {
    let _: fn(&BirdRecipient<Add>) -> &BirdName = BirdRecipient::name;
    let _: fn(&BirdRecipient<Add>, Add) -> RecipientRequest<Add> = BirdRecipient::send;
    let _: fn(&BirdRecipient<Add>, Add) = BirdRecipient::do_send;
    let _: fn(RecipientRequest<Add>) -> Reply<u64> = RecipientRequest::at_once;
    fn call(adder: &BirdRecipient<Add>) {
        gives::<Total>(adder.send(Add(1)));
    }
    let _ = call;
}

fn by_router(router: &Addr<Router>, robin: &BirdRef<Counter>) {
    let _: fn(&BirdRef<Counter>, Add) -> Call<Counter, Add> = Call::new;
    let _: fn(&BirdRef<Counter>, Add) -> Cast<Counter, Add> = Cast::new;
    gives::<Result<Total, MailboxError>>(router.send(Call::new(robin, Add(1))));
    gives::<Result<(), MailboxError>>(router.send(Cast::new(robin, Add(1))));
    router.do_send(Cast::new(robin, Add(1)));
    let _: Recipient<Call<Counter, Add>> = router.clone().recipient();
    let _: fn() -> Router = Router::default;
    // The constructors that actix offers for every actor.
    let _ = || -> [Addr<Router>; 3] {
        [
            Router::default().start(),
            Router::create(|_| Router::default()),
            Router::start_in_arbiter(&Arbiter::current(), |_| Router::default()),
        ]
    };
}
