//! A shutdown ends one bird after another. If its thread is slow, the remaining birds run on meanwhile.

use std::thread;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use crate::testing::TestFlock;
use crate::tests::fake::PATIENCE;
use crate::{BirdRef, Flock, Hatch, Stored, species};

/// How long the test holds the shutdown. No attempt may begin in this time, so there is no event to wait for.
const PAUSE: Duration = Duration::from_millis(300);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Mail {
    Endless,
    Quick,
}

impl Job for Mail {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().attempts(1).at_once(1).timeout(Duration::MAX);

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        // An attempt that begins during the shutdown must last until it is cut off.
        if matches!(self, Self::Endless) || attempt.flock().plane().is_closed() {
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}

#[derive(Hatch)]
struct Mailer {
    is_sent: Stored<Option<bool>>,
}

#[species("mailer", id = u64)]
impl Mailer {
    pub(crate) fn post(&mut self, mail: Mail) {
        self.is_sent.run("mail", mail).unwrap();
    }

    pub(crate) fn is_sent(&self) -> Option<bool> {
        *self.is_sent.read()
    }

    fn posted(&mut self, Done { result, .. }: Done<Mail>) {
        *self.is_sent.write() = Some(result.is_ok());
    }
}

fn mailer(flock: &TestFlock, entry: &BirdEntry) -> BirdRef<Mailer> {
    flock.nest(0).bird(entry.name.as_str()).unwrap()
}

/// Holds the lock of `entry`, so that the shutdown pauses when it comes to that bird.
fn shut_down_with_pause_at(nest: &Flock, entry: &BirdEntry) {
    thread::scope(|scope| {
        entry.with(|_| {
            scope.spawn(|| nest.parts().shut_down());
            thread::sleep(PAUSE);
        });
    });
}

#[actix::test]
async fn a_job_that_waits_for_a_slot_keeps_its_only_attempt() {
    let mut flock = TestFlock::with(1, |nest| nest.species::<Mailer>()).await;
    for id in 0..3_u64 {
        flock.nest(0).by_id::<Mailer>(id).unwrap().is_sent().await.unwrap();
    }
    // The shutdown ends the birds in this order.
    let entries = flock.nest(0).plane().table.entries();
    let [running, idle, waiting] = &entries[..] else { panic!("there are three birds") };
    mailer(&flock, running).post(Mail::Endless).await.unwrap();
    mailer(&flock, waiting).post(Mail::Quick).await.unwrap();

    shut_down_with_pause_at(flock.nest(0), idle);
    flock.restart_all().await;

    let is_sent = async || mailer(&flock, waiting).is_sent().await.unwrap();
    flock.eventually(PATIENCE, || async { is_sent().await.is_some() }).await;
    assert_eq!(is_sent().await, Some(true));
}
