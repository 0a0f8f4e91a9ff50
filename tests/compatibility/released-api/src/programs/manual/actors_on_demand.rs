mod block_1 {
    use std::{fs, time::Duration};

    use actix::prelude::*;
    use flock_actix::birds::{ById, Ending, Gone};
    use flock_actix::{Bird, Flock, Hatching, bird, calls::Chirp};
    use tokio::task::spawn_blocking;

    struct Room { file: String, users: String }

    bird!(Room as "room", rehatches {}); // loads again if another instance may have run

    impl Actor for Room {
        type Context = Context<Self>;
    }

    impl ById for Room {
        const PREFIX: &str = "room-";
    }

    impl Bird for Room {
        type Args = u64; // the id

        async fn hatch(id: u64, _: &Hatching) -> anyhow::Result<Self> {
            anyhow::ensure!(id < 100, Gone); // there is no such room
            let file = format!("/shared/room-{id}");
            spawn_blocking(|| Ok(Room { users: fs::read_to_string(&file)?, file })).await?
        }

        fn before_end(&mut self, why: Ending) -> ResponseFuture<anyhow::Result<()>> {
            let (file, users) = (self.file.clone(), self.users.clone());
            Box::pin(async move {
                if why != Ending::Superseded { // or it could overwrite the other instance's changes
                    spawn_blocking(|| fs::write(file, users)).await??;
                }
                Ok(())
            })
        }
    }

    #[actix::main]
    async fn main() -> anyhow::Result<()> {
        let nest = Flock::builder("chat").species::<Room>();
        let flock = nest.idle_after::<Room>(Duration::from_secs(600)).join().await?;
        flock.by_id::<Room>(7)?.send(Chirp).await?; // every bird answers this message
        flock.leave().await?; // saves the room
        Ok(())
    }
}
