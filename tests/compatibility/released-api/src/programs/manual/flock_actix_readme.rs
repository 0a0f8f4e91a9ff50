mod block_1 {
    use actix::prelude::*;
    use flock_actix::{Bird, Call, Cast, Flock, Hatching, bird};

    struct Counter(u64);

    #[derive(Message, serde::Serialize, serde::Deserialize)]
    #[rtype(result = "u64")]
    struct Add(u64);

    impl Actor for Counter {
        type Context = Context<Self>;
    }

    impl Handler<Add> for Counter {
        type Result = u64;
        fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
            self.0 += n;
            self.0
        }
    }

    bird!(Counter as "counter" { Add }); // the species' name, and its messages

    impl Bird for Counter {
        type Args = u64;
        async fn hatch(total: u64, _: &Hatching) -> anyhow::Result<Self> {
            Ok(Counter(total)) // at the start, and after each crash or move
        }
    }

    #[actix::main]
    async fn main() -> anyhow::Result<()> {
        let flock = Flock::builder("shop").species::<Counter>().local().await?;
        let counter = flock.start::<Counter>("visits", 10).await?;
        let router = flock.router();
        router.do_send(Cast::new(&counter, Add(1)));
        println!("{}", router.send(Call::new(&counter, Add(1))).await??); // 12
        Ok(())
    }

    #[test]
    fn runs() -> impl std::process::Termination {
        main()
    }
}
