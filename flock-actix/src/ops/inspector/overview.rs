//! Combines the reports of all nests into the JSON API's responses for `cluster`, `nests`,
//! `species`, `moves` and `ring`.

use std::time::Duration;

use flock_proto::{Fingerprint, LostNest, NestName};
use serde_json::{Value, json};
use tokio::sync::MutexGuard;
use tokio::time::Instant;

use crate::base::collections::{SortedMap, SortedSet, sort_by, sort_by_key};
use crate::base::documents::nests::{Cluster, Figures, Kind, Nest, Problem};
use crate::base::error::amounts::Count;
use crate::base::runtime::lock;
use crate::ops::inspector::report::{LISTED, Report, most_waited_for};
use crate::ops::inspector::species::AllSpecies;
use crate::ops::inspector::symptom::Symptom;
use crate::ops::inspector::{Inspector, NoAnswer, Query, causes};
use crate::ops::monitor::census;
use crate::ops::monitor::health::wording::Wording;

/// Requests that arrive within this time share the same reports.
const SHARED_FOR: Duration = Duration::from_millis(300);

/// If a peer sends no report, this nest counts that peer's birds locally. This is how often it
/// repeats the count.
const RECOUNT_EVERY: Duration = Duration::from_secs(10);

/// The number of evenly spaced positions at which `ring` reports the owner.
const RING_SLOTS: u64 = 720;

const DOWN: &str = "this nest is down. Restart it, or run `flockctl forget` if it is gone for good";

const SILENT: &str =
    "this nest doesn't answer, so its figures are stale. Check its load and its log";

#[derive(Default)]
pub(super) struct Reports {
    gathered: Option<Instant>,
    nests: SortedMap<NestName, KnownNest>,
}

#[derive(Default)]
struct KnownNest {
    /// The nest's last report, and when it arrived.
    last: Option<(Report, Instant)>,
    is_fresh: bool,
    /// Set if the nest is a member but didn't report.
    no_answer: Option<NoAnswer>,
    owned: usize,
    grounded: usize,
    /// When this nest last counted the peer's birds locally, and the membership hash at that time.
    /// It counts them only if the peer sends no report.
    counted: Option<(Fingerprint, Instant)>,
}

impl Reports {
    fn fresh(&self) -> impl Iterator<Item = (&NestName, &Report)> {
        let fresh = self.nests.iter().filter(|(_, known)| known.is_fresh);
        fresh.filter_map(|(name, known)| Some((name, &known.last.as_ref()?.0)))
    }

    fn birds(&self) -> usize {
        self.nests.values().map(|known| known.owned).fold(0, usize::saturating_add)
    }

    fn problems<'a>(&'a self, me: &NestName, lost: &'a [LostNest]) -> Vec<(&'a NestName, Symptom)> {
        let my_view = self.fresh().find(|(name, _)| *name == me).map(|(_, report)| report.view);
        // The other lost nests may still run, and each nest reports that it is cut off from them.
        let dead = lost.iter().filter(|nest| nest.has_ended);
        let mut problems: Vec<_> = dead.map(|nest| (&nest.name, Symptom::plain(DOWN))).collect();
        sort_by_key(&mut problems, |(nest, _)| *nest);
        for (nest, report) in self.fresh() {
            problems.extend(report.symptoms.iter().map(|symptom| (nest, symptom.clone())));
            if my_view.is_some_and(|view| view != report.view) {
                let text = format!(
                    "this nest disagrees with {me} about the members. If that lasts, check the \
                     network between them"
                );
                problems.push((nest, Symptom::plain(&text)));
            }
        }
        for (nest, KnownNest { grounded, .. }) in
            self.nests.iter().filter(|(_, known)| known.grounded > 0)
        {
            let wording = Wording::counted(
                "crashes have grounded ",
                Count(*grounded, "bird"),
                ", which `flockctl birds --state grounded` lists. Fix the cause. \
                 `flockctl revive NAME` revives a bird at once",
            );
            problems.push((nest, Symptom::new(Kind::BirdsGrounded.about(""), wording)));
        }
        for (nest, _) in
            self.nests.iter().filter(|(_, known)| known.no_answer == Some(NoAnswer::Silent))
        {
            problems.push((nest, Symptom::plain(SILENT)));
        }
        problems
    }
}

