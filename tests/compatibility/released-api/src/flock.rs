//! The `Flock` handle and its methods.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use actix::{Addr, ArbiterHandle};
use flock_actix::{
    BirdInfo, BirdName, BirdRef, Cause, Change, Counters, Departure, Ended, Event, Events, Flock,
    NameError, NestInfo, NestName, Outcomes, Plan, PlanError, Request, RequestError, Router,
    SomeFailed, Start, StartMany, StartOrGet, StopMany, Whereabouts,
};

use crate::birds::{Counter, Plain};
use crate::{gives, is};

const SECOND: Duration = Duration::from_secs(1);

fn handle() {
    let _: fn(&Flock) -> &str = Flock::name;
    let _: fn(&Flock) -> Option<SocketAddr> = Flock::address;
    let _: fn(&Flock) -> Vec<ArbiterHandle> = Flock::arbiters;
    let _: fn(&Flock) -> Events = Flock::events;
    let _: fn(&Flock) -> Addr<Router> = Flock::router;
    let _: fn(&Flock, &str) -> Result<BirdRef<Counter>, NameError> = Flock::bird::<Counter>;
}

type Started = Result<BirdRef<Counter>, RequestError>;
type Got = Result<(BirdRef<Counter>, bool), RequestError>;

fn requests(flock: &Flock) {
    let start = is::<Start<Counter>>(flock.start::<Counter>("robin", 40));
    gives::<Started>(start.deadline(SECOND).into_future());
    let start = is::<StartOrGet<Counter>>(flock.start_or_get::<Counter>("robin", 40));
    gives::<Got>(start.deadline(SECOND).into_future());
    let _: fn(&Flock, &str) -> Request = Flock::stop;
    let _: fn(&Flock, &str) -> Request = Flock::revive;
    gives::<Result<(), RequestError>>(flock.stop("robin").deadline(SECOND).into_future());
    let _: fn(&Flock, &str, u64) -> Start<Counter> = Flock::start;
    let _: fn(&Flock, &str, u64) -> StartOrGet<Counter> = Flock::start_or_get;

    // The futures of requests must not borrow from the handle.
    async fn spawned(flock: Flock) {
        let robin = flock.start::<Counter>("robin", 40);
        let stop = flock.stop("wren");
        drop(flock);
        drop(tokio::spawn(async { (robin.await, stop.await) }).await);
    }
    gives::<()>(spawned(flock.clone()));
    const fn at_compile_time(
        start: Start<Plain>,
        get: StartOrGet<Plain>,
        stop: Request,
    ) -> (Start<Plain>, StartOrGet<Plain>, Request) {
        (start.deadline(SECOND), get.deadline(SECOND), stop.deadline(SECOND))
    }
    let _ = at_compile_time;
}

fn many(flock: &Flock) {
    let start = is::<StartMany<Counter>>(flock.start_many::<Counter>([("robin", 1), ("wren", 2)]));
    gives::<Outcomes<BirdRef<Counter>>>(start.deadline(SECOND).or_roll_back().into_future());
    drop(flock.start_many::<Counter>(vec![(String::from("robin"), 1)]));
    drop(flock.start_many::<Counter>(BTreeMap::from([("robin", 1)])));
    drop(flock.start_many::<Plain>((1..9).map(|n| (format!("user-{n}"), ()))));
    let stop = is::<StopMany>(flock.stop_many(["robin", "wren"]));
    gives::<Outcomes<()>>(stop.deadline(SECOND).into_future());
    drop(flock.stop_many(vec![String::from("robin")]));
    drop(flock.stop_many(&[String::from("robin")]));
    drop(flock.stop_many((1..9).map(|n| format!("user-{n}"))));
    const fn at_compile_time(
        start: StartMany<Plain>,
        stop: StopMany,
    ) -> (StartMany<Plain>, StopMany) {
        (start.deadline(SECOND).or_roll_back(), stop.deadline(SECOND))
    }
    let _ = at_compile_time;
}

fn outcomes(some: Outcomes<u8>) -> Result<Vec<u8>, SomeFailed> {
    const fn at_compile_time(some: &Outcomes<u8>) -> (usize, bool) {
        (some.len(), some.is_empty())
    }
    let _ = at_compile_time(&some);
    let _: fn(&Outcomes<u8>) -> bool = Outcomes::all_ok;
    let each: Vec<(&str, &Result<u8, RequestError>)> = some.iter().collect();
    assert_eq!(some.iter().len(), each.len());
    let _: Vec<(&str, &u8)> = some.ok().collect();
    let _: Vec<(&str, &RequestError)> = some.failed().collect();
    let owned: std::vec::IntoIter<(String, Result<u8, RequestError>)> = some.clone().into_iter();
    let _: Vec<(String, Result<u8, RequestError>)> = owned.collect();
    some.into_result()
}

fn looks(flock: &Flock) {
    gives::<Result<bool, NameError>>(flock.alive("robin"));
    gives::<Result<Option<Whereabouts>, NameError>>(flock.whereis("robin"));
    gives::<Vec<BirdInfo>>(flock.birds(None, 100));
    gives::<Vec<BirdInfo>>(flock.birds(Some("robin"), 100));
    gives::<usize>(flock.count());
    gives::<Vec<NestInfo>>(flock.nests());
    gives::<Counters>(flock.counters());
    gives::<Result<Cause, RequestError>>(flock.watch("robin"));
    gives::<Vec<BirdName>>(flock.local_birds());
}

fn operation(flock: &Flock) {
    gives::<Result<Departure, RequestError>>(flock.leave());
    gives::<Result<Ended, RequestError>>(flock.run_until_signal());
    gives::<Result<(), RequestError>>(flock.ready(3, SECOND));
    gives::<Result<(), RequestError>>(flock.forget("nest-2"));
    gives::<Result<Vec<NestName>, RequestError>>(flock.rebalance());
    gives::<Result<(), RequestError>>(flock.set_weight(2));
    gives::<Result<Plan, PlanError>>(flock.plan(Change::Rebalance));
}

fn events(events: &mut Events) {
    const fn at_compile_time(events: &Events) -> u64 {
        events.lost()
    }
    let _ = at_compile_time(events);
    gives::<Option<Event>>(events.recv());
}
