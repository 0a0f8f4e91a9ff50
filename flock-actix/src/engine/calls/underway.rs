//! Sends calls and casts, and follows a call to its outcome, without the types of message and answer.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Context;
use std::time::Duration;

use flock_proto::{BirdName, CallId, Hlc, Timeout};

use crate::base::codec::{ValueSlot, filled};
use crate::base::error::CallError;
use crate::base::runtime::tasks::BoxFuture;
use crate::base::spans::{self, Parent};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::{CAST_LIFETIME, CallInfo, WRAPPED_CALL};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::missing_labels::Need;
use crate::cluster::delivery::pending_calls::PendingCaller;
use crate::cluster::delivery::send::{DeliveryPath, Sent, Target};
use crate::cluster::delivery::stats::{CallKind, CallRoute};
use crate::cluster::overload::shedder::CallPermit;
use crate::engine::calls::callee::{Callee, why_not_started};
use crate::engine::calls::deferred_casts::Deferral;
use crate::engine::calls::measurement::{self, Measurement};
use crate::engine::calls::restriction;

/// A message on its sender's stack. It needs an envelope only if no link takes it directly.
pub(super) trait UnsentMessage {
    /// Holds the message until it is moved into an envelope.
    fn slot(&mut self) -> &mut dyn ValueSlot;
    fn make_envelope(&mut self, info: &CallInfo) -> Envelope;
}

pub(super) struct NewCall {
    pub(super) to: Target,
    pub(super) caller: Arc<dyn PendingCaller>,
    pub(super) deadline: Option<Duration>,
    /// Whether to wait while there is no room for the message.
    pub(super) wait: bool,
}

/// An attempt at a call whose message is already encoded.
pub(crate) struct Attempt<'a> {
    pub(crate) to: &'a Target,
    pub(crate) callee: &'static Callee,
    pub(crate) info: CallInfo,
    pub(crate) body: &'a [u8],
    pub(crate) within: Duration,
    pub(crate) wait: bool,
}

/// What a caller keeps of its call.
pub(super) struct Underway {
    /// Set from the sending until the outcome.
    to: Option<Target>,
    callee: &'static Callee,
    id: CallId,
    /// The `route` label under which the metrics count this call if its answer arrives encoded.
    route: CallRoute,
    extras: Option<Box<Extras>>,
}

/// What most calls lack. One box keeps the others small, and cheap to drop.
#[derive(Default)]
struct Extras {
    room: Option<Room>,
    _permit: Option<CallPermit>,
    measurement: Option<Box<Measurement>>,
}

/// A future that waits until there is room for a message, then sends the message.
type Room = BoxFuture<'static, ()>;

impl Underway {
    #[inline]
    pub(super) fn new(callee: &'static Callee) -> Self {
        Self { to: None, callee, id: CallId::default(), route: CallRoute::Remote, extras: None }
    }

    #[inline]
    pub(super) fn send(
        &mut self,
        call: NewCall,
        unsent: &mut dyn UnsentMessage,
    ) -> Result<(), CallError> {
        if spans::are_on() {
            self.send_traced(call, unsent)
        } else {
            self.send_untraced(call, unsent)
        }
    }

    fn send_traced(
        &mut self,
        call: NewCall,
        unsent: &mut dyn UnsentMessage,
    ) -> Result<(), CallError> {
        self.send_as::<true>(call, unsent)
    }

    fn send_untraced(
        &mut self,
        call: NewCall,
        unsent: &mut dyn UnsentMessage,
    ) -> Result<(), CallError> {
        self.send_as::<false>(call, unsent)
    }

