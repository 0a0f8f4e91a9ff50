//! `TestFlock::advance` and the birds that have no idle time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flock_actix::reminders::{Cron, Reminder};
use flock_actix::testing::TestFlock;
use flock_actix::{Hatch, Hatching, Stored, species};

use crate::timers::DAY;

#[derive(Clone, Default)]
struct HasSchedule(Arc<AtomicBool>);

#[derive(Hatch)]
struct Nightly(Stored<u32>);

#[species("nightly")]
impl Nightly {
    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let mut nightly = Self::fill((), bird)?;
        if bird.data::<HasSchedule>()?.0.load(Ordering::SeqCst) {
            nightly.0.remind("night", Cron::new("0 3 * * *", "UTC")?)?;
        }
        Ok(nightly)
    }

    fn run(&mut self, _: Reminder) {
        *self.0.write() += 1;
    }

    pub(crate) fn runs(&self) -> u32 {
        *self.0.read()
    }
}

#[simulated::test]
async fn a_schedule_that_hatch_sets_after_a_restart_of_all_nests_misses_no_firing() {
    // Each of these lets the nests look for their birds at another moment.
    for (nests, asks_for_bird) in [(1, true), (1, false), (3, true), (3, false)] {
        let build = HasSchedule::default();
        let data = build.clone();
        let describe =
            move |nest: flock_actix::Builder| nest.species::<Nightly>().data(data.clone());
        let mut flock = TestFlock::with(nests, describe).await;
        flock.nest(0).start::<Nightly>("nightly", ()).await.unwrap();

        build.0.store(true, Ordering::SeqCst);
        flock.store().set_delay(Duration::from_millis(5));
        flock.restart_all().await;
        if asks_for_bird {
            flock.nest(0).start_or_get::<Nightly>("nightly", ()).await.unwrap();
        }
        flock.store().set_delay(Duration::ZERO);
        flock.advance(3 * DAY).await;

        let runs = flock.nest(0).bird::<Nightly>("nightly").unwrap().runs().await;
        assert_eq!(runs, Ok(3), "on {nests} nests");
    }
}
