use std::time::Duration;

use actix::prelude::*;
use flock_actix::{nests::Settings, prelude::*};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, Migrate)] // `Migrate`: the count moves with the bird
struct Counter {
    count: u64,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Add(u64);

impl Actor for Counter {
    type Context = Context<Self>;
    fn started(&mut self, _: &mut Context<Self>) {
        println!("the counter now runs here");
    }
}

impl Handler<Add> for Counter {
    type Result = u64;
    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.count += n;
        self.count
    }
}

bird!(Counter as "counter" { Add }); // the species' name, and its messages

impl Bird for Counter {
    type Args = u64;
    async fn hatch(count: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Counter { count }) // at the start, and whenever the state was lost
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    let nest = Flock::builder("shop").species::<Counter>();
    let flock = nest.settings(Settings::from_env()?).join().await?;
    let (counter, _) = flock.start_or_get::<Counter>("visits", 0).await?; // one for all nests

    let router = flock.router();
    actix::spawn(async move {
        loop {
            router.do_send(Cast::new(&counter, Add(1))); // a cast has no reply
            match router.send(Call::new(&counter, Add(0))).await {
                Ok(Ok(count)) => println!("{count}"),
                error => println!("{error:?}"),
            }
            actix::clock::sleep(Duration::from_secs(1)).await;
        }
    });
    flock.run_until_signal().await?; // on Ctrl-C, hands the birds to the other nests
    Ok(())
}
