mod block_1 {
    use flock_actix::prelude::*;

    #[derive(Hatch)]
    struct Counter(Stored<u64>);

    #[species("counter", id = u64)] // the name "counter" is stored
    impl Counter {
        pub fn add(&mut self, amount: u64) -> u64 {
            *self.0.write() += amount;
            *self.0.read()
        }
    }

    async fn count(flock: &Flock) -> anyhow::Result<u64> {
        let counter = flock.by_id::<Counter>(7)?;
        counter.do_send(CounterAddMessage { amount: 1 }); // sends without waiting for an answer
        Ok(counter.add(2).await?)
    }
}
