//! The core: the state machine of one nest, for membership, registry, ownership and requests.
//!
//! It consists of components, each a type with its own state. Their methods take all other state as
//! arguments, so a signature shows all that a method can read and change. Calls go only downwards
//! in the following list. `tests/repository/src/layout.rs` rejects any cycle.
//!
//! [`Nest`] connects the components:
//!
//! - this file: [`Nest::handle`] passes each input to its component, and `frames` each frame.
//! - `new`: the initial state.
//! - `tick`: when each timer is due, and what it does.
//! - `reconcile`: the steps that run after every input.
//! - `procedures`: the events that concern several components, such as a new link or a new view.
//! - `inspect`, `forecast`: read-only access.
//! - `test_calendar`: the time of reminders in the tests of users.
//!
//! The components about nests, which can't reach any bird:
//!
//! - `membership`: cards, names, joining, the view, and this nest's share of the ring.
//! - `connections`: seeds, the start time of the join, and whether the process behind a broken link
//!   is dead.
//!
//! The components about birds, which can't change who is a member:
//!
//! - `leave`: whether a leaving nest may go.
//! - `birds`: the rules that hatch, move and end birds. It holds the components below, and the code
//!   above can only read them.
//! - `demand`: pending first calls, and sleeping birds.
//! - `reminders`: the timers of birds.
//! - `requests`: sending, deduplicating and answering users' requests.
//! - `agreement`: whether this nest may decide about a name: seals, quorum and missing nests.
//! - `snapshots`: checkpoints, and states to merge.
//! - `fencing`: fencing tokens.
//! - `moves`: the limits on moves.
//! - `instances`: the table of the birds that are here.
//! - `replication`: keeps the registries of all nests equal.
//! - `owners`: which nest owns a name. This follows from the view and the registry, so it has no
//!   state.
//!
//! Below all components, `io` has the time, the timers, the peers and the effects. The same test
//! keeps the components about birds from changing the peers through it.
//!
//! | to add | begin at |
//! |---|---|
//! | a timer | `nest/io/timers.rs` |
//! | a rule for placement | `placement.rs` |
//! | a field of a bird's record | `registry/record.rs` |
//! | a frame | `wire/control.rs`, then `nest/frames.rs` or `nest/birds/frames.rs` |

mod agreement;
mod birds;
pub(super) mod connections;
mod demand;
mod fencing;
mod forecast;
mod frames;
mod inspect;
mod instances;
mod io;
mod leave;
mod membership;
mod moves;
mod new;
mod owners;
mod procedures;
mod reconcile;
pub(super) mod reminders;
mod replication;
mod requests;
mod snapshots;
#[cfg(feature = "testing")]
mod test_calendar;
mod tick;

use crate::nest::birds::Birds;
use crate::nest::connections::Seeds;
use crate::nest::connections::probes::Probes;
use crate::nest::connections::stalls::Stalls;
pub use crate::nest::forecast::{Forecast, Moves, Plan, Share, WhatIf, WhatIfError};
pub use crate::nest::inspect::{BirdInfo, BirdSummary};
pub use crate::nest::instances::instance::Suspension;
use crate::nest::io::Io;
pub use crate::nest::io::counters::Counters;
pub use crate::nest::io::dial_backs::UndialableNest;
pub use crate::nest::io::peers::LostNest;
use crate::nest::leave::Leave;
use crate::nest::membership::card_gossip::Gossip;
use crate::nest::membership::card_requests::CardRequests;
use crate::nest::membership::join::Joining;
use crate::nest::membership::names::Names;
use crate::nest::membership::reachability::Reachability;
use crate::nest::membership::rebalance::Balance;
use crate::nest::membership::views::Views;
pub use crate::nest::moves::{Move, MoveReason};
use crate::{Effect, Input, NestState, Time};

/// The state machine of one nest. It has no sockets, threads or clock of its own: a driver passes
/// in inputs and the time, and carries out the effects.
#[derive(Debug)]
pub struct Nest {
    io: Io,
    joining: Joining,
    names: Names,
    balance: Balance,
    reachability: Reachability,
    probes: Probes,
    stalls: Stalls,
    seeds: Seeds,
    gossip: Gossip,
    card_requests: CardRequests,
    views: Views,
    leave: Option<Box<Leave>>,
    is_leave_delayed: bool,
    birds: Birds,
}

