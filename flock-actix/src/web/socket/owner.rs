//! Checks that a client reconnects as the same user, because each of its connections logs in anew.
//!
//! The client gets a tag that identifies its user, and sends it in each later `hello`. The tag grants nothing, so
//! it needs no secret. It is a hash, because the user's name may be something that scripts mustn't read, such as a
//! session's id.

use data_encoding::HEXLOWER;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

/// What a client knows about its user.
#[derive(Debug, Deserialize, PartialEq, Eq)]
pub(super) struct Owner {
    /// Random, so that two clients of one user have unrelated tags.
    salt: String,
    tag: Option<String>,
}

impl Owner {
    /// Returns the user's tag, or `None` if the client belongs to somebody else. All versions must compute the
    /// same tag, or a deploy would end each client.
    pub(super) fn confirm(&self, user: &str) -> Option<String> {
        let hash = Sha256::new().chain_update(Sha256::digest(&self.salt)).chain_update(user);
        let tag = HEXLOWER.encode(&hash.finalize());
        self.tag.as_ref().is_none_or(|known| *known == tag).then_some(tag)
    }
}
