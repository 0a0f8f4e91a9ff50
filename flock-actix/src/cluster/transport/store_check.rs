//! Refuses peers that have another store. `directory` explains the proof.
//!
//! No link opens without a proof. While the store is unavailable, a new peer is told to try again. A proof holds
//! for as long as both processes run, so members reconnect whatever happens to the store.

use std::collections::VecDeque;
use std::sync::Arc;

use flock_proto::{DialFailure, Input, NestId};
use tokio::time::Instant;

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::cluster::directory::acceptance::HandshakeOutcome;
use crate::cluster::directory::{Directory, Listing, StoreProof};
use crate::cluster::transport::dial_failure::DialFailed;
use crate::cluster::transport::hello::{Hello, Reason, Refusal};
use crate::cluster::transport::links::Links;

/// How many proofs are remembered. The one that was used longest ago goes first.
const MAX_PROOFS: usize = 4096;

/// The cause and its remedy, for the operators of both nests.
const OTHER_STORE: &str = "the two nests use different stores, or copies of one file; give all \
                           nests of a flock the same store";

const UNPROVEN: &str = "the nests can't tell yet whether they share a store; check that both can \
                        reach it, and that neither uses a copy";

/// What this nest has found out about the stores of its peers.
#[derive(Debug, Default)]
pub(super) struct StoreProofs {
    /// The rows that handshakes have found, the latest first.
    rows: VecDeque<u64>,
    /// Since when each member has been known. `None` once its row has been renewed.
    members: SortedMap<NestId, Option<Instant>>,
}

impl StoreProofs {
    fn remember(&mut self, row: u64) {
        self.rows.retain(|known| *known != row);
        self.rows.push_front(row);
        self.rows.truncate(MAX_PROOFS);
    }
}

impl Links {
    /// This nest's row in its store, if it has a store.
    pub(crate) fn directory(&self) -> Option<&Arc<Directory>> {
        self.config.directory.as_ref()
    }

    pub(super) async fn admit_with_store(&self, hello: &Hello) -> Result<(), Refusal> {
        let admitted = self.admit(hello);
        // A peer that loses a tie-break must learn of a wrong store, too. It would take the tie-break for a
        // temporary failure, and join through a relay.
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
        let is_proven = lock(&self.open).control.contains_key(&peer.id);
        let is_proven = is_proven || lock(&self.proofs).rows.contains(&row);
        match if is_proven { StoreProof::Found } else { directory.prove(row).await } {
            StoreProof::Found => {
                lock(&self.proofs).remember(row);
                let answer = if peer.accepted {
                    HandshakeOutcome::Accepts
                } else {
                    HandshakeOutcome::NoObjection
                };
                lock(&directory.acceptance).on_answer(&peer.address, answer);
                Ok(())
            }
            StoreProof::Missing => Err(Refusal::new(Reason::OTHER_STORE, OTHER_STORE)),
            StoreProof::Postponed => Err(Refusal {
                store: Some(directory.id()),
                ..Refusal::new(Reason::UNPROVEN, UNPROVEN)
            }),
        }
    }

    /// Turns a refusal into a failed dial. If the peer couldn't check the store, this nest may still
    /// see that the two differ.
    pub(super) async fn check_refuser(&self, refusal: Refusal) -> DialFailed {
        if let (Some(directory), Some(row)) = (self.directory(), refusal.store)
            && directory.prove(row).await == StoreProof::Missing
        {
            return DialFailed::PeerRejected(Refusal::new(Reason::OTHER_STORE, OTHER_STORE));
        }
        DialFailed::Refused(refusal)
    }

    /// Notes whether a nest of this nest's store has refused it at this address.
    pub(super) fn note_failed_dial(&self, address: &str, failed: &DialFailed) {
        let Some(directory) = self.directory() else { return };
        let is_stranger = matches!(failed, DialFailed::Refused(refusal) | DialFailed::PeerRejected(refusal)
            if matches!(refusal.code, Reason::OTHER_FLOCK | Reason::OTHER_STORE));
        let answer = match failed.how() {
            _ if is_stranger => HandshakeOutcome::NoObjection,
            DialFailure::Closed | DialFailure::Myself => HandshakeOutcome::NoObjection,
            DialFailure::Barred | DialFailure::Excluded | DialFailure::Unproven => {
                HandshakeOutcome::Refuses(failed.to_string())
            }
            _ => HandshakeOutcome::Silence,
        };
        lock(&directory.acceptance).on_answer(address, answer);
    }

    /// Checks that the members without a direct link, and so without a handshake, share this nest's store. Their
    /// row must have been written since they became members, because an older one may be a copy, or that of an
    /// earlier run.
    pub(crate) fn check_relayed(&self, listing: &Listing) {
        let view = self.view.load();
        let before = std::mem::take(&mut lock(&self.proofs).members);
        // Members with a link are checked too, because a link may open again and again without carrying a frame.
        for member in view.members().iter().filter(|member| member.id != view.me()) {
            let mut since = before.get(&member.id).copied().unwrap_or(Some(Instant::now()));
            let is_its = |name: &str, address: Option<&str>| {
                name == member.name.as_str() && address == Some(&member.address)
            };
            if since
                .take_if(|since| {
                    listing
                        .written_after(*since)
                        .any(|row| is_its(&row.name, row.address.as_deref()))
                })
                .is_some()
            {
                self.control.submit(Input::SharesStore(member.id));
            }
            lock(&self.proofs).members.insert(member.id, since);
        }
    }
}
