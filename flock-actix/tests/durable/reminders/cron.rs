//! Reminders that follow a cron expression in a time zone.

use std::time::SystemTime;

use flock_actix::reminders::{Cron, Reminder};
use flock_actix::{Hatch, Hatching, MethodError, Stored, from_flock_errors, species};
use humantime::{format_rfc3339, parse_rfc3339};

use crate::bench::{Bench, HOUR};
use crate::log::Log;
use crate::own_process::is_own_process;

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
fn every_hour_is_the_same_however_it_is_written() {
    for hour in ["*/1", "0-23", "0/1", "0-11,12-23"] {
        for from in ["2027-03-27T23:00", "2027-10-30T23:00"] {
            let expected = times::<4>("30 * * * *", from);
            assert_eq!(times(&format!("30 {hour} * * *"), from), expected, "{hour}");
            assert_eq!(times(&format!("0 30 {hour} * * *"), from), expected, "{hour}");
        }
    }
}

#[test]
fn a_step_of_one_leaves_the_day_or_the_weekday_open() {
    let friday = "2027-01-01T12:00";
    assert_eq!(times("0 12 */1 * MON", friday), ["01-04T11:00"]);
    assert_eq!(times("0 12 20 * */1", friday), ["01-20T11:00"]);
}

#[test]
fn an_expression_that_misleads_is_accepted_with_a_warning_that_says_when_it_fires() {
    let warning = |expression| Cron::new(expression, "UTC").unwrap().warning();
    for (expression, words) in [
        ("*/90 * * * *", "doesn't fire every 90 minutes, but at minute 0 of each hour"),
        ("0-59/90 * * * *", "at minute 0 of each hour"),
        ("*/45 * * * *", "at minute 0,45 of each hour"),
        ("*/90 * * * * *", "at second 0 of each minute"),
        ("0 */36 * * *", "at hour 0 of each day"),
        ("0 1/5 * * *", "at hour 1,6,11,16,21 of each day"),
        ("0 0 */14 * *", "at day 1,15,29 of each month"),
        ("0 0 1 */18 *", "at month 1 of each year"),
        ("0 0 12 ? * 2", "the weekday 2 fires on TUE, not on MON"),
        ("0 12 ? * 2-6", "2 fires on TUE, not on MON, and 6 fires on SAT, not on FRI"),
        ("0 0 12 ? * 6#3", "the weekday 6 fires on SAT, not on FRI. Write"),
        ("0 0 12 ? * 7L", "the weekday 7 fires on SUN, not on SAT"),
    ] {
        let warning = warning(expression);
        assert!(
            warning.as_ref().is_some_and(|text| text.contains(words)),
            "{expression}: {warning:?}"
        );
    }
    let plain = ["@daily", "*/15 */1 */1 */3 *", "*/60 */24 * * *", "5/20 9-17/5 * * *"];
    let weekdays = ["0 12 * * 2", "0 0 12 ? * MON#2", "0 0 12 ? * 0-4", "0 0 12 2 * ?"];
    for expression in plain.into_iter().chain(weekdays) {
        assert_eq!(warning(expression), None, "{expression}");
    }
    assert_eq!(times("*/90 * * * *", "2027-01-01T12:00"), ["01-01T13:00", "01-01T14:00"]);
    assert_eq!(times("0 0 12 ? * 2", "2027-01-01T12:00"), ["01-05T11:00"]);
}

#[test]
#[ignore = "starts a process"]
fn a_warning_is_logged_once_and_waits_for_the_subscriber() {
    if !is_own_process(&[]) {
        return;
    }
    let make = || Cron::new("*/90 * * * *", "UTC").unwrap();
    make();
    let log = Log::of(|line| *line.level() <= tracing::Level::WARN).installed();
    assert_eq!(make(), make());
    let lines = log.lines();
    assert!(lines.len() == 1 && lines[0].contains("at minute 0 of each hour"), "{lines:?}");
}

/// Runs the test on a machine whose only zones are Berlin and Atlantis, both five hours ahead of UTC.
fn on_machine_with(version_file: &str, version: &str, noon_in_berlin: &str) {
    let folder = harness::TempDir::new().unwrap();
    let mut zone = [&b"TZif"[..], &[0; 32], &1_u32.to_be_bytes(), &4_u32.to_be_bytes()].concat();
    zone.extend([&18_000_u32.to_be_bytes()[..], b"\0\0+05\0"].concat());
    std::fs::create_dir(folder.path().join("Europe")).unwrap();
    for name in ["Europe/Berlin", "Atlantis"] {
        std::fs::write(folder.path().join(name), &zone).unwrap();
    }
    std::fs::write(folder.path().join(version_file), version).unwrap();
    if is_own_process(&[&format!("TZDIR={}", folder.path().display())]) {
        let noon = |zone| {
            let next = Cron::new("0 12 * * *", zone).unwrap().next_after(SystemTime::UNIX_EPOCH);
            format_rfc3339(next.unwrap()).to_string()[11..16].to_owned()
        };
        let zones = ["Europe/Berlin", "Asia/Calcutta", "Atlantis"];
        assert_eq!(zones.map(noon), [noon_in_berlin, "06:30", "07:00"]);
    }
}

#[test]
#[ignore = "starts a process"]
fn older_zone_rules_of_the_machine_give_way_to_the_built_in_ones() {
    on_machine_with("tzdata.zi", "# version 2022g\n# ddeps\n", "11:00");
}

#[test]
#[ignore = "starts a process"]
fn zone_rules_without_a_version_give_way_to_the_built_in_ones() {
    on_machine_with("tzdata.zi", "# version unknown\n", "11:00");
}

#[test]
#[ignore = "starts a process"]
fn newer_zone_rules_of_the_machine_are_used_and_names_that_it_lacks_still_work() {
    on_machine_with("tzdata.zi", "# version 2999a-dirty\n", "07:00");
}

#[test]
#[ignore = "starts a process"]
fn the_version_of_the_zone_rules_is_found_on_macos_too() {
    on_machine_with("+VERSION", "2999a\n", "07:00");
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
