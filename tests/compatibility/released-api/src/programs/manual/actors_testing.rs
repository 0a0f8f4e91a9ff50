mod block_1 {
    use std::sync::Arc;

    use actix::prelude::*;
    use flock_actix::{Bird, Hatching, bird, testing::TestFlock};

    trait Warehouse: Send + Sync {
        fn units(&self) -> u64;
    }

    struct Stock(u64);

    #[derive(Message, serde::Serialize, serde::Deserialize)]
    #[rtype(result = "u64")]
    struct Take;

    bird!(Stock as "stock" { Take });

    impl Bird for Stock {
        type Args = ();
        async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
            Ok(Stock(bird.data::<Arc<dyn Warehouse>>()?.units()))
        }
    }

    impl Actor for Stock {
        type Context = Context<Self>;
    }

    impl Handler<Take> for Stock {
        type Result = u64;
        fn handle(&mut self, _: Take, _: &mut Context<Self>) -> u64 {
            self.0 -= 1;
            self.0
        }
    }

    struct Mock;

    impl Warehouse for Mock {
        fn units(&self) -> u64 { 10 }
    }

    #[actix::main] // in your tests, `#[actix::test]`
    async fn main() -> anyhow::Result<()> {
        let mock: Arc<dyn Warehouse> = Arc::new(Mock);
        let mut flock = TestFlock::with(3, move |nest| nest.species::<Stock>().data(mock.clone())).await;
        assert_eq!(flock.nest(0).start::<Stock>("tea", ()).await?.send(Take).await?, 9);

        let home = flock.nest(0).whereis("tea").await?.and_then(|bird| bird.nest).unwrap();
        let home = flock.nests().position(|nest| nest.name() == home.as_str()).unwrap();
        flock.kill(home).await;
        flock.agree().await;

        let survivor = flock.nest((home + 1) % 3);
        assert_eq!(survivor.bird::<Stock>("tea")?.send(Take).await?, 9);
        Ok(())
    }

    #[test]
    fn runs() -> impl std::process::Termination {
        main()
    }
}