impl Nest {
    /// Handles one input. Never fails, blocks or panics. Afterwards the driver must carry out the
    /// effects ([`Nest::drain`]) and set its timer to [`Nest::deadline`].
    ///
    /// Several calls may pass the same `now`. If it is earlier than in a previous call, the
    /// previous time is used.
    pub fn handle(&mut self, now: Time, input: Input) {
        if self.io.state() == NestState::Joining {
            self.seeds.discount_pause(self.io.now(), self.deadline(), now);
        }
        self.io.advance_to(now);
        self.io.begin_step();
        if self.io.peers().has_left {
            return;
        }
        self.birds.check_pause(&self.io);
        match input {
            Input::Many(inputs) => self.handle_many(inputs),
            input => {
                self.handle_one(input);
                self.reconcile();
            }
        }
    }

    /// Removes and returns the effects that the driver must carry out, in order. Call this after
    /// every [`Nest::handle`].
    pub fn drain(&mut self) -> impl Iterator<Item = Effect> + '_ {
        self.io.effects().drain(..)
    }

    /// Like [`Nest::drain`], but appends to `effects`. If `effects` is empty, the buffers are
    /// swapped instead of copied.
    pub fn drain_into(&mut self, effects: &mut Vec<Effect>) {
        if effects.is_empty() {
            std::mem::swap(self.io.effects(), effects);
        } else {
            effects.append(self.io.effects());
        }
    }

    /// Handles several inputs. To save time, `reconcile` runs only once for consecutive inputs that
    /// each concern just one bird. Any other input may change the members or the view, so
    /// `reconcile` runs separately for it.
    fn handle_many(&mut self, inputs: Vec<Input>) {
        let mut reconcile_due = false;
        for input in inputs {
            let alone = !input.is_about_a_bird();
            if alone && std::mem::take(&mut reconcile_due) {
                self.reconcile();
            }
            if self.io.peers().has_left {
                return;
            }
            self.handle_one(input);
            if alone {
                self.reconcile();
            }
            reconcile_due = !alone;
        }
        if reconcile_due {
            self.reconcile();
        }
    }

    fn handle_one(&mut self, input: Input) {
        match input {
            Input::Many(inputs) => self.handle_many(inputs),
            Input::Frame { from, frame } => {
                if let Some((header, frame)) = self.io.receive(from, &frame) {
                    self.on_frame(&header, frame);
                }
            }
            Input::LinkOpened { peer, dialled } => self.on_link_opened(peer, dialled),
            Input::LinkClosed { peer } => self.on_link_closed(peer),
            Input::Reached { address, nest } => self.seeds.on_reached(&mut self.io, address, nest),
            Input::ReachedItself(address) => self.seeds.on_reached_itself(&self.io, &address),
            Input::DialledBack { peer, result } => self.on_dialled_back(peer, result),
            Input::DialFailed { address, how, why } => {
                self.on_dial_failed(&address, how, why);
            }
            Input::Hints(addresses) => self.seeds.on_hints(&mut self.io, addresses),
            Input::SharesStore(peer) => Seeds::on_shares_store(&mut self.io, peer),
            Input::Outdated { above } => self.on_outdated(above),
            Input::NameTaken { soon_free, silent_for } => {
                self.seeds.on_name_taken(&mut self.io, soon_free, silent_for)
            }
            Input::Leave { req } => self.on_leave(req),
            Input::DelayLeave(is_delayed) => self.is_leave_delayed = is_delayed,
            Input::Rebalance { req } => self.on_rebalance(req),
            Input::Weigh { req, weight } => self.on_weigh(req, weight),
            Input::Withhold(species) => self.on_withhold(species),
            Input::Forget { req, nest } => Gossip::declare_gone(&mut self.io, req, &nest),
            Input::Departed { name, fence, crashes, snapshot } => {
                if self.birds.on_departed(&mut self.io, name.clone(), fence, crashes, snapshot)
                    && let Some(leave) = &mut self.leave
                {
                    leave.note_departed(&mut self.io, &self.birds, &name);
                }
            }
            Input::Observed { stamp } => self.io.observe(stamp),
            Input::SystemClock { ahead } => {
                self.io.on_system_clock(ahead);
                self.seeds.dial_refusers(&mut self.io);
            }
            Input::Post { to, body } => self.io.send(to, &crate::wire::Frame::Post(body)),
            Input::Stalled { until } => self.stalls.postpone_verdicts(&mut self.io, until),
            Input::Behind => self.io.send_heartbeats_now(),
            Input::Tick => self.on_tick(),
            input => self.birds.on_input(&mut self.io, input),
        }
    }
}