    #[inline(always)]
    fn send_as<const TRACED: bool>(
        &mut self,
        call: NewCall,
        unsent: &mut dyn UnsentMessage,
    ) -> Result<(), CallError> {
        let NewCall { to, caller, deadline, wait } = call;
        let callee = self.callee;
        let Some(plane) = to.home() else { return Err(CallError::Unbound) };
        let within = deadline.unwrap_or(plane.settings.call_deadline);
        if callee.is_durable {
            restriction::refuse_plain_call(to.name())?;
            if !wait && let Some(permit) = callee.admit(plane, &to)? {
                self.extras()._permit = Some(permit);
            }
        }
        let mut info = callee.info(plane, &to, plane.hlc());
        let deferral = Deferral::of_call(to.hash(), callee.is_durable)?;
        let path = if TRACED || deferral.is_some() {
            // Only an `Envelope` can wait, or carry the call's span.
            DeliveryPath::Unknown
        } else {
            to.delivery_path(plane, info.species)
        };
        if plane
            .pending_calls()
            .insert(&mut info, within.into(), path.link().map(|link| link.id()), caller)
            .is_none()
        {
            measurement::rejected(&to, &callee.kind);
            return Err(CallError::Overloaded);
        }
        self.id = info.id;
        let mut parent = None;
        if TRACED || info.weight > 0 {
            let span = TRACED.then(|| spans::call(to.name(), callee.shown_as, callee.kind.message));
            parent = span.clone().map(Parent::Local);
            self.extras().measurement = Some(Measurement::begin(plane, info.weight, span));
        }
        let sender = MessageSender { plane, to: &to, path: &path, callee };
        let sent = match sender.over_link(unsent, &info, within) {
            Some(sent) => sent,
            None => sender.in_envelope(unsent, &info, parent, deferral, wait),
        };
        drop(path);
        match sent {
            Sent::Accepted => {}
            Sent::NoRoom(no_room) => self.extras().room = wait_or_lose(plane, &to, no_room, wait),
            Sent::Failed(error) => {
                plane.pending_calls().remove(info.id);
                measurement::failed(&to, &callee.kind, info.id, error.label(), self.end_extras());
                return Err(error);
            }
        }
        self.to = Some(to);
        Ok(())
    }

    pub(super) fn of_attempt(
        plane: &Arc<DataPlane>,
        attempt: Attempt<'_>,
        caller: Arc<dyn PendingCaller>,
    ) -> Result<Self, CallError> {
        let Attempt { to, callee, mut info, body, within, wait } = attempt;
        if callee.is_durable || info.message == WRAPPED_CALL {
            restriction::refuse_plain_call(to.name())?;
        }
        let deferral = Deferral::of_call(to.hash(), callee.is_durable)?;
        callee.note_name();
        // Start the timeout now. Deadlines are checked every 20 ms, and a timeout that started at
        // the next check could end 40 ms late.
        let timeout = Timeout::At(plane.now() + within);
        if plane.pending_calls().insert(&mut info, timeout, None, caller).is_none() {
            measurement::rejected(to, &callee.kind);
            return Err(CallError::Overloaded);
        }
        let CallKind { species, message, .. } = callee.kind;
        let span = spans::are_on().then(|| spans::call(to.name(), species, message));
        let measurement = (span.is_some() || info.weight > 0)
            .then(|| Measurement::begin(plane, info.weight, span.clone()));
        let envelope = plane.own_envelope(to.name().as_str(), &info, body, within);
        let envelope = span.map(Parent::Local).into_iter().fold(envelope, Envelope::traced);
        let sent = match deferral {
            Some(deferral) => deferral.keep(plane, to, envelope, wait),
            None => to.dispatch(plane, &DeliveryPath::Unknown, envelope),
        };
        let room = sent.err().and_then(|no_room| wait_or_lose(plane, to, no_room, wait));
        let extras = (room.is_some() || measurement.is_some())
            .then(|| Box::new(Extras { room, _permit: None, measurement }));
        let route = measurement::route_of(plane, to);
        Ok(Self { to: Some(to.clone()), callee, id: info.id, route, extras })
    }

    #[inline]
    pub(super) const fn is_open(&self) -> bool {
        self.to.is_some()
    }

    /// `None` unless the call is open.
    #[inline]
    pub(super) fn nest(&self) -> Option<&Arc<DataPlane>> {
        self.to.as_ref()?.home()
    }

