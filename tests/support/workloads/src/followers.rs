//! The followers in a nest. Each builds a bird's list from snapshots and events.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use flock_actix::BirdRef;
use flock_actix::birds::Hears;
use flock_actix::feeds::{Follow, Publishes};

use crate::list::{Sighting, View, Whole};

#[derive(Clone, Default)]
pub struct Followers(Rc<RefCell<Vec<Sighting>>>);

impl Followers {
    /// Follows the bird with this number as soon as it exists. Only Flock renews the feed.
    pub fn add<B>(&self, bird: usize, target: BirdRef<B>)
    where
        B: Publishes<Event = u64, Presence = ()> + Hears<Whole>,
    {
        let (seen, mut view) = (self.0.clone(), View::default());
        actix::spawn(async move {
            let mut following = loop {
                match target.follow(Whole).await {
                    Ok(following) => break following,
                    Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                }
            };
            while let Some(item) = following.next().await {
                view = match &item {
                    Follow::Start { snapshot, .. } => View::of(snapshot),
                    Follow::Event(number) => view.then(**number),
                    Follow::Presence(_) | Follow::End(_) => continue,
                };
                let is_event = matches!(item, Follow::Event(_));
                seen.borrow_mut().push(Sighting { bird, view, is_event });
            }
        });
    }

    pub fn sightings(&self) -> Vec<Sighting> {
        self.0.borrow().clone()
    }

    pub fn shown(&self, bird: usize) -> Option<View> {
        self.0.borrow().iter().rfind(|sighting| sighting.bird == bird).map(|sighting| sighting.view)
    }
}
