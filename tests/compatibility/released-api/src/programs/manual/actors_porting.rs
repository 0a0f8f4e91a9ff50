mod block_1 {
    use actix::prelude::*;
    use flock_actix::{BirdRef, Flock, birds::*, in_memory::Migrate};
    use serde::{Deserialize, Serialize};

    #[derive(Message, Serialize, Deserialize)]
    #[rtype(result = "()")]
    struct Begun(BirdRef<Match>);

    #[derive(Clone, Default, Message, Serialize, Deserialize)]
    #[rtype(result = "()")]
    struct Players(#[serde(with = "flock_actix::recipient")] Vec<Recipient<Begun>>);

    #[derive(Clone, Serialize, Deserialize, Migrate)]
    struct Match {
        players: Players,
        me: BirdRef<Match>, // in place of `ctx.address()`
    }

    flock_actix::bird!(Match as "match", migrates { Players });

    impl Bird for Match {
        type Args = ();
        async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
            match bird.why() {
                HatchWhy::Start => Ok(Match { players: Players::default(), me: bird.bird_ref() }),
                _ => Err(Gone.into()), // its state is lost, so it ends; the sessions learn that from `losses`
            }
        }
    }

    impl Actor for Match {
        type Context = Context<Self>;
    }

    impl Handler<Players> for Match {
        type Result = ();
        fn handle(&mut self, players: Players, _: &mut Context<Self>) {
            players.0.iter().for_each(|player| player.do_send(Begun(self.me.clone())));
            self.players = players;
        }
    }

    // The lobby's handler awaits this in its `ResponseFuture`.
    async fn begin(flock: Flock, random_id: u64, players: Players) -> anyhow::Result<()> {
        let game = flock.start::<Match>(&format!("match-{random_id}"), ()).await?;
        Ok(game.send(players).await?)
    }
}
