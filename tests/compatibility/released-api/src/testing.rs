//! The feature `testing`: several nests in one process.

use std::time::Duration;

use flock_actix::testing::TestFlock;
use flock_actix::{Builder, Flock};

use crate::birds::{Add, Plain};
use crate::{gives, is};

const SECOND: Duration = Duration::from_secs(1);

/// Time-out, longer than any step takes even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

fn signatures(flock: &mut TestFlock, nest: Builder, live: &Flock) {
    let _: fn(&TestFlock, usize) -> &Flock = TestFlock::nest;
    let _: fn(&TestFlock, &[usize], &[usize]) = TestFlock::partition;
    let _: fn(&TestFlock) = TestFlock::heal;
    let _: fn(&Flock) = Flock::heal;
    let _: Vec<&Flock> = flock.nests().collect();
    gives::<TestFlock>(TestFlock::new(3));
    gives::<TestFlock>(TestFlock::with(3, |nest| is::<Builder>(nest).species::<Plain>()));
    gives::<usize>(flock.start_nest("nest-3"));
    gives::<()>(flock.kill(0));
    gives::<()>(flock.agree());
    gives::<()>(flock.one_life_each(100, SECOND));
    gives::<()>(flock.eventually(SECOND, async || true));
    gives::<Result<(), String>>(live.handshake("127.0.0.1:7101"));
    live.cut(["nest-1"]);
    live.cut(&[String::from("nest-1")]);
    live.cut(vec![String::from("nest-1")]);
    const fn at_compile_time(nest: Builder) -> Builder {
        nest.clock_ahead(SECOND)
    }
    let _ = at_compile_time(nest);
}

#[actix::test]
async fn nests_in_one_process_are_cut_off_and_healed_killed_and_started() {
    let mut flock = TestFlock::with(2, |nest| nest.species::<Plain>()).await;
    flock.nest(0).start::<Plain>("robin", ()).await.expect("it is started");
    flock.partition(&[0], &[1]);
    flock.heal();
    flock.agree().await;
    flock.one_life_each(1, PATIENCE).await;
    for nest in flock.nests() {
        let robin = nest.bird::<Plain>("robin").expect("a name");
        assert_eq!(robin.send(Add(3)).deadline(PATIENCE).await, Ok(3));
    }
    assert_eq!(flock.start_nest("nest-2").await, 2);
    flock.kill(0).await;
    assert_eq!(flock.nests().count(), 2);
    flock.eventually(PATIENCE, async || flock.nest(1).alive("robin").await == Ok(true)).await;
}
