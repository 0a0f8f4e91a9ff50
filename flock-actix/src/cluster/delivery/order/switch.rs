//! Switches this nest's senders to a new view without reordering their messages.
//!
//! A name whose owner has changed gets its messages over another link, and these could overtake those that are still on
//! their way to the old owner. So they wait until that nest has been [flushed](super::flush). Names that keep their
//! owner don't wait, and neither do those of other old owners. In a uniform flock, two nests on the ring skip
//! the flush if both keep their names. So the nests that stay during a leave flush only the one that leaves.

use std::sync::{Arc, Mutex, Weak};

use arc_swap::{ArcSwap, Guard};
use flock_proto::{Needs, NestId, SpeciesId, View};
use tokio::time::sleep;

use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::order::{LOOK_AGAIN, PATIENCE};

/// The view by which messages are routed.
pub(crate) struct Routes(ArcSwap<RoutingView>);

/// A sender keeps this until its message is in a link.
pub(crate) struct RoutingView {
    pub(crate) view: Arc<View>,
    /// Shared by the views with the same ring, so that a switch can wait for their last user.
    ring: Arc<()>,
}

/// The change from one ring to the next.
pub(crate) struct Switch {
    before: Arc<View>,
    after: Arc<View>,
    /// The members of the earlier view that may still have unsettled messages of this nest.
    unflushed: Mutex<Vec<NestId>>,
}

impl Routes {
    pub(crate) fn new(view: Arc<View>) -> Self {
        Self(ArcSwap::from_pointee(RoutingView { view, ring: Arc::default() }))
    }

    #[inline(always)]
    pub(crate) fn load(&self) -> Guard<Arc<RoutingView>> {
        self.0.load()
    }
}

impl Switch {
    /// Whether a new message to this bird must wait.
    pub(super) fn holds(&self, hash: u64, species: SpeciesId, view: &View) -> bool {
        let owner = |view: &View| view.owner_for(hash, Needs::of(species));
        owner(&self.before).is_some_and(|old| {
            [&*self.after, view].map(owner) != [Some(old); 2] && self.awaits(old)
        })
    }

    /// Whether this switch must flush `peer`. It skips the flush only if both `peer` and this nest are on the hash
    /// ring, and neither can lose a bird name to another nest.
    ///
    /// If this nest loses names, its birds move, and their casts must be settled first: see `moving_sender`. The `newest`
    /// view counts too, because a later switch doesn't wait for the threads that still route by `before`.
    fn must_flush(&self, peer: NestId, newest: &View) -> bool {
        let keeps_names = |nest| {
            [&*self.after, newest].iter().all(|view| view.keeps_names_of(nest, &self.before))
        };
        !keeps_names(peer) || !keeps_names(self.before.me())
    }

    pub(super) fn awaits(&self, nest: NestId) -> bool {
        lock(&self.unflushed).contains(&nest)
    }

    pub(super) fn is_over(&self) -> bool {
        lock(&self.unflushed).is_empty()
    }
}

impl DataPlane {
    /// Routes by this view from now on.
    pub(crate) fn switch_to(self: &Arc<Self>, view: Arc<View>) {
        let old = self.routes.0.load_full();
        if old.view.fingerprint() == view.fingerprint() {
            return self.routes.0.store(Arc::new(RoutingView { view, ring: old.ring.clone() }));
        }
        let others =
            old.view.members().iter().map(|member| member.id).filter(|id| *id != old.view.me());
        let unflushed: Vec<_> = others.collect();
        let switch = (!unflushed.is_empty()).then(|| {
            Arc::new(Switch {
                before: old.view.clone(),
                after: view.clone(),
                unflushed: unflushed.into(),
            })
        });
        // First, so that each sender that sees the new view also sees the switch.
        switch.iter().for_each(|switch| self.queues.begin_switch(switch.clone()));
        self.routes.0.store(Arc::new(RoutingView { view, ring: Arc::default() }));
        let senders = Arc::downgrade(&old.ring);
        drop(old);
        switch
            .into_iter()
            .for_each(|switch| self.spawn(self.clone().run_switch(switch, senders.clone())));
    }

    async fn run_switch(self: Arc<Self>, switch: Arc<Switch>, senders: Weak<()>) {
        let until = self.now() + PATIENCE;
        while senders.strong_count() > 0 && self.now() < until {
            sleep(LOOK_AGAIN).await;
        }
        let mut unflushed = lock(&switch.unflushed).clone();
        let newest = self.routes.load().view.clone();
        unflushed.retain(|nest| {
            !self.links_to(*nest, None).is_empty() && switch.must_flush(*nest, &newest)
        });
        lock(&switch.unflushed).clone_from(&unflushed);
        self.queues.on_switched();
        for nest in unflushed {
            let (plane, switch) = (self.clone(), switch.clone());
            self.spawn(async move {
                let _ =
                    tokio::time::timeout(until.since(plane.now()), plane.flush_in_own_view(nest))
                        .await;
                lock(&switch.unflushed).retain(|other| *other != nest);
                plane.queues.on_switched();
            });
        }
    }
}
