//! Connects the store's table of nests with the nest's core and its links.

use std::sync::Arc;

use flock_proto::Input;

use crate::base::runtime::threads::Executors;
use crate::cluster::control::core_handle::Core;
use crate::cluster::directory::Listing;
use crate::cluster::transport::Links;
use crate::cluster::transport::interface::NestHandle;

/// Keeps this nest's row fresh until the nest shuts down, and passes on what the table shows. Does
/// nothing if the nest has no store. A nest that isn't `networked` gets no hints.
pub(crate) fn start(core: &Arc<Core>, links: &Arc<Links>, executors: &Executors, networked: bool) {
    let Some(directory) = links.directory().cloned() else { return };
    let (core, links) = (core.clone(), Arc::downgrade(links));
    let hints = move |listing: &Listing| {
        Input::Hints(if networked { listing.addresses().to_vec() } else { Vec::new() })
    };
    core.submit(hints(&directory.listing()));
    // Not on the control thread, because a store may be a user's code.
    executors.at(None).spawn(async move {
        let maintained = directory.maintain(|listing| {
            core.submit(hints(listing));
            if let Some(links) = links.upgrade() {
                links.check_relayed(listing);
            }
        });
        core.clone().until_closed(maintained).await;
    });
}
