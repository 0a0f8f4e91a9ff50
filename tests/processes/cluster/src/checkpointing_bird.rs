//! `CheckpointingBird`: a bird that answers only after another nest holds a checkpoint of its
//! state.

use actix::{Actor, Context, Handler, Message, ResponseFuture};
use flock_actix::in_memory::{Checkpoints, Migrate, SnapshotError, Standby};
use flock_actix::{Bird, Hatching};
use serde::{Deserialize, Serialize};

/// Adds one to the count, and waits until another nest holds a checkpoint. Returns the new count or
/// an error.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<u64, String>")]
pub struct Keep;

/// A counter that never loses an acknowledged increment if a single nest dies.
#[derive(Debug)]
pub struct CheckpointingBird {
    kept: u64,
    checkpoints: Checkpoints,
}

impl Actor for CheckpointingBird {
    type Context = Context<Self>;
}

impl Bird for CheckpointingBird {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { kept: 0, checkpoints: bird.checkpoints() })
    }
}

impl Migrate for CheckpointingBird {
    type Snapshot = u64;

    const STANDBY: Standby = Standby::WHEN_ASKED;

    fn snapshot(&mut self) -> u64 {
        self.kept
    }

    fn restore((): (), kept: Result<u64, SnapshotError>, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { kept: kept?, checkpoints: bird.checkpoints() })
    }
}

flock_actix::bird!(CheckpointingBird as "keeper", migrates { Keep });

impl Handler<Keep> for CheckpointingBird {
    type Result = ResponseFuture<Result<u64, String>>;

    fn handle(&mut self, Keep: Keep, _: &mut Context<Self>) -> Self::Result {
        self.kept += 1;
        let (kept, copy) = (self.kept, self.checkpoints.checkpoint());
        Box::pin(async move { copy.await.map(|_| kept).map_err(|error| error.to_string()) })
    }
}
