//! The settings of the links.

use std::sync::Arc;
use std::time::Duration;

use crate::base::runtime::clock::Clock;
use crate::cluster::directory::Directory;
use crate::cluster::memory::messages::{self, MessageBudget};
#[cfg(feature = "tls")]
use crate::cluster::security::certificates::Tls;
#[cfg(feature = "noise")]
use crate::cluster::security::noise::Keyring;
use crate::cluster::transport::link_choice::MAX_LINKS_EACH;
use crate::cluster::transport::user_check::UserCheck;

#[derive(Clone, Debug)]
pub(crate) struct LinkConfig {
    /// Peers must have one of these keys. `None`: links aren't protected by a key.
    #[cfg(feature = "noise")]
    pub(crate) keys: Option<Keyring>,
    /// Peers must have a certificate from this authority. `None`: links don't use TLS.
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<Tls>,
    /// The store's table of nests. A peer that has a store must have a row in it. `None`: this nest has no store.
    pub(crate) directory: Option<Arc<Directory>>,
    /// Only dial addresses of this machine.
    pub(crate) loopback_only: bool,
    pub(crate) user_check: UserCheck,
    /// Timeout for name lookups, for connecting, and for the handshake.
    pub(crate) handshake: Duration,
    /// Maximum number of bytes buffered on a control link. If a frame doesn't fit, the link is
    /// closed.
    pub(crate) control_limit: usize,
    /// Limits the buffers of data links.
    pub(crate) messages: Arc<MessageBudget>,
    /// A data link ends if it has had no connection for this long, although its peer is still a member.
    pub(crate) resume_within: Duration,
    /// The connection of a data link is replaced if the peer's system acknowledges no data for this long. Healthy
    /// connections stall too, when a bird blocks the reading thread and the socket's buffers fill up.
    pub(crate) acks_within: Duration,
    /// How often a keep-alive frame is sent over an idle data link, in whole seconds. Firewalls
    /// drop idle connections after a few minutes, so the interval must be shorter than that. It
    /// must also be long enough to keep thousands of links cheap.
    pub(crate) keep_alive: Duration,
    /// Maximum number of unauthenticated connections.
    pub(crate) half_open: usize,
    /// Maximum number of unauthenticated connections per remote IP address; loopback is exempt.
    pub(crate) half_open_each: usize,
    /// Maximum number of links across all peers, not counting the data links that this nest
    /// dialled. Further connections are refused.
    pub(crate) most_links: usize,
    /// Maximum number of incoming data links per peer. Above the limit, the peer's oldest link is
    /// closed, because it is probably dead.
    pub(crate) data_links_each: usize,
    pub(crate) clock: Clock,
    /// A peer whose clock differs by more than this is refused. Timestamps must be comparable,
    /// because they decide which of two conflicting records wins, and birds' fencing tokens are
    /// derived from them.
    pub(crate) max_skew: Duration,
}

impl Default for LinkConfig {
    fn default() -> Self {
        Self {
            #[cfg(feature = "noise")]
            keys: None,
            #[cfg(feature = "tls")]
            tls: None,
            directory: None,
            loopback_only: true,
            user_check: UserCheck::Off,
            handshake: Duration::from_secs(3),
            control_limit: 32 << 20,
            messages: MessageBudget::new(messages::default_mailbox()),
            resume_within: Duration::from_secs(60),
            acks_within: Duration::from_secs(5),
            keep_alive: Duration::from_secs(15),
            half_open: 64,
            half_open_each: 8,
            most_links: 4096,
            // Leaves room for links that are closing or dead.
            data_links_each: 2 * MAX_LINKS_EACH,
            clock: Clock::new(),
            max_skew: Duration::from_secs(10),
        }
    }
}
