//! What an idle nest asks of its database.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::reminders::Reminder;
use flock_actix::{Bird, Flock, Hatching, bird};

use crate::helpers::{FLOCK, postgres, until};
use crate::shelf::with_view;

macro_rules! species {
    ($($bird:ident $name:literal),*) => {$(
        struct $bird;

        bird!($bird as $name, durable { Reminder });

        impl Actor for $bird {
            type Context = Context<Self>;
        }

        impl Handler<Reminder> for $bird {
            type Result = ();

            fn handle(&mut self, _: Reminder, _: &mut Context<Self>) {}
        }

        impl Bird for $bird {
            type Args = ();

            async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
                Ok(Self)
            }
        }
    )*};
}

species!(Lark "lark", Robin "robin", Wren "wren");

#[actix::test]
async fn an_idle_nest_looks_for_the_reminders_of_all_species_in_one_statement() {
    let Some(server) = postgres("shared_preload_libraries = pg_stat_statements") else { return };
    server.query("CREATE EXTENSION pg_stat_statements").unwrap();
    let nest = Flock::builder(FLOCK).store(server.url());
    let _nest = nest.species::<Lark>().species::<Robin>().species::<Wren>().local().await.unwrap();
    let holds = |condition: &str| {
        let polls = "pg_stat_statements WHERE query LIKE '%FROM flock_due(%unnest%'";
        server.query(&format!("SELECT {condition} FROM {polls}")).unwrap() == "t"
    };
    until("it has polled", async || holds("sum(calls) >= 6")).await;
    assert!(holds("sum(rows) = 3 * sum(calls)"), "each statement answers for three species");
}

#[actix::test]
async fn nests_that_fill_no_view_seldom_list_the_views() {
    let Some(server) = postgres("shared_preload_libraries = pg_stat_statements") else { return };
    server.query("CREATE EXTENSION pg_stat_statements").unwrap();
    let mut nests = Vec::new();
    for _ in 0..4 {
        nests.push(with_view(&server.url()).bind("127.0.0.1:0").join().await.unwrap());
    }
    server.query("SELECT pg_stat_statements_reset()").unwrap();
    let calls = |words: &str| -> u64 {
        let sql = "SELECT coalesce(sum(calls), 0) FROM pg_stat_statements";
        server.query(&format!("{sql} WHERE strpos(query, '{words}') > 0")).unwrap().parse().unwrap()
    };
    // The renewals of the nests' rows, one every two seconds, are a clock that slows with the machine.
    until("each nest has renewed its row thrice", async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        calls("flock_announce(") >= 12
    })
    .await;
    let lists = calls("FROM flock_views WHERE flock = $1 ORDER BY number");
    let renewals = calls("flock_announce(");
    assert!((1..renewals * 3 / 2).contains(&lists), "{lists} lists, {renewals} renewals");
}
