//! Pauses a bird while its nest looks for a build that reads more of a message or a stored value.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{
    BirdName, BuildId, Fence, Input, Member, MessageId, NestId, NestState, SpeciesId,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::base::codec::{self, Loss, Unknown, Value};
use crate::base::collections::SortedMap;
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::lock;
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, State};
use crate::cluster::delivery::builds::moves::CallKey;
use crate::cluster::delivery::builds::sample::PayloadSample;
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::builds::wait::{BuildWait, SearchProgress, UnreadSnapshot};
use crate::cluster::delivery::builds::{BuildVerdict, Generation};
use crate::cluster::delivery::decode::BindingPurpose;
use crate::cluster::delivery::field_rules::FieldRules;
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::delivery::service::{self, READS};

/// A build that takes longer to answer counts as reading more.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// One search of one instance.
struct BuildSearch {
    entry: Arc<BirdEntry>,
    /// The instance's fencing token, whose address also tells it from later instances.
    fence: Arc<AtomicU64>,
    generation: Generation,
    /// The call that waits for the search.
    call: Option<CallKey>,
}

impl BirdEntry {
    /// Notes a stored value that the hatching bird may be unable to decode completely, with its `unknown` fields if
    /// it has found any.
    #[cold]
    pub(crate) fn note_unread(
        &self,
        part: &PayloadKind,
        stored: impl FnOnce() -> Bytes,
        unknown: Option<&Unknown>,
    ) {
        match unknown.map(Unknown::digests) {
            Some(digests) => lock(&self.state).build_wait().add(part, digests, stored),
            None => {
                let stored = stored();
                let digests = (0, xxh3_64(&stored));
                lock(&self.state).build_wait().add(part, digests, || stored);
            }
        }
    }

    /// Forgets the stored values of an earlier hatch.
    pub(crate) fn forget_unread(&self) {
        lock(&self.state).build_wait_if_any().into_iter().for_each(BuildWait::forget_stored);
    }

    /// Whether the bird may go on in this build, and take this message if there is one. If not, its task is
    /// woken when it may, unless the core moves it. Call this only while builds differ.
    #[cold]
    pub(crate) fn suits_build(self: &Arc<Self>, message: Option<(PayloadKind, &[u8])>) -> bool {
        self.suits_build_for(None, message)
    }

    /// Like [`Self::suits_build`], and counts a move against this call.
    pub(crate) fn suits_build_for(
        self: &Arc<Self>,
        call: Option<CallKey>,
        message: Option<(PayloadKind, &[u8])>,
    ) -> bool {
        let plane = &self.home;
        let Some(species) = self.species() else { return true };
        let generation = plane.builds.generation();
        let stored = match lock(&self.state).build_wait_if_any() {
            None => Vec::new(),
            Some(BuildWait { progress: SearchProgress::Waiting(_), .. }) => return false,
            Some(wait) if wait.progress == SearchProgress::Stays(generation) => return true,
            Some(wait) if wait.progress == SearchProgress::StoredChecked(generation) => Vec::new(),
            Some(wait) => wait.stored.clone(),
        };
        let payloads = stored.iter().map(|value| (value.part.clone(), &value.bytes[..]));
        let samples: Vec<_> = payloads
            .chain(message)
            .filter_map(|(part, payload)| PayloadSample::take(plane, species, &part, payload))
            .filter(|sample| sample.lacks.is_err() || !planted(Bug::IgnoredFields))
            .filter(|sample| plane.builds.verdict(sample.digest).is_none())
            .collect();
        if samples.is_empty() {
            if !stored.is_empty() {
                lock(&self.state).build_wait().progress = SearchProgress::StoredChecked(generation);
            }
            return true;
        }
        let mut state = lock(&self.state);
        let Some(fence) = state.instance.as_ref().map(|instance| instance.fence.clone()) else {
            return true;
        };
        state.build_wait().progress = SearchProgress::Waiting(generation);
        drop(state);
        plane.spawn(BuildSearch { entry: self.clone(), fence, generation, call }.run(samples));
        false
    }

    /// Whether the bird takes no message from other nests, because it looks for another build or moves there.
    pub(crate) fn awaits_other_build(&self) -> bool {
        let is_waiting = |wait: &BuildWait| matches!(wait.progress, SearchProgress::Waiting(_));
        self.home.builds.differ()
            && lock(&self.state).build_wait_if_any().is_some_and(|wait| is_waiting(wait))
    }

    /// Fails if a reminder or a job must wait, because a build that may read more of this message is up or has just
    /// gone. In the first case, the bird moves there.
    pub(crate) fn admit_work<B: AsRef<[u8]>>(
        self: &Arc<Self>,
        species: SpeciesId,
        message: impl FnOnce() -> Option<(MessageId, B)>,
    ) -> Result<(), String> {
        let plane = &self.home;
        let is_missed =
            plane.builds.misses_later(species, || plane.settings.system_clock.calendar());
        let needs_check = is_missed || plane.builds.differ();
        let Some((id, body)) = needs_check.then(message).flatten() else { return Ok(()) };
        let (part, body) = (PayloadKind::Message(id.0), body.as_ref());
        let sample = plane
            .species(species)
            .and_then(|species| PayloadSample::take(plane, species, &part, body));
        let Some(lacks) = sample
            .map(|sample| sample.lacks)
            .filter(|lacks| !lacks.as_ref().is_ok_and(BTreeSet::is_empty))
        else {
            return Ok(());
        };
        let moves = plane.builds.differ() && !self.suits_build(Some((part, body)));
        // Work that can't be read at all fails by itself, with the cause.
        match lacks.unwrap_or_default().first() {
            Some(field) if moves || is_missed => {
                Err(format!("it waits a few minutes for a build that knows its field `{field}`"))
            }
            _ => Ok(()),
        }
    }

