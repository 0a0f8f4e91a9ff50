//! [`Cron`], the schedule of a reminder that follows the calendar of a time zone.

use serde::{Deserialize, Serialize};

/// The local times at which a reminder of a [durable](crate::Stored) bird fires. Needs the feature
/// `cron`.
///
/// ```
/// # use flock_actix::{Cron, MethodError, Stored};
/// fn plan(state: &mut Stored<u64>) -> Result<(), MethodError> {
///     Ok(state.remind("report", Cron::new("0 3 * * MON-FRI", "Europe/Berlin")?)?)
/// }
/// ```
///
/// A time that summer time skips fires when the gap ends, and one that occurs twice fires the first
/// time. A schedule for every hour simply goes on. If several times were missed, the reminder fires once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cron {
    expression: String,
    zone: String,
}

#[cfg(not(feature = "cron"))]
impl Cron {
    pub(crate) fn after(&self, _: i64) -> Result<i64, String> {
        Err("it has a cron schedule, but this build lacks Flock's feature `cron`".into())
    }
}

#[cfg(feature = "cron")]
mod calendar {
    use std::time::SystemTime;

    use croner::parser::{CronParser, FixedTimeRule, Year};
    use jiff::Timestamp;
    use jiff::tz::TimeZone;

    use crate::durable::format::time::system_time;
    use crate::durable::reminders::cron::Cron;
    use crate::durable::reminders::schedule::Schedule;
    use crate::error::CronError;

    /// The length of an expression, and of a zone's name, in bytes.
    const MAX_TEXT: usize = 256;

    impl Cron {
        /// Makes a schedule from an expression and the name of a time zone, such as `Europe/Berlin` or
        /// `UTC`.
        ///
        /// The fields are minute, hour, day of the month, month and day of the week. A sixth may come
        /// first, for the second. Names such as `MON-FRI` and `JAN` work, Sunday is 0 or 7, `L` is the
        /// last day, and `MON#2` the second Monday. So do `@hourly`, `@daily`, `@weekly`, `@monthly` and
        /// `@yearly`. If both kinds of day are given, either is enough.
        ///
        /// # Errors
        /// The expression is wrong or matches no day, or the zone is unknown.
        pub fn new(expression: &str, zone: &str) -> Result<Self, CronError> {
            let expression = expression.split_whitespace().collect::<Vec<_>>().join(" ");
            let cron = Self { expression, zone: zone.trim().into() };
            cron.find(0).map(|_| cron)
        }

        /// Returns the first time after this one at which the reminder would fire, up to the year 9999.
        pub fn next_after(&self, time: SystemTime) -> Option<SystemTime> {
            self.find(Schedule::at(time).first_time(0)).ok().map(system_time)
        }

        /// Like [`Self::next_after`], in microseconds since 1970.
        pub(crate) fn after(&self, time: i64) -> Result<i64, String> {
            self.find(time).map_err(|error| error.to_string())
        }

        fn find(&self, time: i64) -> Result<i64, CronError> {
            let Self { expression, zone } = self;
            let wrong = |why: String| CronError::Expression { expression: expression.clone(), why };
            let fields: Vec<_> = expression.split(' ').collect();
            let hour = match fields[..] {
                _ if expression.len() > MAX_TEXT => {
                    return Err(wrong(format!("it has more than {MAX_TEXT} bytes")));
                }
                [name] if name.eq_ignore_ascii_case("@hourly") => "*",
                [name] if name.starts_with('@') => "0",
                [_, hour, _, _, _] | [_, _, hour, _, _, _] => hour,
                _ => return Err(wrong("write five fields: minute hour day month weekday".into())),
            };
            let rule = if hour == "*" { FixedTimeRule::NoWildcard } else { FixedTimeRule::All };
            let parser = CronParser::builder()
                .year(Year::Disallowed)
                .sloppy_ranges(true)
                .fixed_time_rule(rule);
            let pattern = parser.build().parse(expression).map_err(|it| wrong(it.to_string()))?;
            let known = (zone.len() <= MAX_TEXT).then(|| TimeZone::get(zone).ok()).flatten();
            let known = known.filter(|it| !it.is_unknown());
            let known = known.ok_or_else(|| CronError::Zone(zone.clone()))?;
            let start = Timestamp::from_second(time.div_euclid(1_000_000))
                .map(|it| jiff::ZonedDateTime::new(it, known));
            let next = start.ok().and_then(|it| pattern.find_next_occurrence(&it, false).ok());
            next.map(|it| it.timestamp().as_microsecond())
                .ok_or_else(|| wrong("no day matches".into()))
        }
    }
}
