//! Polls the load of the nests to which many calls are in flight, and logs when shedding begins and ends.
//!
//! It asks every 50 ms. The latency of the calls themselves can't replace these reports, because it includes the
//! time spent in slow handlers.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::NestId;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::base::collections::SortedSet;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::service::LOAD;
use crate::cluster::overload::load::{Load, Wait};
use crate::cluster::overload::shedder::Shedder;

const ASK_EVERY: Duration = Duration::from_millis(50);

pub(crate) async fn run(plane: Arc<DataPlane>) {
    let Some(shedder) = &plane.shedder else { return };
    let mut questions = JoinSet::new();
    let mut asked = SortedSet::new();
    let mut sheds = false;
    loop {
        let view = plane.view();
        while let Some(Ok(nest)) = questions.try_join_next() {
            asked.remove(&nest);
        }
        for nest in shedder.nests_to_ask(&view) {
            if nest == plane.me() {
                shedder.on_report(&view, nest, &plane.load(), plane.now());
            } else if asked.insert(nest) {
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

/// Returns the nest that it has asked.
async fn ask(plane: Arc<DataPlane>, shedder: Arc<Shedder>, nest: NestId) -> NestId {
    let load = plane.call_service(nest, LOAD, &[], shedder.target).await;
    let load = load.unwrap_or_else(|_| Load { placement: Wait::ENDLESS, ..Load::default() });
    shedder.on_report(&plane.view(), nest, &load, plane.now());
    nest
}
