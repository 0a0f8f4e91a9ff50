//! Predicts which birds would move if the flock changed.
//!
//! Counting a million names at once would block the state machine for half a second, so the names
//! are counted in batches.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::nest::Nest;
use crate::{MAX_WEIGHT, Member, NestId, NestName, NestState, Via, View};

/// A change of the flock whose effect can be predicted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WhatIf {
    /// A nest with this name and weight joins and enters the hash ring. The prediction assumes that
    /// the new nest has the local nest's species and labels.
    Join {
        /// The name of the new nest.
        name: NestName,
        /// The weight of the new nest.
        weight: u32,
    },
    /// The named nest leaves or dies. If it was in the hash ring, this also triggers a rebalancing,
    /// so all nests that are waiting to enter the ring do so.
    Leave(NestName),
    /// The named nest gets another weight.
    Weigh {
        /// The name of the nest.
        nest: NestName,
        /// The new weight.
        weight: u32,
    },
    /// All nests that are waiting for a rebalancing get their shares of the birds.
    Rebalance,
}

/// Why the effect of a change can't be predicted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WhatIfError {
    /// No nest of this name is alive, as far as this nest knows.
    #[error("there is no nest named {0}")]
    NoSuchNest(NestName),
    /// A nest of this name is alive, so a new nest can't use the name.
    #[error("a nest named {0} is already in the flock")]
    NameTaken(NestName),
    /// The weight is greater than [`MAX_WEIGHT`].
    #[error("a weight of {0} is too large, the largest is {MAX_WEIGHT}")]
    BadWeight(u32),
}

/// How many birds would move from one nest to another.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moves {
    /// The nest that owns the birds before the change.
    pub from: NestName,
    /// The nest that would own them afterwards.
    pub to: NestName,
    /// How many birds would move.
    pub birds: usize,
}

/// How many birds a nest would own.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Share {
    /// The name of the nest.
    pub nest: NestName,
    /// How many birds the nest would own.
    pub birds: usize,
    /// The nest's fraction of all birds, from 0 to 1.
    pub share: f64,
}

/// The predicted effect of a change, based on the names and the ring that one nest knows.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Plan {
    /// How many birds would move between which nests, sorted by the names of the nests.
    pub moves: Vec<Moves>,
    /// How many birds each nest would own after the change, sorted by name.
    pub shares: Vec<Share>,
    /// How many birds the flock has.
    pub birds: usize,
}

impl Plan {
    /// The total number of birds that would move.
    pub fn total(&self) -> usize {
        self.moves.iter().map(|moves| moves.birds).sum()
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} birds move", self.total(), self.birds)?;
        for Moves { from, to, birds } in &self.moves {
            write!(f, "\n{birds} from {from} to {to}")?;
        }
        for Share { nest, birds, share } in &self.shares {
            write!(f, "\nthen {nest} has {birds}, {:.1} %", share * 100.0)?;
        }
        Ok(())
    }
}

/// A prediction that is being computed. See [`Nest::forecast`].
#[derive(Clone, Debug)]
pub struct Forecast {
    now: Arc<View>,
    then: View,
    /// The number of birds for each `(owner before the change, owner after the change)`.
    birds: BTreeMap<(Option<NestId>, Option<NestId>), usize>,
    /// The hash at which counting continues; `None` when all names have been counted.
    next: Option<u64>,
}

/// The placeholder ID for a nest that hasn't joined yet. No real nest has this ID.
const NEWCOMER: NestId = NestId(u64::MAX);

impl Nest {
    /// Begins to predict which birds a change would move. Call [`Nest::count_moves`] until all
    /// names are counted, and then [`Forecast::plan`].
    ///
    /// # Errors
    ///
    /// - [`WhatIfError::NoSuchNest`]: the nest that would change isn't in the flock.
    /// - [`WhatIfError::NameTaken`]: the name of the nest that would join is in use.
    /// - [`WhatIfError::BadWeight`]: the new weight is greater than [`MAX_WEIGHT`].
    pub fn forecast(&self, what: &WhatIf) -> Result<Forecast, WhatIfError> {
        let now = self.io.view().clone();
        let then = View::new(self.io.id(), members_after(&now, what)?);
        Ok(Forecast { now, then, birds: BTreeMap::new(), next: Some(0) })
    }

