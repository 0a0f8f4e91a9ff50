mod block_1 {
    use actix::prelude::*;
    use flock_actix::Flock;

    #[derive(Message, serde::Serialize, serde::Deserialize)]
    #[rtype(result = "u64")]
    struct Square(u64);

    async fn work(flock: &Flock, worker: Recipient<Square>) -> anyhow::Result<()> {
        let workers = flock.group::<Square>("workers")?;
        workers.join(worker)?; // on each nest; a `SyncArbiter` can join, too

        println!("{} workers", workers.members().await?.len());
        println!("{}", workers.call_one(Square(7)).await?); // the least busy member
        workers.broadcast(Square(8));
        for (member, answer) in workers.call_all(Square(9)).await?.members {
            println!("{}: {answer:?}", member.nest());
        }
        Ok(())
    }
}
