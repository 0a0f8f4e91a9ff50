//! Leaves the durable birds to the other nests while they can use the store and this nest can't.
//!
//! For that time, the core removes the durable species from the profile that this nest publishes
//! (`Input::Withhold`). Their birds then move, and the other nests divide the store's shards of reminders among
//! themselves, because both follow the profiles.
//!
//! - `policy`: decides when that begins and ends.

mod policy;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::{Input, Member, Needs, NestId, SpeciesId, View};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::base::collections::{SortedMap, SortedSet};
use crate::base::runtime::lock;
use crate::cluster::control::core_handle::Core;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::service::HAS_STORE;
use crate::durable::lost_store::policy::WithholdPolicy;
use crate::durable::storage::Storage;

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How many hosts of a species are asked at a time. In an outage of the store, all nests ask.
const ASKED: usize = 4;

/// Runs until the nest shuts down.
pub(crate) async fn watch(plane: Arc<DataPlane>, storage: Arc<Storage>, core: Arc<Core>) {
    let Some(directory) = &storage.directory else { return };
    let (mut policy, mut rows) = (WithholdPolicy::default(), 0);
    let (mut probes, mut asked) = (JoinSet::new(), SortedSet::new());
    for round in 0.. {
        sleep(LOOK_EVERY).await;
        if plane.is_closed() {
            return;
        }
        // On a slow link, the renewal of this nest's row may wait behind its commits.
        let written = storage.client.counters.rows_written.load(Ordering::Relaxed);
        if std::mem::replace(&mut rows, written) != written {
            directory.note_write();
        }
        let now = Instant::now();
        for (peer, answer) in std::iter::from_fn(|| probes.try_join_next()).flatten() {
            asked.remove(&peer);
            policy.on_answer(peer, answer, now);
        }
        let withheld = lock(&core.status).withheld.clone();
        if !policy.on_tick(now, directory.unwritten_for(), !withheld.is_empty()) {
            continue;
        }
        let hosts = other_hosts(&plane.view(), &plane);
        let wanted = policy.to_withhold(now, &withheld, &hosts);
        if wanted != withheld {
            plane.nest.submit(Input::Withhold(wanted));
        }
        for hosts in hosts.values() {
            // A host that has confirmed that it can use the store is asked again. The others are asked round-robin.
            let (with_store, rest): (Vec<_>, Vec<_>) =
                hosts.iter().partition(|host| policy.has_store(**host));
            let rotated =
                rest.iter().cycle().skip(round * ASKED % rest.len().max(1)).take(rest.len());
            for &peer in
                with_store.iter().chain(rotated).take(ASKED).filter(|host| asked.insert(**host))
            {
                let plane = plane.clone();
                probes.spawn(async move { (peer, has_store(&plane, peer).await) });
            }
        }
    }
}

/// Whether `peer` can use the store. `None` if it doesn't answer.
async fn has_store(plane: &Arc<DataPlane>, peer: NestId) -> Option<bool> {
    const ANSWER_WITHIN: Duration = Duration::from_secs(3);
    plane.call_service(peer, HAS_STORE, &[], ANSWER_WITHIN).await.ok()
}

/// For each durable species of this nest, the other members that could take its birds.
fn other_hosts(view: &View, plane: &DataPlane) -> SortedMap<SpeciesId, Vec<NestId>> {
    let durable = plane.hosted_species().filter(|species| species.rules.durable);
    let hosts_of = |species| {
        let can_take = |member: &&Member| {
            member.id != view.me()
                && view.is_eligible(member.id, Needs::of(species))
                && member.profile.is_durable(species)
        };
        (species, view.members().iter().filter(can_take).map(|member| member.id).collect())
    };
    durable.map(|species| hosts_of(SpeciesId::of(species.name))).collect()
}