    /// Counts the next batch of names. `names` is the approximate batch size. Returns `Some(true)`
    /// once all names are counted. Returns `None` if the view has changed: the prediction must then
    /// start over.
    pub fn count_moves(&self, forecast: &mut Forecast, names: usize) -> Option<bool> {
        if forecast.now.fingerprint() != self.io.view().fingerprint() {
            return None;
        }
        if let Some(first) = forecast.next {
            let last = first.saturating_add(self.birds.registry().span_of(names));
            for (hash, needs) in self.birds.registry().needs_in(first..=last) {
                let owners =
                    (forecast.now.owner_for(hash, needs), forecast.then.owner_for(hash, needs));
                *forecast.birds.entry(owners).or_default() += 1;
            }
            forecast.next = last.checked_add(1);
        }
        Some(forecast.next.is_none())
    }
}

impl Forecast {
    /// The result for the names that have been counted so far.
    pub fn plan(&self) -> Plan {
        let name = |id: NestId| {
            let member = self.then.member(id).or_else(|| self.now.member(id));
            member.map(|member| member.name.clone())
        };
        let counted = self.birds.iter().filter(|((from, to), _)| from != to);
        // A move needs both an old and a new owner, so skip birds that lack either.
        let moves = counted.filter_map(|(&(from, to), &birds)| {
            Some(Moves { from: name(from?)?, to: name(to?)?, birds })
        });
        let mut moves: Vec<Moves> = moves.collect();
        moves.sort_by(|a, b| (&a.from, &a.to).cmp(&(&b.from, &b.to)));
        let all: usize = self.birds.values().sum();
        let up = self.then.members().iter().filter(|m| m.state == NestState::Up);
        let mut shares: Vec<Share> = up
            .map(|member| {
                let its = self.birds.iter().filter(|((_, to), _)| *to == Some(member.id));
                let birds: usize = its.map(|(_, birds)| birds).sum();
                let share = if all == 0 { 0.0 } else { birds as f64 / all as f64 };
                Share { nest: member.name.clone(), birds, share }
            })
            .collect();
        shares.sort_by(|a, b| a.nest.cmp(&b.nest));
        Plan { moves, shares, birds: all }
    }
}

fn members_after(view: &View, what: &WhatIf) -> Result<Vec<Member>, WhatIfError> {
    let mut members = view.members().to_vec();
    let at = |members: &[Member], nest: &NestName| {
        let at = members.iter().position(|member| member.name == *nest);
        at.ok_or_else(|| WhatIfError::NoSuchNest(nest.clone()))
    };
    match what {
        WhatIf::Join { weight, .. } | WhatIf::Weigh { weight, .. } if *weight > MAX_WEIGHT => {
            return Err(WhatIfError::BadWeight(*weight));
        }
        WhatIf::Join { name, .. } if at(&members, name).is_ok() => {
            return Err(WhatIfError::NameTaken(name.clone()));
        }
        WhatIf::Join { name, weight } => members.push(Member {
            id: NEWCOMER,
            name: name.clone(),
            address: "".into(),
            state: NestState::Up,
            weight: *weight,
            due: 0,
            via: Via::Nothing,
            profile: view.member(view.me()).map(|me| me.profile.clone()).unwrap_or_default(),
        }),
        WhatIf::Leave(nest) => {
            let gone = members.remove(at(&members, nest)?);
            if gone.state == NestState::Up && gone.weight > 0 {
                take_shares(&mut members);
            }
        }
        WhatIf::Weigh { nest, weight } => {
            let at = at(&members, nest)?;
            if let Some(member) = members.get_mut(at) {
                let waits = member.due > 0 && *weight > 0;
                (member.weight, member.due) = if waits { (0, *weight) } else { (*weight, 0) };
            }
        }
        WhatIf::Rebalance => take_shares(&mut members),
    }
    Ok(members)
}

fn take_shares(members: &mut [Member]) {
    for member in members.iter_mut().filter(|m| m.state == NestState::Up && m.due > 0) {
        (member.weight, member.due) = (member.due, 0);
    }
}
