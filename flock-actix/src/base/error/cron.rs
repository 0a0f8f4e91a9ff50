//! Why a cron schedule is refused.

use flock_proto::Shown;

/// Why [`Cron::new`](crate::reminders::Cron::new) has refused a schedule. Needs the feature `cron`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CronError {
    /// The expression is wrong, or matches no day.
    #[error("the cron expression `{}` is wrong: {}", Shown(.expression), Shown(.why))]
    #[non_exhaustive]
    Expression {
        /// The expression.
        expression: String,
        /// What is wrong with the expression.
        why: String,
    },
    /// No time zone has this name.
    #[error("no time zone is called `{}`; write a name such as `Europe/Berlin` or `UTC`", Shown(.0))]
    Zone(String),
}
