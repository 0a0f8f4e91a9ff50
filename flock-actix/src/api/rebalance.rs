//! Controls rebalancing: when nests take their shares of the birds, how large the shares are, and
//! which birds would move.

use flock_proto::{
    Answer, Input, MAX_WEIGHT, NameError, Nest, NestName, Shown, WhatIf, WhatIfError,
};

use crate::base::error::RequestError;
use crate::cluster::control::DEADLINE;
use crate::engine::flock::Flock;

/// How many bird names [`Flock::plan`] examines in one step. Other requests to this nest wait
/// during a step, so a step is kept to a few milliseconds.
const NAMES_PER_STEP: usize = 4096;

/// A hypothetical change to the flock. Pass it to [`Flock::plan`] to see which birds would move.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// A nest joins and takes its share of the birds. (With
    /// [`Rebalancing::Passive`](crate::nests::Rebalancing::Passive), a nest takes its share only after
    /// [`Flock::rebalance`].)
    Join {
        /// The nest's name. It determines the nest's positions on the hash ring.
        name: String,
        /// The nest's weight.
        weight: u32,
    },
    /// The nest of this name leaves or dies. If that nest had a share of the birds, its departure
    /// also triggers a rebalance: every nest still waiting for a share gets one.
    Leave(String),
    /// A nest's weight changes.
    Weight {
        /// The nest's name.
        nest: String,
        /// The new weight.
        weight: u32,
    },
    /// Every nest still waiting for its share of the birds receives it, as with
    /// [`Flock::rebalance`].
    Rebalance,
}

/// Why [`Flock::plan`] returned no plan.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlanError {
    /// The text isn't a valid name.
    #[error("invalid name: a name has 1 to 255 bytes of UTF-8 and no control characters")]
    BadName(#[from] NameError),
    /// No nest of this name is alive, as far as this nest knows.
    #[error("no nest named {} is alive", Shown(.0.as_str()))]
    NoSuchNest(NestName),
    /// A nest of this name is alive, so another one can't join.
    #[error("a nest named {} is in the flock already", Shown(.0.as_str()))]
    NameTaken(NestName),
    /// The weight is larger than 64.
    #[error("the weight {0} is too large; the largest is {MAX_WEIGHT}")]
    BadWeight(u32),
    /// This nest is shut down.
    #[error("this nest is shut down")]
    Closed,
}

impl From<WhatIfError> for PlanError {
    fn from(error: WhatIfError) -> Self {
        match error {
            WhatIfError::NoSuchNest(nest) => Self::NoSuchNest(nest),
            WhatIfError::NameTaken(nest) => Self::NameTaken(nest),
            WhatIfError::BadWeight(weight) => Self::BadWeight(weight),
        }
    }
}

impl Change {
    fn parse(self) -> Result<WhatIf, NameError> {
        Ok(match self {
            Self::Join { name, weight } => WhatIf::Join { name: NestName::new(&name)?, weight },
            Self::Leave(nest) => WhatIf::Leave(NestName::new(&nest)?),
            Self::Weight { nest, weight } => WhatIf::Weigh { nest: NestName::new(&nest)?, weight },
            Self::Rebalance => WhatIf::Rebalance,
        })
    }
}

/// # Rebalancing
impl Flock {
    /// Starts moving birds to the nests that are still waiting for their share. Returns the names
    /// of those nests, as far as this nest knows them. Doesn't wait for the moves to finish. See
    /// [`Rebalancing`](crate::nests::Rebalancing).
    ///
    /// The request spreads to every nest that is up and reachable, directly or through other nests.
    /// It keeps spreading even if this nest leaves right afterwards. A nest that comes up later
    /// waits for the next call of `rebalance`.
    ///
    /// # Errors
    /// [`RequestError::Leaving`] or [`RequestError::Closed`] if this nest is leaving or shut down.
    pub async fn rebalance(&self) -> Result<Vec<NestName>, RequestError> {
        match self.core().ask(DEADLINE, |req, _| Input::Rebalance { req }).await? {
            Answer::Rebalancing { waiting } => Ok(waiting),
            other => Err(self.refusal(other)),
        }
    }

    /// Changes the [weight](crate::Builder::weight) of this nest. Returns without waiting for the
    /// birds to move.
    ///
    /// With weight 0 all birds move to other nests. This nest stays in the flock and can still call
    /// birds. (If all nests have weight 0, birds stay where they are, and no bird can be started.)
    /// If this nest is still waiting for its share of the birds, the new weight applies once it
    /// takes its share.
    ///
    /// # Errors
    /// - [`RequestError::BadWeight`]: the weight is larger than 64.
    /// - [`RequestError::Leaving`] or [`RequestError::Closed`]: this nest is leaving or shut down.
    pub async fn set_weight(&self, weight: u32) -> Result<(), RequestError> {
        if weight > MAX_WEIGHT {
            return Err(RequestError::BadWeight(weight));
        }
        self.request(DEADLINE, move |req, _| Input::Weigh { req, weight }).await
    }

    /// Returns which birds would move if this change happened, and how many birds each nest would
    /// own then. This method changes nothing.
    ///
    /// The result is based on the names and the hash ring that this nest knows. If nothing else
    /// changes in the meantime, exactly these birds move when the change happens. Each bird counts
    /// towards the nest that owns it, even if the bird still has to move there or is grounded.
    ///
    /// The nest counts a few thousand names at a time, and does its other work in between. If the
    /// ring changes before all names are counted, the count starts again.
    ///
    /// [`Change::Join`] assumes that the new nest has the species and labels of this one.
    ///
    /// # Errors
    /// [`PlanError`] if the change is impossible, or this nest is shut down.
    pub async fn plan(&self, change: Change) -> Result<flock_proto::Plan, PlanError> {
        let what = change.parse()?;
        let core = self.core();
        let mut forecast = None;
        loop {
            let what = what.clone();
            let count = move |nest: &Nest| {
                let mut forecast = forecast.map_or_else(|| nest.forecast(&what), Ok)?;
                let counted = nest.count_moves(&mut forecast, NAMES_PER_STEP);
                Ok::<_, WhatIfError>((counted, forecast))
            };
            let (counted, so_far) = core.inspect(count).await.ok_or(PlanError::Closed)??;
            forecast = match counted {
                Some(true) => return Ok(so_far.plan()),
                Some(false) => Some(so_far),
                // The hash ring has changed, so the count starts again.
                None => None,
            };
        }
    }
}
