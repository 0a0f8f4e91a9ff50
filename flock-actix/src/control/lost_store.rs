//! Leaves the durable birds to the other nests while they can use the store and this nest can't.
//!
//! The core *withholds* the durable species for that time. Their birds then move, and the other nests
//! divide the slots of reminders among themselves, because both follow the nests' profiles.
//!
//! - `verdict`: decides when that begins and ends.

mod probes;
mod verdict;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::{Input, Member, Needs, NestId, SpeciesId, View};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::collections::{SortedMap, SortedSet};
use crate::control::core_handle::Core;
use crate::control::lost_store::verdict::Verdict;
use crate::delivery::DataPlane;
use crate::durable::storage::Storage;
use crate::runtime::lock;

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How many hosts of a species are asked at a time. In an outage of the store, all nests ask.
const ASKED: usize = 4;

/// Runs until the nest shuts down.
pub(crate) async fn watch(plane: Arc<DataPlane>, storage: Arc<Storage>, core: Arc<Core>) {
    let Some(directory) = &storage.directory else { return };
    let (mut verdict, mut rows) = (Verdict::default(), 0);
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
            verdict.on_answer(peer, answer, now);
        }
        let withheld = lock(&core.status).withheld.clone();
        if !verdict.on_tick(now, directory.unwritten_for(), !withheld.is_empty()) {
            continue;
        }
        let hosts = other_hosts(&plane.view(), &plane);
        let wanted = verdict.to_withhold(now, &withheld, &hosts);
        if wanted != withheld {
            plane.nest.submit(Input::Withhold(wanted));
        }
        for (&species, hosts) in &hosts {
            // A host that has said yes is asked again, and the others take turns.
            let (sure, rest): (Vec<_>, Vec<_>) =
                hosts.iter().partition(|host| verdict.says_yes(**host));
            let turns =
                rest.iter().cycle().skip(round * ASKED % rest.len().max(1)).take(rest.len());
            for &peer in sure.iter().chain(turns).take(ASKED).filter(|host| asked.insert(**host)) {
                let plane = plane.clone();
                let storage = storage.clone();
                probes.spawn(
                    async move { (peer, probes::ask(&plane, &storage, peer, species).await) },
                );
            }
        }
    }
}

/// For each durable species of this nest, the other members that could take its birds.
fn other_hosts(view: &View, plane: &DataPlane) -> SortedMap<SpeciesId, Vec<NestId>> {
    let durable = plane.hosted_species().filter(|species| species.rules.durable);
    let hosts_of = |species| {
        let can_take = |member: &&Member| {
            member.id != view.me()
                && view.is_eligible(member.id, Needs::new(species, &[]))
                && member.profile.as_ref().is_some_and(|profile| profile.is_durable(species))
        };
        (species, view.members().iter().filter(can_take).map(|member| member.id).collect())
    };
    durable.map(|species| hosts_of(SpeciesId::of(species.name))).collect()
}