    #[inline]
    pub(super) fn waits_for_room(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.room.is_some())
    }

    #[inline]
    pub(super) fn poll_room(&mut self, cx: &mut Context<'_>) {
        if let Some(extras) = &mut self.extras
            && let Some(room) = &mut extras.room
            && room.as_mut().poll(cx).is_ready()
        {
            extras.room = None;
        }
    }

    #[cfg(feature = "testing")]
    pub(super) fn recode_answer(&self, answer: &mut dyn ValueSlot) -> Result<(), CallError> {
        self.nest().map_or(Ok(()), |plane| recode(plane, self.callee, answer))
    }

    /// Records the outcome. `is_local` says that it didn't come in a reply, so the call is still pending.
    #[inline(always)]
    pub(super) fn finish(&mut self, is_local: bool, error: Option<&mut CallError>) {
        let Some(to) = self.to.take() else { return };
        let Some(plane) = to.home() else { return };
        let mut route = self.route;
        if is_local {
            route = CallRoute::Local;
            plane.pending_calls().remove(self.id);
        }
        if let Some(error) = error {
            return self.on_failure(&to, plane, error);
        }
        let stats = plane.stats.calls.of(&self.callee.kind, self.id);
        stats.answered[route as usize].fetch_add(1, Ordering::Relaxed);
        if self.extras.is_some()
            && let Some(measurement) = self.end_extras()
        {
            measurement.finish(plane, stats, route, None);
        }
    }

    fn extras(&mut self) -> &mut Extras {
        self.extras.get_or_insert_default()
    }

    /// Releases the load shedder's permit and the wait for room, and returns the measurement.
    #[inline(never)]
    fn end_extras(&mut self) -> Option<Box<Measurement>> {
        self.extras.take()?.measurement
    }

    /// Makes the error as precise as this nest can, and records it.
    #[cold]
    fn on_failure(&mut self, to: &Target, plane: &Arc<DataPlane>, error: &mut CallError) {
        if self.callee.on_demand && *error == CallError::NoSuchBird {
            *error = why_not_started(plane, to.hash(), self.callee.id);
        }
        if matches!(error, CallError::NoEligibleNest) {
            plane.check_labels(Need::new(self.callee.kind.species, self.callee.labels, &[]));
        }
        if matches!(error, CallError::TimedOut)
            && let Some(reason) = plane.why_retrying(to.name())
        {
            *error = CallError::NotHatched { reason };
        }
        measurement::failed(to, &self.callee.kind, self.id, error.label(), self.end_extras());
    }

    #[cold]
    pub(super) fn cancel(&mut self, is_pending: bool) {
        let Some(to) = self.to.take() else { return };
        measurement::failed(&to, &self.callee.kind, self.id, "cancelled", self.end_extras());
        if is_pending && let Some(plane) = to.home() {
            plane.give_up(self.id, to.name(), to.hash(), self.callee.id);
        }
    }
}

pub(super) fn cast(
    plane: &Arc<DataPlane>,
    to: &Target,
    callee: &Callee,
    made: Hlc,
    unsent: &mut dyn UnsentMessage,
) {
    match try_cast::<false>(plane, to, callee, made, unsent) {
        Sent::Accepted => {}
        Sent::NoRoom(envelope) => plane.losses.lose(to.name().as_str(), envelope),
        Sent::Failed(error) => plane.losses.fail_cast(to.name().as_str(), &error),
    }
}

/// With `REFUSES_EARLY`, it also fails if the cast might be dropped on another nest.
#[inline(always)]
pub(super) fn try_cast<const REFUSES_EARLY: bool>(
    plane: &Arc<DataPlane>,
    to: &Target,
    callee: &Callee,
    made: Hlc,
    unsent: &mut dyn UnsentMessage,
) -> Sent {
    let mut info = callee.info(plane, to, made);
    plane.casts.note_sent();
    let parent = spans::are_on()
        .then(|| spans::cast(to.name(), callee.shown_as, callee.kind.message))
        .flatten();
    let deferral = Deferral::of_cast(to.hash());
    let path = if parent.is_some() || deferral.is_some() {
        DeliveryPath::Unknown
    } else {
        to.delivery_path(plane, info.species)
    };
    let is_congested = || match &deferral {
        Some(deferral) => {
            let later_path = to.delivery_path(plane, callee.id);
            plane.will_be_congested(to.hash(), &later_path, deferral.bytes_for(to.hash()))
        }
        None => plane.is_congested(to.hash(), &path),
    };
    if REFUSES_EARLY && is_congested() {
        return Sent::Failed(CallError::Overloaded);
    }
    let sender = MessageSender { plane, to, path: &path, callee };
    sender.over_link(unsent, &info, CAST_LIFETIME).unwrap_or_else(|| {
        info.deadline = plane.now() + CAST_LIFETIME;
        sender.in_envelope(unsent, &info, parent, deferral, false)
    })
}

