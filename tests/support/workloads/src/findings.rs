//! The rules for durable birds, and the cases that break them.

use std::collections::BTreeMap;
use std::fmt;

/// What must hold for each bird.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// An acknowledged number is in the list, and in the answer that acknowledged it.
    Kept,
    /// No number is in the list twice.
    Once,
    /// The list has only numbers that were sent to this bird. An answer has only those that were
    /// sent before it arrived.
    Sent,
    /// The list has no number whose call was refused.
    Refused,
    /// A call that panics gets no answer, and the list doesn't have its number.
    Undone,
    /// Each answer has seen a beginning of the list.
    OneOrder,
    /// An answer has seen all that any answer had seen before the call began. Exempt are plain reads
    /// that began while a nest was cut off, until the last nest had got the order to heal.
    Fresh,
    /// No call is told that the bird doesn't exist.
    Named,
    /// The repeat of a keyed call gets the first answer.
    SameAnswer,
    /// A checker that this project didn't write finds an order, with the exemption of [`Rule::Fresh`].
    Linearizable,
    /// Each transfer has left its payer once and reached its payee once, or has come back if the payee
    /// doesn't exist. One that wasn't acknowledged may have done neither.
    Conserved,
    /// The deposits from one payer arrive in the order in which it has sent them.
    InOrder,
    /// A bird that was started exists. It has what a stopped bird of its name has answered, and nothing
    /// of a deleted one.
    Reused,
    /// A follower always has a beginning of the list, and in the end all of it.
    Followed,
    /// After the store has lost commits, birds and followers return to what it has.
    Forgotten,
    /// No answer shows anything of a method's turn that was undone, and nothing of it is stored.
    Unseen,
    /// A method's turn that was answered with `Ok` is stored once, and so are the turns of its reminder
    /// and its messages. One with an unknown outcome may have left nothing instead.
    Whole,
    /// The provider gets no request for a turn that wasn't committed.
    JobCommitted,
    /// Each job that was committed ends, although no client calls its bird again.
    JobEnds,
    /// Each result takes effect once, and agrees with what the provider has done.
    OneResult,
    /// A job with one attempt never makes a second request.
    AtMostOnce,
    /// A query of a view has each change that was answered before it, and none that was undone.
    Queried,
    /// A view is incomplete only from a rollback until it is filled again. Otherwise a query fails only
    /// with its nest or the store.
    Complete,
    /// At the end, each view has exactly the rows that follow from the stored birds.
    Recomputed,
}

/// What the checker has found.
#[derive(Debug, Default)]
pub struct Findings {
    /// The cases of each rule that was broken.
    pub broken: BTreeMap<Rule, Vec<String>>,
    /// How many stale reads [`Rule::Fresh`] has exempted.
    pub excused: u64,
}

impl Findings {
    pub fn add(&mut self, rule: Rule, case: impl fmt::Display) {
        self.broken.entry(rule).or_default().push(case.to_string());
    }
}

impl Rule {
    /// All rules.
    pub const ALL: [Self; 24] = [
        Self::Kept,
        Self::Once,
        Self::Sent,
        Self::Refused,
        Self::Undone,
        Self::OneOrder,
        Self::Fresh,
        Self::Named,
        Self::SameAnswer,
        Self::Linearizable,
        Self::Conserved,
        Self::InOrder,
        Self::Reused,
        Self::Followed,
        Self::Forgotten,
        Self::Unseen,
        Self::Whole,
        Self::JobCommitted,
        Self::JobEnds,
        Self::OneResult,
        Self::AtMostOnce,
        Self::Queried,
        Self::Complete,
        Self::Recomputed,
    ];
}

/// Names the cases that break the rule.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kept => "acknowledged numbers that are lost",
            Self::Once => "numbers that are stored twice",
            Self::Sent => "numbers that nobody had sent",
            Self::Refused => "refused numbers that are stored",
            Self::Undone => "panics that weren't undone",
            Self::OneOrder => "answers that disagree with the stored order",
            Self::Fresh => "stale answers",
            Self::Named => "calls that found no bird",
            Self::SameAnswer => "repeats that got another answer",
            Self::Linearizable => "birds whose history isn't linearizable",
            Self::Conserved => "transfers and sums that are wrong",
            Self::InOrder => "accounts with deposits out of order",
            Self::Reused => "names whose next bird is missing or has a wrong state",
            Self::Followed => "followers that disagree with the stored list",
            Self::Forgotten => "lost commits that are still in use",
            Self::Unseen => "traces of undone turns",
            Self::Whole => "kept turns with a part that is missing or repeated",
            Self::JobCommitted => "requests for jobs that weren't committed",
            Self::JobEnds => "committed jobs that never ended",
            Self::OneResult => "results of jobs that are repeated or wrong",
            Self::AtMostOnce => "jobs of one attempt that ran twice",
            Self::Queried => "queries that contradict an answer",
            Self::Complete => "queries that failed without a reason",
            Self::Recomputed => "views that differ from the stored birds",
        })
    }
}
