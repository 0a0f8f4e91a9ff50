//! Timers, and the *round*. The round is the sequence of steps that runs after every input and
//! handles each changed name.

use crate::Input;
use crate::nest::Nest;
use crate::nest::membership::card_gossip::Gossip;

impl Nest {
    /// Updates the view, checks whether this nest may start and stop birds, handles the changed
    /// names, and sends answers. Runs after every input. Each step checks the current state, not
    /// what the input changed, so no input handler can forget to trigger a step.
    pub(super) fn round(&mut self) {
        self.follow_horizon();
        self.try_up();
        self.refresh_view();
        self.rebalance_if_due();
        self.views.report_gone(&mut self.io);
        self.birds.round(&mut self.io);
        self.try_leave();
        if self.io.peers().roster.has_news() {
            Gossip::send_news(&mut self.io);
        }
    }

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
}