/// Sends one message to its bird.
struct MessageSender<'a> {
    plane: &'a Arc<DataPlane>,
    to: &'a Target,
    path: &'a DeliveryPath<'a>,
    callee: &'a Callee,
}

impl MessageSender<'_> {
    /// `None` if the way has no link, or if the link rejects the message.
    #[inline(always)]
    fn over_link(
        &self,
        unsent: &mut dyn UnsentMessage,
        info: &CallInfo,
        within: Duration,
    ) -> Option<Sent> {
        let Self { plane, to, path: DeliveryPath::Link(route), callee } = *self else {
            return None;
        };
        callee.note_name();
        let message = filled(unsent.slot().value());
        match plane.encode(callee.kind.species, message) {
            Ok(body) if plane.append_call(route, to.name(), info, within, &body.0) => {
                Some(Sent::Accepted)
            }
            Ok(_) => None,
            Err(error) => Some(Sent::Failed(error)),
        }
    }

    #[inline(always)]
    fn in_envelope(
        &self,
        unsent: &mut dyn UnsentMessage,
        info: &CallInfo,
        parent: Option<Parent>,
        deferral: Option<Deferral>,
        wait: bool,
    ) -> Sent {
        #[cfg(feature = "testing")]
        if let Err(error) = recode(self.plane, self.callee, unsent.slot()) {
            return Sent::Failed(error);
        }
        let envelope = match parent {
            Some(parent) => unsent.make_envelope(info).traced(parent),
            None => unsent.make_envelope(info),
        };
        let sent = match deferral {
            Some(deferral) => deferral.keep(self.plane, self.to, envelope, wait),
            None => self.to.dispatch(self.plane, self.path, envelope),
        };
        match sent {
            Ok(()) => Sent::Accepted,
            Err(no_room) => Sent::NoRoom(no_room),
        }
    }
}

/// Round-trips a local message or answer through the codec. `TestFlock` enables this so that even
/// single-nest tests catch values that can't be sent to another nest.
#[cfg(feature = "testing")]
#[inline]
fn recode(
    plane: &Arc<DataPlane>,
    callee: &Callee,
    slot: &mut dyn ValueSlot,
) -> Result<(), CallError> {
    if !plane.settings.encodes_all {
        return Ok(());
    }
    let encoded = plane.encode(callee.kind.species, filled(slot.value()))?;
    plane.decode_own_into(&encoded.0, slot)
}

/// Handles a call that a full queue rejected. Returns the future that retries it if the caller wants
/// to `wait`, and otherwise fails the call.
#[cold]
pub(super) fn wait_or_lose(
    plane: &Arc<DataPlane>,
    to: &Target,
    envelope: Envelope,
    wait: bool,
) -> Option<Room> {
    if !wait {
        plane.losses.lose(to.name().as_str(), envelope);
        return None;
    }
    Some(Box::pin(wait_for_room(plane.clone(), to.name().clone(), envelope)))
}

/// Retries a message that a full queue rejected, until it is sent or its call ends.
async fn wait_for_room(plane: Arc<DataPlane>, name: BirdName, mut envelope: Envelope) {
    const LOOK_AGAIN: Duration = Duration::from_millis(20);
    loop {
        plane.side.pause(LOOK_AGAIN).await;
        if envelope.is_over(plane.now()) {
            return envelope.fail(CallError::TimedOut);
        }
        match plane.dispatch(name.as_str(), name.hash64(), envelope) {
            Ok(()) => return,
            Err(back) => envelope = back,
        }
    }
}