    /// Notes what the hatching bird can't read of its snapshot. `value` and `loss` are the results of decoding `bytes`.
    #[cold]
    pub(crate) fn note_snapshot(
        &self,
        rules: FieldRules,
        bytes: &[u8],
        value: &dyn Value,
        mut loss: Loss,
    ) {
        let plane = &self.home;
        if plane.has_only_defaults(rules.species, &PayloadKind::Snapshot, bytes) {
            return;
        }
        // The value is encoded again. If it contains a `Recipient`, that needs a binding to this nest.
        let find = || plane.decoder(rules).unknown_fields(bytes, value, &mut loss);
        let kept = plane.bound(BindingPurpose::Encoding, || caught(find)).unwrap_or_default();
        lock(&self.state).build_wait().snapshot = UnreadSnapshot { kept, lost: loss.fields };
    }

    pub(crate) fn take_unread_snapshot(&self) -> UnreadSnapshot {
        let mut state = lock(&self.state);
        state.build_wait_if_any().map(|wait| std::mem::take(&mut wait.snapshot)).unwrap_or_default()
    }

    /// Ends the wait of the entry's instance, if `is_meant` returns `true` for its fencing token.
    fn resume(
        &self,
        is_meant: impl Fn(&Arc<AtomicU64>) -> bool,
        next: fn(Generation) -> SearchProgress,
    ) {
        let mut state = lock(&self.state);
        if state.instance.as_ref().is_some_and(|instance| is_meant(&instance.fence))
            && let Some(wait) = state.build_wait_if_any()
            && let SearchProgress::Waiting(generation) = wait.progress
        {
            wait.progress = next(generation);
            state.waker.iter().for_each(Waker::wake_by_ref);
        }
    }
}

impl State {
    fn build_wait(&mut self) -> &mut BuildWait {
        self.rare().build_wait.get_or_insert_default()
    }

    fn build_wait_if_any(&mut self) -> Option<&mut BuildWait> {
        self.rare.as_mut()?.build_wait.as_deref_mut()
    }
}

impl BuildSearch {
    async fn run(self, samples: Vec<PayloadSample>) {
        let plane = &self.entry.home;
        let mut to = Vec::new();
        for sample in samples {
            let mut best = BuildVerdict::NoBetter;
            for (build, nest) in plane.nest_of_each_other_build(sample.species, self.entry.hash) {
                let verdict = ask(plane, nest, &sample).await;
                best = best.max(verdict);
                if verdict == BuildVerdict::ReadsMore {
                    to.push(build);
                    self.report_if_stranded(&sample, build);
                }
            }
            if best != BuildVerdict::ReadsMore {
                plane.builds.remember(self.generation, sample.digest, best);
            }
        }
        let is_own = |fence: &Arc<AtomicU64>| Arc::ptr_eq(fence, &self.fence);
        if to.is_empty() {
            return self.entry.resume(is_own, |_| SearchProgress::Unchecked);
        }
        self.call.into_iter().for_each(|call| plane.builds.moves.count(call));
        let fence = Fence(self.fence.load(Ordering::Acquire));
        plane.nest.submit(Input::Divert { name: self.entry.name.clone(), fence, to });
    }

    /// Reports a bird whose stored values only a build that was started earlier can decode.
    ///
    /// The build that was started last will probably replace the others. Without this report, a faulty canary would
    /// look healthy until the other builds are gone.
    fn report_if_stranded(&self, sample: &PayloadSample, other: BuildId) {
        let plane = &self.entry.home;
        let view = plane.view();
        let mut others = view.other_builds(sample.species).filter(|(_, build)| *build == other);
        if let Err(why) = &sample.lacks
            && matches!(
                sample.part,
                PayloadKind::Args | PayloadKind::State | PayloadKind::Entries(_)
            )
            && others.all(|(member, _)| member.id < view.me())
            && let Some(species) = plane.species(sample.species)
        {
            plane.builds.unread.note_bird(species.shown_as, &self.entry.name, why, plane.now());
        }
    }
}

async fn ask(plane: &Arc<DataPlane>, nest: NestId, sample: &PayloadSample) -> BuildVerdict {
    let Ok(body) = codec::encode_for("", sample).map(|body| body.0.clone()) else {
        return BuildVerdict::ReadsMore;
    };
    plane.call_service(nest, READS, &body, ANSWER_WITHIN).await.unwrap_or(BuildVerdict::ReadsMore)
}

impl DataPlane {
    /// Prefers the nests that are up, and spreads the birds over them.
    fn nest_of_each_other_build(
        &self,
        species: SpeciesId,
        bird: u64,
    ) -> SortedMap<BuildId, NestId> {
        let view = self.view();
        let mut members: Vec<_> = view.other_builds(species).collect();
        let rank = |member: &Member| (member.state == NestState::Up, member.id.0 ^ bird);
        members.sort_unstable_by_key(|(member, _)| rank(member));
        let mut nests = SortedMap::new();
        for (member, build) in members {
            nests.insert(build, member.id);
        }
        nests
    }

    pub(in crate::cluster::delivery) fn on_sample(self: &Arc<Self>, body: &[u8], reply: ReplyTo) {
        match codec::decode::<PayloadSample>(body) {
            Ok(sample) => service::answer(reply, &sample.compare_builds(self)),
            Err(error) => reply.fail(error),
        }
    }

    /// Applies `Effect::Stay`.
    pub(crate) fn let_stay(&self, name: &BirdName, fence: Fence) {
        let is_meant = |own: &Arc<AtomicU64>| own.load(Ordering::Acquire) == fence.0;
        if let Some(entry) = self.table.find(name.as_str(), name.hash64()) {
            entry.resume(is_meant, SearchProgress::Stays);
        }
    }
}
