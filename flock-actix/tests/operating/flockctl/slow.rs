//! What `status` says of a slow method.

use std::time::Duration;

use flock_actix::reminders::Due;
use flock_actix::testing::TestFlock;
use flock_actix::{Hatch, Stored, species};

use crate::flockctl::diary::operated;
use crate::flockctl::program::{Ctl, row};

#[derive(Hatch)]
struct Report(Stored<()>);

#[species("report", id = u32)]
impl Report {
    fn order(&mut self) {
        self.0.remind_with("sum", Duration::ZERO, &300_u64).unwrap();
    }

    #[message(name = "Sum")]
    fn sum(&mut self, milliseconds: Due<u64>) {
        std::thread::sleep(Duration::from_millis(milliseconds.value));
    }
}

#[tokio::test]
async fn the_status_names_a_slow_method_that_only_a_reminder_calls() {
    let flock = TestFlock::with(2, |nest| operated(nest).species::<Report>()).await;
    flock.nest(0).by_id::<Report>(1).unwrap().order().await.unwrap();
    for nest in flock.nests() {
        let status = Ctl::of(nest).until("status", |run| run.out.contains(" Sum ")).out;
        println!("{status}");
        let (_, section) = status.split_once("Slow methods").unwrap();
        let words = row(section, "report");
        assert_eq!(words[1..3], ["Sum", "1"]);
        assert!(words[5].parse::<f64>().unwrap() >= 290.0, "{status}");
    }
}
