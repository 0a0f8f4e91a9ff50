//! A new nest whose advertised address doesn't lead to it, although it can dial the others.

use std::net::SocketAddr;
use std::time::Duration;

use flock_actix::in_memory::Migrate;
use flock_actix::prelude::*;
use flock_actix::watching::Problem;
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};

use crate::common::*;

#[derive(Clone, Hatch, Serialize, Deserialize, Migrate)]
struct Tickets(#[hatch(default)] u64);

#[species("tickets", in_memory)]
impl Tickets {
    pub(crate) const fn sell(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

fn nest(name: &str) -> flock_actix::Builder {
    Flock::builder("shop").name(name).species::<Tickets>().kill_on_drop()
}

/// Starts birds that have each sold one ticket.
async fn start_birds(nest: &Flock) -> Vec<BirdRef<Tickets>> {
    let mut birds = Vec::new();
    for name in names("show", 40) {
        birds.push(nest.start::<Tickets>(&name, ()).await.expect("it starts"));
    }
    sell_each(&birds, 1).await;
    birds
}

async fn sell_each(birds: &[BirdRef<Tickets>], number: u64) {
    for bird in birds {
        assert_eq!(bird.sell().deadline(PATIENCE).await, Ok(number));
    }
}

async fn eventually(is_so: impl AsyncFn() -> bool) {
    in_time(async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

fn problem(nest: &Flock) -> Option<String> {
    let problems = nest.health().problems;
    let found = problems.iter().find(|problem| matches!(problem, Problem::Undialable { .. }));
    found.map(Problem::to_string)
}

async fn forward(listener: TcpListener, to: SocketAddr) {
    while let Ok((mut near, _)) = listener.accept().await {
        actix::spawn(async move {
            tokio::io::copy_bidirectional(&mut near, &mut TcpStream::connect(to).await?).await
        });
    }
}

#[actix::test]
async fn a_nest_gets_no_birds_while_its_address_is_silent_and_health_names_the_address() {
    let old = up(nest("old")).await;
    let birds = start_birds(&old).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = silent.local_addr().expect("an address").to_string();
    let new = up(nest("new").seeds([seed(&old)]).advertise(&address)).await;
    for nest in [&old, &new] {
        eventually(async || problem(nest).is_some_and(|text| text.contains(&address))).await;
    }
    eventually(async || new.health().ready).await;
    sell_each(&birds, 2).await;
    assert!(new.local_birds().await.is_empty());

    actix::spawn(forward(silent, new.address().expect("an address")));
    eventually(async || !new.local_birds().await.is_empty()).await;
    sell_each(&birds, 3).await;
    eventually(async || problem(&old).is_none() && problem(&new).is_none()).await;
}

#[actix::test]
async fn a_member_that_cannot_dial_a_nest_calls_it_through_one_that_can() {
    let address = harness::reserve_address();
    let stale = nest("stale").resolver(|name: &str| match name.parse() {
        Ok(address) => Ok(vec![address]),
        Err(_) => Err(std::io::Error::other("no such name")),
    });
    let stale = up(stale).await;
    let resolve = move |name: &str| Ok(vec![name.parse().unwrap_or(address)]);
    let _relay = up(nest("relay").seeds([seed(&stale)]).resolver(resolve)).await;
    let birds = start_birds(&stale).await;
    let new = nest("new").bind(address.to_string()).advertise("new:7101").resolver(resolve);
    let new = up(new.seeds([seed(&stale)])).await;
    eventually(async || !new.local_birds().await.is_empty()).await;
    sell_each(&birds, 2).await;
    eventually(async || problem(&stale).is_none()).await;
}

#[simulated::test]
async fn the_birds_of_a_leaving_nest_keep_their_states_if_the_only_other_nest_is_undialable() {
    let old = up(nest("old")).await;
    start_birds(&old).await;
    let new = up(nest("new").seeds([seed(&old)]).advertise(free_address().to_string())).await;
    assert!(new.local_birds().await.is_empty());
    assert_eq!(old.leave().await.expect("it leaves").left_behind, []);
    let birds = names("show", 40).into_iter().map(|name| new.bird(&name).expect("a name"));
    sell_each(&birds.collect::<Vec<_>>(), 2).await;
}
