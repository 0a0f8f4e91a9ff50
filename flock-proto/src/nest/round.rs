//! Timers, and the *round*. The round is the sequence of steps that runs after every input and
//! handles each changed name.

use crate::nest::Nest;
use crate::nest::membership::card_gossip::Gossip;
use crate::{BirdName, Input};

impl Nest {
    /// Handles several inputs. To save time, `round` runs only once for consecutive inputs that
    /// each concern just one bird. Any other input may change the members or the view, so `round`
    /// runs separately for it.
    pub(super) fn handle_many(&mut self, inputs: Vec<Input>) {
        let mut round_due = false;
        for input in inputs {
            let alone = !input.is_about_a_bird();
            if alone && std::mem::take(&mut round_due) {
                self.round();
            }
            if self.io.peers().has_left {
                return;
            }
            self.handle_one(input);
            if alone {
                self.round();
            }
            round_due = !alone;
        }
        if round_due {
            self.round();
        }
    }

    /// Updates the view, checks whether this nest may start and stop birds, handles the changed
    /// names, and sends answers. Runs after every input. Each step checks the current state, not
    /// what the input changed, so no input handler can forget to trigger a step.
    pub(super) fn round(&mut self) {
        self.follow_horizon();
        self.try_up();
        self.refresh_view();
        self.rebalance_if_due();
        self.views.report_gone(&mut self.io);
        self.check_reachable();
        if self.agreement.check_settled(&mut self.io, &self.registry, &self.replication) {
            self.check_waiting_names();
        }
        self.dirty.extend(self.agreement.next_gained_names(
            self.io.view(),
            &self.io.config,
            &self.registry,
        ));
        self.reminders.check_reminders(
            &mut self.io,
            &self.registry,
            &self.instances,
            &mut self.dirty,
        );
        self.dirty.extend(self.replication.passed_barriers(self.io.now(), self.io.view()));
        self.check_awaited_acks();
        // One pass is nearly always enough. Only names that change again while they are handled
        // need another.
        for _ in 0..4 {
            self.start_queued_moves();
            if self.dirty.is_empty() {
                break;
            }
            let due = self.dirty.take();
            for (hash, name) in &due {
                self.handle_name(name, *hash);
            }
            self.dirty.reuse(due);
        }
        self.replication.flush_owner_changes(&mut self.io, &self.registry);
        self.reminders.replicate_reminders(&mut self.io, &self.registry, &mut self.replication);
        self.send_outdated_seals();
        self.requests.release_held(&mut self.io, &self.registry, &mut self.replication);
        self.requests.retry_early_responses(&mut self.io, &self.registry, &mut self.replication);
        self.requests.flush_batches(&mut self.io, &self.registry, &mut self.replication);
        self.request_awaited_acks();
        self.replication.schedule_flush(&mut self.io, &self.registry);
        self.try_leave();
        if self.io.peers().roster.has_news() {
            Gossip::send_news(&mut self.io);
        }
    }

    /// Handles the changes of one name.
    ///
    /// Handling a name may mark names as dirty. If it marks only the same name, that name is
    /// handled again at once. This is typical for requests: the first run changes the registry, and
    /// the second run hatches or ends the bird. In all other cases, dirty names wait for the next
    /// pass of `round`.
    fn handle_name(&mut self, name: &BirdName, hash: u64) {
        let others = self.dirty.len();
        self.handle_name_once(name, hash);
        if self.dirty.take_after(others, hash, name) {
            self.handle_name_once(name, hash);
        }
    }

    fn handle_name_once(&mut self, name: &BirdName, hash: u64) {
        self.check_sleeper(name, hash);
        self.serve_first_call(name, hash);
        self.consider(name, hash);
        self.reminders.fire_reminders(&mut self.io, &self.instances, name);
        self.serve_name(name, hash);
        self.route_name(name, hash);
    }
}