impl Inspector {
    /// Asks all members for their reports. Returns `None` if this nest is shut down.
    async fn reports(&self) -> Option<MutexGuard<'_, Reports>> {
        let mut reports = self.state.reports.lock().await;
        if reports.gathered.is_some_and(|at| at.elapsed() < SHARED_FOR) {
            return Some(reports);
        }
        let view = self.flock.plane().view();
        let answers = self.ask_all::<Report>(&view, |_| Query::Report).await;
        let states = lock(&self.flock.core().status).states.clone();
        reports.nests.retain(|name, known| {
            if view.members().iter().all(|member| member.name != *name) {
                *known = KnownNest { last: known.last.take(), ..KnownNest::default() };
            }
            states.contains_key(name)
        });
        for (member, answer) in answers {
            let known = reports.nests.entry(member.name.clone()).or_default();
            (known.is_fresh, known.no_answer) = (answer.is_ok(), answer.as_ref().err().copied());
            let is_recent =
                |(of, at): (_, Instant)| of == view.fingerprint() && at.elapsed() < RECOUNT_EVERY;
            match answer {
                Ok(report) => {
                    known.owned = report.owned;
                    known.grounded = report.figures.birds.get("grounded").copied().unwrap_or(0);
                    known.last = Some((report, Instant::now()));
                }
                Err(_) if known.counted.is_some_and(is_recent) => {}
                Err(_) => {
                    known.counted = Some((view.fingerprint(), Instant::now()));
                    let (view, id) = (view.clone(), member.id);
                    let count = self.scan(move |flock| {
                        let (mut owned, mut grounded) = (0, 0);
                        census::scan(flock, &view, id, |bird| {
                            owned += 1;
                            grounded += usize::from(bird.grounded);
                        })?;
                        Some((owned, grounded))
                    });
                    (known.owned, known.grounded) = count.await?;
                }
            }
        }
        reports.gathered = Some(Instant::now());
        Some(reports)
    }

    pub(crate) async fn cluster(&self) -> Option<Value> {
        let (reports, plane) = (self.reports().await?, self.flock.plane());
        let species: SortedSet<_> =
            reports.fresh().flat_map(|(_, report)| &report.species).collect();
        let mut busiest: Vec<_> = reports.fresh().flat_map(|(_, report)| &report.busiest).collect();
        sort_by(&mut busiest, |a, b| {
            let [a, b] = [a, b].map(|bird| bird.handled_per_second + bird.events_per_second);
            b.total_cmp(&a)
        });
        busiest.truncate(LISTED);
        let waited_for =
            most_waited_for(reports.fresh().flat_map(|(_, report)| &report.waited_for));
        let lost = lock(&self.flock.core().status).lost.clone();
        let problems = reports.problems(&plane.name, &lost);
        let texts = problems.iter().map(|(nest, symptom)| Problem {
            nest: nest.to_string(),
            text: symptom.wording.advice().to_string(),
        });
        Some(json!(Cluster {
            nest: plane.name.clone(),
            view: format!("{:016x}", plane.view().fingerprint().0),
            birds: self.flock.count().await,
            species: species.into_iter().cloned().collect(),
            problems: texts.collect(),
            causes: causes::document(&problems),
            busiest: busiest.into_iter().cloned().collect(),
            waited_for,
        }))
    }

    pub(crate) async fn nests(&self) -> Option<Value> {
        let (reports, plane) = (self.reports().await?, self.flock.plane());
        let (view, status) = (plane.view(), lock(&self.flock.core().status).clone());
        let (unknown, birds) = (KnownNest::default(), reports.birds().max(1));
        let nests = status.states.iter().map(|(name, (state, since))| {
            let member = view.members().iter().find(|member| member.name == *name);
            let profile = member.map(|member| &member.profile);
            let lost = status.lost.iter().find(|lost| lost.name == *name);
            let known = reports.nests.get(name).unwrap_or(&unknown);
            let address = member.map(|member| &*member.address).or(lost.map(|lost| &*lost.address));
            json!(Nest {
                name: name.to_string(),
                address: address.map(String::from),
                state: state.to_string(),
                state_seconds: plane.now().since(*since).as_secs(),
                weight: member.map_or(0, |member| member.weight),
                labels: profile.map(|profile| profile.labels.iter().cloned().collect()),
                zone: profile.and_then(|profile| profile.zone.clone()),
                pending_weight: member.map_or(0, |member| member.due),
                ring_share: member.map_or(0.0, |member| view.ring().share(member.id)),
                birds: known.owned,
                bird_share: known.owned as f64 / birds as f64,
                stale: !known.is_fresh,
                stale_reason: known.no_answer.map(|why| why.to_string()),
                age_seconds: known.last.as_ref().map(|(_, at)| at.elapsed().as_secs_f64()),
                figures: known.last.as_ref().map(|(report, _)| report.figures.clone()),
            })
        });
        Some(nests.collect())
    }

    pub(crate) async fn species(&self) -> Option<Value> {
        let mut all = AllSpecies::default();
        self.reports().await?.fresh().for_each(|(_, report)| all.merge(&report.by_species));
        Some(all.document())
    }

    /// The names of the durable species of all nests, as each has last reported them.
    pub(super) async fn durable_species(&self) -> Vec<String> {
        let Some(reports) = self.reports().await else { return Vec::new() };
        let last = reports.nests.values().filter_map(|known| known.last.as_ref());
        let names: SortedSet<_> =
            last.flat_map(|(report, _)| report.by_species.durable()).collect();
        names.into_iter().cloned().collect()
    }

    pub(crate) async fn moves(&self) -> Option<Value> {
        let reports = self.reports().await?;
        let sum = |of: fn(&Figures) -> u64| {
            reports.fresh().map(|(_, report)| of(&report.figures)).fold(0, u64::saturating_add)
        };
        Some(json!({
            "moving": sum(|figures| figures.moving as u64),
            "waiting": sum(|figures| figures.waiting_to_move as u64),
            "moved": sum(|figures| figures.moved),
            "merged": sum(|figures| figures.merged),
            "moves": reports.fresh().flat_map(|(_, report)| &report.moves).collect::<Vec<_>>(),
        }))
    }

    pub(crate) fn ring(&self) -> Value {
        let view = self.flock.plane().view();
        let nests = view
            .members()
            .iter()
            .map(|member| json!({ "name": member.name, "share": view.ring().share(member.id) }));
        let owners = (0..RING_SLOTS).filter_map(|slot| view.owner(u64::MAX / RING_SLOTS * slot));
        let slots =
            owners.filter_map(|id| view.members().iter().position(|member| member.id == id));
        json!({ "nests": nests.collect::<Value>(), "slots": slots.collect::<Value>() })
    }
}
