//! Reminders that follow a cron expression in a time zone.

use std::time::SystemTime;

use flock_actix::{
    Cron, Hatch, Hatching, MethodError, Reminder, Stored, from_flock_errors, species,
};
use humantime::{format_rfc3339, parse_rfc3339};

use crate::bench::{Bench, HOUR};

/// The next times of a schedule in Berlin, in UTC and without the seconds.
fn times<const N: usize>(expression: &str, from: &str) -> [String; N] {
    let cron = Cron::new(expression, "Europe/Berlin").unwrap();
    let mut time = parse_rfc3339(&format!("{from}:00Z")).unwrap();
    std::array::from_fn(|_| {
        time = cron.next_after(time).unwrap();
        format_rfc3339(time).to_string()[5..16].to_owned()
    })
}

#[test]
fn a_time_that_summer_time_skips_fires_when_the_gap_ends() {
    // At 01:00 UTC, the clocks go from 02:00 to 03:00.
    let from = "2027-03-27T00:00";
    assert_eq!(times("30 2 * * *", from), ["03-27T01:30", "03-28T01:00", "03-29T00:30"]);
    let from = "2027-03-28T00:00";
    assert_eq!(times("*/30 2 * * *", from), ["03-28T01:00", "03-29T00:00"]);
    assert_eq!(times("30 * * * *", from), ["03-28T00:30", "03-28T01:30"]);
}

#[test]
fn a_time_that_occurs_twice_fires_once_and_an_hourly_schedule_goes_on() {
    // At 01:00 UTC, the clocks go from 03:00 back to 02:00.
    let from = "2027-10-30T23:00";
    assert_eq!(times("30 2 * * *", from), ["10-31T00:30", "11-01T01:30"]);
    assert_eq!(times("*/30 2 * * *", from), ["10-31T00:00", "10-31T00:30", "11-01T01:00"]);
    assert_eq!(times("@hourly", from), ["10-31T00:00", "10-31T01:00", "10-31T02:00"]);
}

#[test]
fn expressions_work_as_people_write_them() {
    let friday = "2027-01-01T12:00";
    for (expression, first) in [
        ("0 3 * * MON-FRI", "01-04T02:00"),
        ("0 3 * * mon-fri\r\n", "01-04T02:00"),
        ("\t0  3\u{a0}* * 0 ", "01-03T02:00"),
        ("00 03 * * 7", "01-03T02:00"),
        ("0 3 * * 6-7", "01-02T02:00"),
        ("0 3 * * SAT-SUN", "01-02T02:00"),
        ("@daily", "01-01T23:00"),
        ("@Weekly", "01-02T23:00"),
        ("0/20 * * * *", "01-01T12:20"),
        ("0 0 12 ? FEB *", "02-01T11:00"),
        ("0 12 L * *", "01-31T11:00"),
        ("0 12 * * MON#2", "01-11T11:00"),
        ("0 12 20 * TUE", "01-05T11:00"),
    ] {
        assert_eq!(times(expression, friday), [first], "{expression:?}");
    }
}

#[test]
fn a_wrong_expression_or_zone_is_refused_with_the_cause() {
    let long = format!("{}0 3 * * *", "0,".repeat(200));
    for (expression, zone, words) in [
        ("", "UTC", "five fields"),
        ("0 3 * *", "UTC", "five fields"),
        ("0 0 3 * * * 2030", "UTC", "five fields"),
        ("0 24 * * *", "UTC", "`0 24 * * *` is wrong"),
        ("*/0 * * * *", "UTC", "is wrong"),
        ("0 3 * * FUN", "UTC", "is wrong"),
        ("@reboot", "UTC", "not a time"),
        ("0 0 30 2 *", "UTC", "no day matches"),
        (&long, "UTC", "256 bytes"),
        ("@daily", "Berlin", "no time zone is called `Berlin`"),
        ("@daily", "", "Europe/Berlin"),
        ("@daily", "Etc/Unknown", "no time zone"),
        ("@daily", "../../etc/passwd", "no time zone"),
    ] {
        let error = Cron::new(expression, zone).unwrap_err().to_string();
        assert!(error.contains(words), "{expression:?}: {error}");
    }
}

fn nightly() -> Cron {
    Cron::new("30 2 * * *", "Europe/Berlin").unwrap()
}

#[derive(Hatch)]
pub(crate) struct Nightly(Stored<Vec<SystemTime>>);

#[species("nightly", id = u64)]
impl Nightly {
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let mut this = Self::fill(id, bird)?;
        if id == 1 {
            this.0.remind("night", nightly())?;
        }
        Ok(this)
    }

    pub(crate) fn plan(&mut self) -> Result<(), MethodError> {
        Ok(self.0.remind("night", nightly())?)
    }

    fn night(&mut self, reminder: Reminder) -> Result<(), MethodError> {
        self.0.write().push(reminder.due);
        self.plan()
    }

    pub(crate) fn nights(&self) -> Vec<SystemTime> {
        self.0.read().clone()
    }
}

#[simulated::test]
async fn a_nightly_reminder_fires_once_each_night_of_a_year_however_often_it_is_set() {
    let mut bench = Bench::with(1, |nest| nest.species::<Nightly>()).await;
    let start = bench.nest(0).clock().now();
    bench.nest(0).by_id::<Nightly>(1).unwrap().nights().await.unwrap();
    let row = bench.store.row("nightly-1").await.unwrap();
    bench.nest(0).by_id::<Nightly>(1).unwrap().plan().await.unwrap().unwrap();
    assert_eq!((row.record[0], bench.store.row("nightly-1").await), (4, Some(row.clone())));
    for _ in 0..2 {
        bench.flock.restart_all().await;
        bench.flock.advance(183 * 24 * HOUR).await;
    }
    let nights = bench.nest(0).by_id::<Nightly>(1).unwrap().nights().await.unwrap();
    let expected = std::iter::successors(Some(start), |time| nightly().next_after(*time));
    assert!(nights.len() >= 365);
    assert_eq!(nights, expected.skip(1).take(nights.len()).collect::<Vec<_>>());
}

#[test]
fn a_wrong_schedule_converts_into_the_error_of_an_application() {
    enum PlanError {
        Flock(MethodError),
    }
    from_flock_errors!(PlanError::Flock);
    let PlanError::Flock(error) = Cron::new("@daily", "Atlantis").unwrap_err().into();
    assert!(error.to_string().contains("no time zone is called `Atlantis`"), "{error}");
}
