//! What the clients have done and were told. All times are by the clock of the test's process, since
//! the clients began.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use crate::protocol::{Action, Call, Outcome, View};

#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) entries: Vec<Entry>,
    /// When a nest was cut off from the others.
    pub(crate) cuts: Vec<Range<Duration>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) call: Call,
    /// The nest that made the call.
    pub(crate) via: String,
    /// From before the call was sent until after its outcome was known.
    pub(crate) time: Range<Duration>,
    pub(crate) outcome: Outcome,
}

impl Entry {
    pub(crate) const fn action(&self) -> Action {
        self.call.work.action
    }

    /// What the answer has seen, if there was one.
    pub(crate) const fn view(&self) -> Option<View> {
        match self.outcome {
            Outcome::Answered { view, .. } => Some(view),
            _ => None,
        }
    }

    pub(crate) const fn is_acknowledged(&self) -> bool {
        matches!(self.action(), Action::Append(_)) && self.view().is_some()
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { call: Call { bird, kind, by_router, work }, via, time, outcome } = self;
        let router = if *by_router { "the router of " } else { "" };
        write!(f, "{:?} on bird {bird} ({kind:?}, turn {}) ", work.action, work.turn)?;
        write!(f, "via {router}{via} at {time:.3?}: ")?;
        match outcome {
            Outcome::Answered { view, by } => write!(f, "{by} saw {} numbers", view.length),
            failure => write!(f, "{failure:?}"),
        }
    }
}
