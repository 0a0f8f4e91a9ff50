//! Passes each input about birds to its component.

use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::nest::requests::requester::UserRequest;
use crate::nest::snapshots::merge::Merges;
use crate::wire::Action;
use crate::{BirdName, Input, ReqId, Time};

impl Birds {
    #[inline]
    pub(crate) fn on_input(&mut self, io: &mut Io, input: Input) {
        match input {
            Input::Start { req, name, species, args, or_get, deadline } => {
                self.submit(io, req, name, Action::Start { species, args, or_get }, deadline);
            }
            Input::Stop { req, name, deadline } => {
                // If nests differ in species or labels, each request needs a claim anyway.
                let known = self.registry.registration(&name).filter(|_| io.view().is_uniform());
                let birth = known.map(|bird| bird.birth);
                self.submit(io, req, name, Action::Stop { birth }, deadline)
            }
            Input::Revive { req, name, deadline } => {
                self.submit(io, req, name, Action::Revive, deadline)
            }
            Input::Undo { req, start, name, deadline } => {
                let token = self.requests.token(start);
                self.submit(io, req, name, Action::Undo { start: start.0, token }, deadline);
            }
            Input::Wanted { name } => self.on_wanted(io, name),
            Input::FirstCall(call) => self.on_first_call(io, call),
            Input::Idled { name, fence, called } => self.on_idled(io, name, fence, called),
            Input::KeepRunning { name } => {
                self.reminders.mark(io, &self.registry, &self.instances, name)
            }
            Input::MergeReceived { name, fence } => {
                Merges::on_merge_received(&mut self.instances, &name, fence)
            }
            Input::Reminder(request) => self.reminders.on_request(
                io,
                &self.registry,
                &self.instances,
                &mut self.dirty,
                *request,
            ),
            Input::Reminded { fired, outcome } => {
                self.reminders.on_reminded(io, &mut self.dirty, *fired, outcome)
            }
            Input::Hatched { name, fence } => self.on_hatched(io, name, fence),
            Input::Displaced { name, fence, species } => {
                self.on_displaced(io, name, fence, species)
            }
            Input::HatchFailed { name, fence, reason } => {
                self.on_hatch_failed(io, name, fence, reason);
            }
            Input::Ended { name, fence, snapshot } => self.on_ended(io, name, fence, snapshot),
            Input::Grounded { name, fence, reason, crashes } => {
                self.on_grounded(io, name, fence, reason, crashes);
            }
            Input::Divert { name, fence, to } => self.on_divert(name, fence, to),
            Input::SlowToDepart { name } => self.on_slow_to_depart(io, &name),
            Input::LargeState { name, bytes } => {
                if self.instances.bird(&name).is_some() {
                    self.moves.large.note_size(name, bytes);
                }
            }
            Input::Checkpoint { name, fence, number, snapshot } => {
                self.standby.on_checkpoint_taken(
                    io,
                    &self.instances,
                    name,
                    fence,
                    number,
                    snapshot,
                );
            }
            Input::HasListeners(has_listeners) => self.has_listeners = has_listeners,
            // These concern other components, too, so `Nest::handle` has handled them.
            Input::Many(_)
            | Input::Frame { .. }
            | Input::LinkOpened { .. }
            | Input::LinkClosed { .. }
            | Input::Reached { .. }
            | Input::DialFailed { .. }
            | Input::ReachedItself(_)
            | Input::DialledBack { .. }
            | Input::Hints(_)
            | Input::SharesStore(_)
            | Input::Outdated { .. }
            | Input::NameTaken { .. }
            | Input::Leave { .. }
            | Input::DelayLeave(_)
            | Input::Rebalance { .. }
            | Input::Weigh { .. }
            | Input::Withhold(_)
            | Input::Forget { .. }
            | Input::Departed { .. }
            | Input::Observed { .. }
            | Input::SystemClock { .. }
            | Input::Post { .. }
            | Input::Stalled { .. }
            | Input::Behind
            | Input::Tick => {}
        }
    }

    fn submit(&mut self, io: &mut Io, req: ReqId, name: BirdName, action: Action, deadline: Time) {
        let request = UserRequest { req, name, action, deadline };
        let (requests, cx) = &mut self.requests_with(io);
        requests.submit(cx, request);
    }
}
