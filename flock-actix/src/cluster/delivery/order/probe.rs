//! A call that follows the other messages to a bird, and that the bird's nest answers in its place. The answer shows that
//! those messages have arrived.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Course, MessageId, NestId, SpeciesId, Time};
use tokio::time::sleep;

use crate::base::error::CallError;
use crate::base::runtime::backoff::Backoff;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::{LOOK_AGAIN, PATIENCE};
use crate::cluster::delivery::send::{Routed, Source};

pub(crate) const PROBE: MessageId = MessageId::of("flock.probe");

/// The payload of a probe that also waits until the bird has taken the casts before it.
const AWAITS_CASTS: &[u8] = &[1];

/// The payload of a probe that drops the casts which wait for a hatch.
const DROPS_CASTS: &[u8] = &[2];

/// The payload of the probe that a bird's new nest sends before the hatch. If another nest holds messages for the
/// bird, this probe waits behind them. The probe of a nest that only stops forwarding has no payload.
const FOR_ARRIVAL: &[u8] = &[3];

/// The longest pause between two looks at a bird's progress.
const LONGEST_PAUSE: Duration = Duration::from_millis(50);

/// MessagePack's nil.
const ANSWER: &[u8] = b"\xc0";

impl DataPlane {
    /// Waits until these birds have taken this nest's earlier casts, but at most for `within`.
    pub(crate) async fn await_casts(self: &Arc<Self>, birds: &[BirdName], within: Duration) {
        self.follow_casts(birds, AWAITS_CASTS, within).await;
    }

    /// Drops the casts that wait for this bird to hatch, because they would create it again after its deletion.
    pub(crate) async fn drop_waiting_casts(self: &Arc<Self>, bird: &BirdName, within: Duration) {
        self.follow_casts(std::slice::from_ref(bird), DROPS_CASTS, within).await;
    }

    async fn follow_casts(self: &Arc<Self>, birds: &[BirdName], payload: &[u8], within: Duration) {
        let (until, mut queued) = (self.now() + within, birds.to_vec());
        while self.queues.is_active() && self.now() < until {
            queued.retain(|bird| self.queues.has(bird.as_str()));
            if queued.is_empty() {
                break;
            }
            sleep(LOOK_AGAIN).await;
        }
        let view = self.view();
        // The senders' links differ from that of the probes. With labels, any nest may be a bird's first.
        let owners = birds.iter().filter_map(|bird| view.owner(bird.hash64()));
        let all = view.members().iter().map(|member| member.id);
        let mut nests: Vec<_> = if view.is_uniform() { owners.collect() } else { all.collect() };
        nests.sort();
        nests.dedup();
        // A thread that runs none of these birds may be blocked.
        let only = if let [bird] = birds { Some(bird.hash64()) } else { None };
        self.confirm(
            nests.into_iter().flat_map(|nest| self.links_to(nest, only)).collect(),
            until.since(self.now()),
        )
        .await;
        let probe = |bird: &BirdName| {
            self.call_encoded::<()>(
                bird.as_str(),
                self.probe_info(),
                payload,
                until.since(self.now()),
            )
        };
        for probe in birds.iter().map(probe).collect::<Vec<_>>() {
            // After an error, there is no bird to wait for.
            let _ = probe.await;
        }
    }

    /// Waits until the messages to this bird that are on `nest`, or on their way there, have reached its mailbox.
    pub(super) async fn probe_through(
        self: &Arc<Self>,
        bird: &BirdName,
        (nest, course): (NestId, Course),
        is_for_arrival: bool,
    ) {
        let (until, payload) =
            (self.now() + PATIENCE, if is_for_arrival { FOR_ARRIVAL } else { &[] });
        self.confirm(self.links_to(nest, Some(bird.hash64())), PATIENCE).await;
        let (mut info, within) = (self.probe_info(), until.since(self.now()));
        let Some(answer) = self.pending.add::<()>(&mut info, Self::decode_own, within, None, None)
        else {
            return;
        };
        let mut probe = self.own_envelope(bird.as_str(), &info, payload, within);
        loop {
            if self.view().member(nest).is_none() || self.is_closed() || !answer.is_waiting() {
                return probe.fail(CallError::Interrupted);
            }
            match self.forward(
                bird.as_str(),
                bird.hash64(),
                Source::PassingQueue(None),
                probe,
                (nest, course),
            ) {
                Routed::Taken(_) => break,
                Routed::Behind(back)
                | Routed::Misrouted(back)
                | Routed::NoRoute(back)
                | Routed::NoRoom(back) => probe = back,
            }
            sleep(LOOK_AGAIN).await;
        }
        // An error means that the bird is gone.
        self.while_member(nest, poll_fn(|cx| answer.poll(cx))).await;
    }

    fn probe_info(&self) -> CallInfo {
        CallInfo::new(self.me(), SpeciesId(0), PROBE)
    }
}

