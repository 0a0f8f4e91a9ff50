//! Guests, whose hatches and jobs wait until the test lets them go on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use flock_actix::birds::Hatching;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::site::Site;
use crate::waiting::wait_until;

/// The guests from this id on hatch without waiting.
pub(crate) const REGULAR: u32 = 900;

#[derive(Clone)]
pub(crate) struct Door {
    knocks: Arc<AtomicUsize>,
    is_open: Arc<Semaphore>,
    has_stumbled: Arc<AtomicBool>,
}

impl Door {
    pub(crate) fn open(&self) {
        self.is_open.add_permits(1);
    }

    pub(crate) async fn until_knocked(&self) {
        wait_until("somebody knocks", async || self.knocks.load(Ordering::SeqCst) > 0).await;
    }

    async fn pass(&self) {
        self.knocks.fetch_add(1, Ordering::SeqCst);
        drop(self.is_open.acquire().await);
    }
}

#[derive(Serialize, Deserialize)]
struct Errand(String);

impl Job for Errand {
    type Output = ();

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        attempt.data::<Door>()?.pass().await;
        Ok(())
    }
}

#[derive(Hatch)]
struct Guest {
    words: Stored<Vec<String>>,
    #[hatch(data)]
    door: Door,
}

#[species("guest", id = u32)]
impl Guest {
    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        if id < REGULAR {
            bird.data::<Door>()?.pass().await;
        }
        Self::fill(id, bird)
    }

    #[message(inbox)]
    fn say(&mut self, word: String) {
        self.words.write().push(word);
    }

    /// Panics the first time.
    #[message(inbox)]
    fn stumble(&mut self, word: String) {
        assert!(self.door.has_stumbled.swap(true, Ordering::SeqCst), "stumbles");
        self.say(word);
    }

    #[message(inbox)]
    fn fetch(&mut self, word: String) -> Result<(), MethodError> {
        self.words.run(&word, Errand(word.clone()))?;
        Ok(())
    }

    fn fetched(&mut self, done: Done<Errand>) {
        self.say(done.job.0);
    }
}

pub(crate) async fn with_guests(site: &Site) -> (Flock, Door) {
    let door = Door {
        knocks: Arc::default(),
        is_open: Arc::new(Semaphore::new(0)),
        has_stumbled: Arc::default(),
    };
    (site.nest(|nest| nest.species::<Guest>().data(door.clone())).await, door)
}

/// Inserts a row for each guest and word.
pub(crate) fn tell(
    site: &Site,
    method: &str,
    rows: impl IntoIterator<Item = (u32, impl ToString)>,
) {
    let texts = rows.into_iter().map(|(id, word)| {
        (format!("guest-{id}"), format!(r#"{{"word": "{}"}}"#, word.to_string()))
    });
    let texts: Vec<_> = texts.collect();
    let rows: Vec<_> = texts.iter().map(|(bird, args)| [&**bird, method, args]).collect();
    crate::inbox::insert(site, &rows);
}

/// What a guest has stored.
pub(crate) async fn words(nest: &Flock, id: u32) -> Vec<String> {
    let guest = nest.by_id::<Guest>(id).unwrap();
    nest.stored_state(&guest).await.unwrap().unwrap_or_default()
}

pub(crate) async fn until_said(nest: &Flock, id: u32, word: &str) {
    let what = format!("guest {id} has said {word}");
    wait_until(&what, async || words(nest, id).await.iter().any(|stored| stored == word)).await;
}
