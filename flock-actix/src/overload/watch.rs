//! Asks the nests to which many calls are on their way for their load, and logs when shedding begins and ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::NestId;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::delivery::DataPlane;
use crate::delivery::service::LOAD;
use crate::error::CallError;
use crate::overload::load::{Load, Wait};
use crate::overload::shedder::Shedder;

const ASK_EVERY: Duration = Duration::from_millis(50);

pub(crate) async fn run(plane: Arc<DataPlane>) {
    let Some(shedder) = &plane.shedder else { return };
    let mut questions = JoinSet::new();
    let mut asked = BTreeSet::new();
    let mut sheds = false;
    loop {
        while let Some(Ok(nest)) = questions.try_join_next() {
            asked.remove(&nest);
        }
        for nest in shedder.nests_to_ask(&plane.view()) {
            if asked.insert(nest) {
                questions.spawn(ask(plane.clone(), shedder.clone(), nest));
            }
        }
        let bottleneck = shedder.bottleneck(plane.now());
        let nest = plane.name.as_str();
        match (std::mem::replace(&mut sheds, bottleneck.is_some()), bottleneck) {
            (false, Some(bottleneck)) => tracing::warn!(nest, "{}", bottleneck.advice()),
            (true, None) => tracing::info!(nest, "calls are no longer refused"),
            _ => {}
        }
        sleep(ASK_EVERY).await;
    }
}

async fn ask(plane: Arc<DataPlane>, shedder: Arc<Shedder>, nest: NestId) -> NestId {
    let answer = match nest == plane.me() {
        true => Ok(plane.load()),
        false => plane.call_service(nest, LOAD, &[], shedder.target).await,
    };
    let load = answer.unwrap_or_else(|error| match error {
        // Nests up to version 0.1.4 don't know the question. They have the same store as this one.
        CallError::NotHeard => plane.load(),
        _ => Load { placement: Wait::ENDLESS, ..Load::default() },
    });
    shedder.on_report(&plane.view(), nest, &load, plane.now());
    nest
}
