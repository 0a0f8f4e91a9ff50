//! Refuses peers that have another store. `directory` explains the proof.
//!
//! If the store is away during a handshake, the link opens. The peer is then checked against the
//! next readings of the table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{NestId, Time};

use crate::directory::{Directory, Listing, Proof};
use crate::runtime::lock;
use crate::transport::hello::{Hello, Reason, Refusal};
use crate::transport::links::Links;

/// How long the row of a linked peer may be missing. It may have expired while the store was away,
/// and the peer needs a moment to write it again.
const MISSING_FOR: Duration = Duration::from_secs(5);

/// The cause and its remedy, for the operators of both nests.
const OTHER_STORE: &str = "the two nests use different stores, or copies of one file; give all \
                           nests of a flock the same store";

/// The peers whose checks were postponed. Limited by the number of links.
#[derive(Debug, Default)]
pub(super) struct Unproven(BTreeMap<NestId, Postponed>);

#[derive(Debug)]
struct Postponed {
    row: u64,
    missing_since: Option<Time>,
}

impl Links {
    /// This nest's row in its store, if it has a store.
    pub(crate) fn directory(&self) -> Option<&Arc<Directory>> {
        self.config.directory.as_ref()
    }

    /// Like [`admit`](Self::admit), but also checks the peer's store.
    pub(super) async fn admit_with_store(&self, hello: &Hello) -> Result<(), Refusal> {
        let admitted = self.admit(hello);
        // A peer that loses a tie-break must learn of a wrong store, too. It would take the
        // tie-break for a passing failure, and join through a relay.
        let is_decided = admitted.as_ref().is_err_and(|refusal| refusal.code != Reason::BUSY);
        if is_decided || hello.store.is_none() {
            return admitted;
        }
        self.check_store(hello).await?;
        // Decide again, because links may have opened while the store answered.
        self.admit(hello)
    }

    /// Checks that the sender of this hello or welcome has this nest's store, if both have one.
    pub(super) async fn check_store(&self, peer: &Hello) -> Result<(), Refusal> {
        let (Some(directory), Some(row)) = (self.directory(), peer.store) else { return Ok(()) };
        // The check of the control link covers the data links, so calls never wait for the store.
        if lock(&self.open).control.contains_key(&peer.id) {
            return Ok(());
        }
        match directory.prove(row).await {
            Proof::Found => Ok(()),
            Proof::Missing => Err(Refusal::new(Reason::OTHER_STORE, OTHER_STORE)),
            Proof::Postponed => {
                let Unproven(peers) = &mut *lock(&self.unproven);
                if peers.len() >= self.config.most_links {
                    return Err(Refusal::new(Reason::CROWDED, "too many nests await the store"));
                }
                peers.entry(peer.id).or_insert(Postponed { row, missing_since: None });
                Ok(())
            }
        }
    }

    /// Makes the postponed checks, and closes the links to peers that fail them.
    pub(crate) fn check_postponed(&self, listing: &Listing) {
        let (now, mut failed) = (self.now(), Vec::new());
        lock(&self.unproven).0.retain(|&peer, check| {
            if listing.has(check.row) {
                return false;
            }
            let has_time = now < *check.missing_since.get_or_insert(now) + MISSING_FOR;
            failed.extend((!has_time).then_some(peer));
            has_time
        });
        for peer in failed {
            let link = lock(&self.open).control.get(&peer).cloned();
            if let Some(link) = link {
                let who = format!("{} at {}", link.peer.name, link.peer.address);
                self.refused(Reason::OTHER_STORE.label(), who, OTHER_STORE.into());
                self.on_end(&link);
            }
            self.disconnect(peer);
        }
    }
}
