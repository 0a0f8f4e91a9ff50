//! What an idle nest asks of its database.

use actix::prelude::*;
use flock_actix::{Bird, Flock, Hatching, Reminder, bird};

use crate::helpers::{FLOCK, postgres, until};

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
