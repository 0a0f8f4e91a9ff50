//! Finds out when birds lose their states, for the streams on this nest.
//!
//! All streams for one bird share a `Watch`. Its task long-polls the bird's nest for the bird's epoch (see
//! `delivery::epoch`), and reports each new one. That a bird has ended or is grounded is known from this nest's own
//! registry.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{BirdName, Event, NestId, Time};
use tokio::sync::broadcast;
use tokio::time::sleep;

use crate::base::codec;
use crate::base::runtime::lock;
use crate::base::runtime::watched::Watched;
use crate::cluster::control::core_handle::Core;
use crate::cluster::control::epoch_server::{self, Answer, LONG_POLL, Question};
use crate::cluster::control::losses::Losses;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::epoch::{Loss, SentEpoch};
use crate::cluster::delivery::service::EPOCH;

/// How many losses a stream may leave unread.
const MAX_UNREAD: usize = 16;

/// The pause after a question without a clear answer.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The pause while the bird has no instance.
const NO_INSTANCE_PAUSE: Duration = Duration::from_secs(1);

/// How long a watch goes without a clear answer before it reports `Loss::Unknown`. A failover takes less.
const UNKNOWN_AFTER: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(crate) struct LossWatches {
    by_name: Mutex<BTreeMap<BirdName, Watch>>,
    /// Changes when a nest is down, so that no watch waits for its answer.
    deaths: Watched<()>,
}

struct Watch {
    streams: broadcast::Sender<Loss>,
    since: Time,
    epoch: Option<u32>,
    /// Whether the streams were told that the bird has no instance.
    is_down: bool,
}

impl LossWatches {
    pub(crate) fn subscribe(core: &Arc<Core>, plane: &Arc<DataPlane>, bird: BirdName) -> Losses {
        let mut watches = lock(&core.loss_watches.by_name);
        if let Some(watch) = watches.get(&bird) {
            return Losses::new(watch.streams.subscribe());
        }
        let (streams, stream) = broadcast::channel(MAX_UNREAD);
        if !core.is_closed() {
            let watch = Watch { streams, since: plane.now(), epoch: None, is_down: false };
            watches.insert(bird.clone(), watch);
            drop(watches);
            let poller = EpochPoller { core: core.clone(), plane: plane.clone(), bird };
            plane.spawn(poller.run());
        }
        Losses::new(stream)
    }

    pub(super) fn on_event(&self, event: &Event) {
        match event {
            Event::Ended(bird, cause) => {
                self.with(bird, |watch| watch.on_down(Loss::Ended(cause.clone())));
            }
            Event::Grounded { bird, .. } => self.with(bird, |watch| watch.on_down(Loss::Grounded)),
            Event::NestDown(_) => self.deaths.set(()),
            _ => {}
        }
    }

    /// Ends all streams.
    pub(super) fn close(&self) {
        lock(&self.by_name).clear();
    }

    fn with(&self, bird: &BirdName, change: impl FnOnce(&mut Watch)) {
        if let Some(watch) = lock(&self.by_name).get_mut(bird) {
            change(watch);
        }
    }

    /// Returns what a watch must ask next. If it has no stream left, removes it instead.
    fn next_question(&self, bird: &BirdName) -> Option<Question> {
        let mut watches = lock(&self.by_name);
        let watch = watches.get(bird)?;
        if watch.streams.receiver_count() == 0 {
            watches.remove(bird);
            return None;
        }
        Some(Question { bird: bird.clone(), known: watch.epoch })
    }
}

impl Watch {
    fn on_epoch(&mut self, now: Time, epoch: SentEpoch) {
        let known = self.epoch.replace(epoch.id);
        if known == Some(epoch.id) {
            return;
        }
        let was_down = std::mem::take(&mut self.is_down);
        // The bird may have lost its state between the first subscription and the first answer.
        let is_recent_loss = epoch.cause.is_some() && epoch.age <= now.since(self.since);
        if known.is_some() || was_down || is_recent_loss {
            self.report(epoch.cause.unwrap_or(Loss::Started));
        }
    }

    /// An idle bird is removed from the registry. So if the registry lists the bird as asleep, its nest was lost.
    fn on_asleep(&mut self) {
        if !self.is_down {
            self.on_down(Loss::NestLost);
        }
    }

    fn on_down(&mut self, loss: Loss) {
        self.is_down = true;
        self.report(loss);
    }

    fn report(&self, loss: Loss) {
        // The send fails if the last stream has just been dropped.
        let _ = self.streams.send(loss);
    }
}

/// The task of a watch.
struct EpochPoller {
    core: Arc<Core>,
    plane: Arc<DataPlane>,
    bird: BirdName,
}

impl EpochPoller {
    async fn run(self) {
        let core = self.core.clone();
        let watches = &core.loss_watches;
        let mut last_clear_answer = self.plane.now();
        while let Some(question) = watches.next_question(&self.bird) {
            let answer = tokio::select! {
                biased;
                () = watches.deaths.changed() => Some(Answer::Unclear),
                answer = self.ask_owner(&question) => answer,
            };
            let now = self.plane.now();
            match answer {
                Some(Answer::Runs(epoch)) => {
                    watches.with(&self.bird, |watch| watch.on_epoch(now, epoch))
                }
                Some(Answer::Asleep) => {
                    watches.with(&self.bird, Watch::on_asleep);
                    sleep(NO_INSTANCE_PAUSE).await;
                }
                None => sleep(NO_INSTANCE_PAUSE).await,
                Some(_) if now < last_clear_answer + UNKNOWN_AFTER => {
                    sleep(RETRY_AFTER).await;
                    continue;
                }
                Some(_) => watches.with(&self.bird, |watch| watch.report(Loss::Unknown)),
            }
            last_clear_answer = now;
        }
    }

    /// `None` if there is no such bird, or if it is grounded.
    async fn ask_owner(&self, question: &Question) -> Option<Answer> {
        let name = self.bird.clone();
        let bird = self.core.inspect(move |nest| nest.find(&name)).await??;
        if bird.grounded.is_some() {
            return None;
        }
        let Some(owner) = bird.owner else { return Some(Answer::Unclear) };
        Some(match self.ask(owner, question).await {
            Answer::On(nest) => self.ask(nest, question).await,
            answer => answer,
        })
    }

    async fn ask(&self, nest: NestId, question: &Question) -> Answer {
        if self.plane.members.is_me(nest) {
            return epoch_server::answer(&self.core, &self.plane, question.clone()).await;
        }
        let Ok(body) = codec::encode(question) else { return Answer::Unclear };
        let answer = self.plane.call_service(nest, EPOCH, &body, LONG_POLL * 2).await;
        answer.unwrap_or(Answer::Unclear)
    }
}
