//! Proofs that the rules are needed: for each rule, a configuration in which an invariant fails
//! without it.

use crate::rules::{Rule, Rules};
use crate::scenes::scene;
use crate::search::Model;
use crate::space::Broken;

/// How to show that a rule is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// Search all states of this configuration breadth-first. This finds the shortest path to a
    /// violation.
    States(&'static str),
    /// Follow random runs of this configuration, with this seed and this number of steps.
    Ways(&'static str, u64, u64),
    /// No configuration is known that fails without the rule. This crate's `README.md`
    /// says why the rule is kept.
    None,
}

impl Rule {
    /// How to show that this rule is needed.
    pub const fn proof(self) -> Proof {
        use Proof::{None, States, Ways};
        match self {
            Self::SealViews | Self::DecideSettled | Self::AwaitListed | Self::AwaitReady => {
                States("join")
            }
            Self::SealLinks | Self::RepeatDeparts => States("join-break"),
            Self::AskForSeals => States("misjudged"),
            Self::ListSnaps | Self::DepartToSealed | Self::RefusalsUnseal => States("join-leave"),
            Self::SealsNameViews => States("leave"),
            Self::SealsOnce => Ways("majority-cut-4", 1, 2_000_000),
            Self::CoverSeals | Self::ServeSettled | Self::ClaimCopies => States("join-stop-3"),
            Self::NewcomersSeal | Self::MinorityStops | Self::MajorityWaits => States("majority-3"),
            Self::TellEnds | Self::StopAfterEnd => States("join-start"),
            Self::AwaitEveryListing | Self::TellMissing | Self::AwaitInheritedNames => {
                Ways("majority-join-4", 1, 2_000_000)
            }
            Self::RefusalsEndNoWait => Ways("smooth-4", 1, 2_000_000),
            Self::ClaimAnswers => Ways("mixed-requests-4", 2, 2_000_000),
            Self::EndsInOrder => States("join-ends"),
            Self::EndsReachSeals => States("cut-requests"),
            Self::FreshReady => States("cut-leave"),
            Self::SettleAnew => Ways("majority-4", 2, 3_000_000),
            Self::KeepSnaps => States("join-told-break"),
            Self::FreeSnaps => States("join-crash"),
            Self::RefuseAll => Ways("cut-4", 1, 4_000_000),
            Self::LivesByNest | Self::RepeatLost | Self::LeaveStates | Self::SealsKeepStates => {
                States("cut-starts-told")
            }
            Self::JoinerHeld | Self::JoinerHeldByAll => States("join-crash-3"),
            Self::LeaverIdle => States("leave-told"),
            Self::LeaverCovered => States("leave-ends"),
            Self::TwoHolders => States("crash-start-3"),
            Self::KeepTokens => States("crash-token-3"),
            Self::RememberAnswers => Ways("requests-4", 1, 1_000_000),
            Self::LosersEnd => States("cut-starts"),
            Self::LivesOutlive | Self::TellEndedSnaps => States("cut-ends"),
            Self::CarryStates | Self::MergeStates => States("cut-told"),
            Self::MergeOnce => Ways("misjudged-4", 1, 1_000_000),
            Self::MinorityIdle => States("majority-start-3"),
            Self::EligibleOwners | Self::RememberDelegations => States("delegate-stop"),
            Self::HatchOnlyEligible | Self::KeepUnplaced => States("unplaced"),
            Self::SealsNameProfiles => States("profile"),
            Self::VersionProfiles => States("profiles-start"),
            Self::GainInMixed => States("mixed-leave-3"),
            Self::GainAfterMixed => States("unplaced-restart"),
            Self::KeepListings | Self::RunnersMark => States("mixed-join-stop"),
            Self::NewRingOwnersMark => States("runner-profile-restart"),
            Self::TellFormerOwners => States("mixed-join-3"),
            Self::ResealNewOwners => Ways("conflict-ends-3", 2, 4_000_000),
            Self::ResealFormerOwners => States("mixed-conflict-ends"),
            Self::KeepEarlyStates => Ways("mixed-conflict-3", 19, 4_000_000),
            Self::LostStatesFollowOwners => Ways("mixed-conflict-leave", 6, 4_000_000),
            Self::AwaitMissingRunners => States("mixed-majority-3"),
            Self::ResealAfterLateOps => Ways("majority-restart-3", 3, 4_000_000),
            Self::ResealAfterNewcomers => Ways("majority-restart-3", 9, 4_000_000),
            Self::RefenceUnplaced => Ways("unplaced-4", 12, 4_000_000),
            Self::UnplacedKeepLeftovers => Ways("mixed-cut-4", 1, 4_000_000),
            Self::MarkMovingBirds => Ways("mixed-requests-4", 23, 4_000_000),
            Self::MarksLose => States("mixed-cut-marks"),
            Self::EndsDelayRequests => States("ring-restart"),
            Self::EndsDelayUniformRequests => Ways("leave-restart-3", 1, 4_000_000),
            Self::DelegateStarts | Self::AwaitDelegatedRecords | Self::RunnersAnswer => {
                States("delegate")
            }
            Self::RunnersAnswerFirstClaim => Ways("runner-repeat-3", 1, 4_000_000),
            Self::ForwardToRequesters => States("delegate-twice"),
            Self::ClaimInMixed => States("delegate-profile-3"),
            Self::FreshGrants => States("delegate-repeat-3"),
            Self::GrantOnlyOwners => Ways("runner-repeat-3", 1, 4_000_000),
            Self::KeepSeals
            | Self::AwaitEveryBirth
            | Self::KnowListed
            | Self::FormerOwnersRefuse
            | Self::MarksDelayRequests
            | Self::SentSnapsWait
            | Self::KeepOrphans
            | Self::RememberAccepted
            | Self::JoinerKnows
            | Self::LeaverAgreed
            | Self::WholePrefix => None,
        }
    }

    /// Runs the model without this rule, as [`Self::proof`] says. Returns the model and the
    /// violation that it found, if any. Returns `None` if there is no proof for this rule.
    pub fn left_out(self) -> Option<(Model, Option<Broken>)> {
        /// Maximum number of states. It is far more than any of these proofs needs.
        const MOST: usize = 1_000_000;
        let model =
            |name| scene(name).map(|config| Model { config, rules: Rules::all().without(self) });
        match self.proof() {
            Proof::States(name) => model(name).map(|model| {
                let broken = model.explore(MOST).broken;
                (model, broken)
            }),
            Proof::Ways(name, seed, steps) => model(name).map(|model| {
                let broken = model.walk(seed, steps).broken;
                (model, broken)
            }),
            Proof::None => None,
        }
    }
}
