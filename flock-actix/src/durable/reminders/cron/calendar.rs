//! Reads a cron expression, and finds its times.

use std::time::SystemTime;

use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::Timestamp;

use crate::base::error::CronError;
use crate::durable::format::time::system_time;
use crate::durable::reminders::cron::{Cron, surprises, zones};
use crate::durable::reminders::schedule::Schedule;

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
    /// If the expression has a [`warning`](Self::warning), the process logs that once.
    ///
    /// # Errors
    /// The expression is wrong or matches no day, or the zone is unknown.
    pub fn new(expression: &str, zone: &str) -> Result<Self, CronError> {
        let cron = Self::unchecked(expression, zone);
        cron.find(0).map(|_| cron)
    }

    /// Says when the schedule fires, if that probably isn't what its author means. Show it to a user who
    /// has typed the expression.
    ///
    /// A step begins anew in each hour, day, month and so on, so `*/90` as the minute fires every hour,
    /// and `*/45` at minute 0 and 45. And the weekday 2 is Tuesday, also in `0 0 12 ? * 2`, which Quartz
    /// takes for Monday.
    pub fn warning(&self) -> Option<String> {
        surprises::find(&self.expression, &self.pattern().ok()?.pattern)
    }

    /// Returns the first time after this one at which the reminder would fire, up to the year 9999.
    pub fn next_after(&self, time: SystemTime) -> Option<SystemTime> {
        self.find(Schedule::at(time).first_time(0)).ok().map(system_time)
    }

    /// Fails if the schedule is invalid, or has a [`warning`](Self::warning).
    pub(crate) fn check(&self) -> Result<(), String> {
        self.warning().map_or_else(|| self.after(0).map(drop), Err)
    }

    /// Like [`Self::next_after`], in microseconds since 1970.
    pub(crate) fn after(&self, time: i64) -> Result<i64, String> {
        self.find(time).map_err(|error| error.to_string())
    }

    fn find(&self, time: i64) -> Result<i64, CronError> {
        let pattern = self.pattern()?;
        let zone = (self.zone.len() <= MAX_TEXT).then(|| zones::find(&self.zone)).flatten();
        let zone = zone.ok_or_else(|| CronError::Zone(self.zone.clone()))?;
        let start = Timestamp::from_second(time.div_euclid(1_000_000))
            .map(|timestamp| jiff::ZonedDateTime::new(timestamp, zone));
        let next = start.ok().and_then(|start| pattern.find_next_occurrence(&start, false).ok());
        let next = next.ok_or_else(|| self.wrong("no day matches"))?;
        // The warning is logged here and not in `new`, because a schedule that is loaded from the store skips `new`.
        if let Some(warning) = surprises::find(&self.expression, &pattern.pattern) {
            surprises::log_once(&self.expression, &warning);
        }
        Ok(next.timestamp().as_microsecond())
    }

    fn pattern(&self) -> Result<croner::Cron, CronError> {
        if self.expression.len() > MAX_TEXT {
            return Err(self.wrong(format!("it has more than {MAX_TEXT} bytes")));
        }
        // Croner takes only a plain `*` as "any day" or "any weekday", so `*/1` is replaced by that.
        let fields =
            self.expression.split(' ').map(|field| if field == "*/1" { "*" } else { field });
        let mut fields: Vec<_> = fields.collect();
        let hour = match fields[..] {
            [name] if name.starts_with('@') => None,
            [_, _, _, _, _] => Some(1),
            [_, _, _, _, _, _] => Some(2),
            _ => return Err(self.wrong("write five fields: minute hour day month weekday")),
        };
        let parse = |fields: &[&str], rule| {
            let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true);
            let parsed = parser.fixed_time_rule(rule).build().parse(&fields.join(" "));
            parsed.map_err(|why| self.wrong(why.to_string()))
        };
        let at_fixed_times = parse(&fields, FixedTimeRule::All)?;
        if at_fixed_times.pattern.hours.values().len() < 24 {
            return Ok(at_fixed_times);
        }
        // A schedule for every hour must fire hourly while summer time begins or ends. Croner does that only if the
        // hour is a wildcard.
        hour.into_iter().for_each(|at| fields[at] = "*");
        parse(&fields, FixedTimeRule::NoWildcard)
    }

    fn wrong(&self, why: impl Into<String>) -> CronError {
        CronError::Expression { expression: self.expression.clone(), why: why.into() }
    }
}
