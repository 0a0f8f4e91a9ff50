//! A rolling deploy that makes a species durable keeps the states of its birds.

use actix::prelude::*;
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::{Bird, Flock, Hatching, bird};

use crate::bench::*;
use crate::birds::{Deposit, Vault};

/// [`Vault`] before the deploy.
struct OldVault(u64);

bird!(OldVault as "vault", migrates { Deposit });

impl Actor for OldVault {
    type Context = Context<Self>;
}

impl Bird for OldVault {
    type Args = String;

    async fn hatch(_: String, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(0))
    }

    /// Lets the bird end when it is idle, although it migrates.
    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        Box::pin(async { Ok(()) })
    }
}

impl Migrate for OldVault {
    type Snapshot = u64;

    fn snapshot(&mut self) -> u64 {
        self.0
    }

    fn restore(_: String, sum: Result<u64, SnapshotError>, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(sum?))
    }
}

impl Handler<Deposit> for OldVault {
    type Result = MessageResult<Deposit>;

    fn handle(&mut self, Deposit(amount): Deposit, _: &mut Context<Self>) -> Self::Result {
        self.0 += amount;
        MessageResult((String::new(), self.0, "old".into()))
    }
}

#[simulated::test]
async fn birds_get_a_row_with_their_state_when_they_move_and_never_run_without_it_again() {
    let (store, names) = (Valve::default(), (0..30).map(|n| format!("vault-{n}")));
    let names: Vec<_> = names.collect();
    let old = Flock::builder("test").name("old").species::<OldVault>().join().await.unwrap();
    let deposit = async |name: &str| {
        old.bird::<OldVault>(name).unwrap().send(Deposit(1)).deadline(PATIENCE).await
    };
    for name in &names {
        old.start::<OldVault>(name, "ada".into()).await.unwrap();
        deposit(name).await.unwrap();
    }
    let new = |name: &str| {
        let nest = Flock::builder("test").name(name).store(store.clone()).data(Diary::default());
        nest.species::<Vault>()
    };
    let join = |name| {
        new(name)
            .seeds(old.address().map(|address| address.to_string()))
            .form_after(PATIENCE)
            .join()
    };

    let first = join("first").await.unwrap();
    eventually(async || !first.local_birds().await.is_empty()).await;
    first.leave().await.unwrap();
    let (mut stored, mut answered) = (0, 0);
    for name in &names {
        let has_row = store.row(name).await.is_some();
        let runs = deposit(name).await.is_ok();
        assert!(!(has_row && runs), "{name} runs without its store");
        answered += usize::from(runs);
        stored += usize::from(has_row);
    }
    assert!(stored > 0);

    let second = join("second").await.unwrap();
    old.leave().await.unwrap();
    eventually(async || second.local_birds().await.len() == names.len()).await;
    second.leave().await.unwrap();
    let last = new("last").local().await.unwrap();
    let mut sum = 0;
    for name in &names {
        let vault = last.bird::<Vault>(name).unwrap();
        sum += vault.send(Deposit(0)).deadline(PATIENCE).await.unwrap().1;
    }
    assert_eq!(sum, (names.len() + answered) as u64);
}

#[simulated::test]
async fn a_started_bird_that_sleeps_through_the_deploy_keeps_its_name_and_arguments() {
    let old = Flock::builder("test").name("old").species::<OldVault>().idle_after::<OldVault>(SOON);
    let old = old.join().await.unwrap();
    old.start::<OldVault>("vault", "ada".into()).await.unwrap();
    eventually(async || old.local_birds().await.is_empty()).await;
    let new = Flock::builder("test").name("new").store(Valve::default()).data(Diary::default());
    let new = new.species::<Vault>().idle_after::<Vault>(SOON).form_after(PATIENCE);
    let new = new.seeds(old.address().map(|address| address.to_string())).join().await.unwrap();
    old.leave().await.unwrap();
    eventually(async || new.count().await == 0).await;
    let answer = new.bird::<Vault>("vault").unwrap().send(Deposit(0)).deadline(PATIENCE).await;
    assert_eq!(answer.map(|(owner, ..)| owner).as_deref(), Ok("ada"));
}