impl State {
    /// Whether a probe has reached the bird's mailbox.
    fn ends_probe(&self, awaits_casts: bool) -> bool {
        match self.phase {
            BirdPhase::Running | BirdPhase::Ending => true,
            BirdPhase::BackingOff(_) => awaits_casts,
            BirdPhase::Hatching | BirdPhase::Retrying(_) => !awaits_casts || !self.is_gated(),
            _ => false,
        }
    }

    fn take_casts_before_hatch(&mut self) -> Vec<Envelope> {
        if matches!(self.phase, BirdPhase::Running | BirdPhase::Ending) {
            return Vec::new();
        }
        self.withdraw(|inbox| inbox.take_if(Envelope::counts_if_lost))
    }

    fn take_probes(&mut self) -> Vec<Envelope> {
        if !self.rare.as_ref().is_some_and(|rare| rare.has_probes) {
            return Vec::new();
        }
        let ends = [false, true].map(|awaits_casts| self.ends_probe(awaits_casts));
        self.rare().has_probes = ends != [true; 2];
        let has_ended = |message: &Envelope| {
            message.info().message == PROBE && ends[usize::from(awaits_casts(message))]
        };
        self.withdraw(|inbox| inbox.take_if(has_ended))
    }
}

impl BirdEntry {
    /// Answers a probe, or else queues it. It then follows the other messages if they go elsewhere.
    #[inline(never)]
    pub(in crate::cluster::delivery) fn on_probe(
        self: &Arc<Self>,
        probe: Envelope,
    ) -> Result<(), (Envelope, BirdPhase)> {
        if has_payload(&probe, DROPS_CASTS) {
            self.fail_all(self.with(State::take_casts_before_hatch), &CallError::NoSuchBird);
        }
        let has_returned = !awaits_casts(&probe) && self.home.members.is_me(probe.info().origin);
        let probe = self.with(|state| match state.phase {
            BirdPhase::Moved(_) | BirdPhase::Grounded(_) | BirdPhase::Gone => {
                Err((probe, state.phase.clone()))
            }
            _ if has_returned || state.ends_probe(awaits_casts(&probe)) => Ok(Some(probe)),
            _ => {
                if let BirdPhase::BackingOff(until) = &mut state.phase {
                    *until = Time::default();
                }
                state.rare().has_probes = true;
                state.inbox.push_anyway(probe, &self.home.settings.messages);
                Ok(None)
            }
        });
        probe.map(|probe| self.answer_probes(probe))
    }

    /// Like [`Self::with`], for a change after which this entry may answer probes. No bird ever gets one.
    pub(in crate::cluster::delivery) fn with_probes<R>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut State) -> R,
    ) -> R {
        let (result, probes) = self.with(|state| (change(state), state.take_probes()));
        self.answer_probes(probes);
        result
    }

    fn answer_probes(self: &Arc<Self>, probes: impl IntoIterator<Item = Envelope>) {
        for probe in probes {
            let (taken, ahead) = self.with(|state| (state.handled, state.inbox.up_to_last_cast()));
            if ahead > 0 && has_payload(&probe, AWAITS_CASTS) {
                self.home.spawn(self.clone().answer_after_casts(probe, taken, ahead));
            } else {
                answer(probe);
            }
        }
    }

    /// Answers a probe once the bird has taken the `ahead` messages before it. `taken` is the bird's count of messages when
    /// the probe arrived. If the instance ends first, the probe is routed again.
    async fn answer_after_casts(self: Arc<Self>, probe: Envelope, taken: u32, ahead: usize) {
        let mut pauses = Backoff::new(LOOK_AGAIN, LONGEST_PAUSE);
        while !probe.is_over(self.home.now()) {
            let is_done = self.with(|state| match state.phase {
                BirdPhase::BackingOff(_) => Some(true),
                _ if state.handled.wrapping_sub(taken) as usize >= ahead => Some(true),
                _ => state.instance.is_some().then(|| state.inbox.up_to_last_cast() == 0),
            });
            match is_done {
                Some(true) => return answer(probe),
                Some(false) => sleep(pauses.advance()).await,
                None => return self.home.dispatch_or_fail(self.name.as_str(), probe),
            }
        }
        probe.fail(CallError::TimedOut);
    }
}

fn has_payload(message: &Envelope, payload: &[u8]) -> bool {
    matches!(message, Envelope::Encoded(call) if call.info.message == PROBE && call.body[..] == *payload)
}

fn awaits_casts(probe: &Envelope) -> bool {
    has_payload(probe, AWAITS_CASTS) || has_payload(probe, DROPS_CASTS)
}

pub(super) fn is_for_arrival(message: &Envelope) -> bool {
    has_payload(message, FOR_ARRIVAL)
}

/// Gives a probe that awaits casts the species of those casts. Routing depends on the species, so the probe then goes
/// to the same nest as they do. Other messages stay unchanged.
pub(super) fn follow(message: &mut Envelope, species: SpeciesId) {
    if let Envelope::Encoded(call) = message
        && call.info.message == PROBE
        && call.body[..] == *AWAITS_CASTS
    {
        call.info.species = species;
    }
}

fn answer(probe: Envelope) {
    if let Envelope::Encoded(call) = probe {
        call.into_reply().send_slice(ANSWER);
    }
}
