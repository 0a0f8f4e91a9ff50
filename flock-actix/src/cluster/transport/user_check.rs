//! Keeps the machine's other users away from a nest that has neither a key nor certificates.

use std::io;
use std::net::SocketAddr;

use crate::base::runtime::sockets::owners::{self, PeerUser};
#[cfg(feature = "noise")]
use crate::cluster::security::cluster_key::ClusterKey;
use crate::cluster::security::handshake_error::HandshakeError;
use crate::cluster::security::noise_messages::Mismatch;
use crate::cluster::transport::handshake::NewConnection;

/// How a nest makes sure that a peer runs as the same user.
#[derive(Clone, Debug)]
pub(crate) enum UserCheck {
    /// Any user may connect: the nest has credentials, or is insecure, or is simulated.
    Off,
    /// The kernel tells who owns the peer's socket. The link itself costs nothing more.
    SocketOwner,
    /// The links use a key that only this user can read.
    #[cfg(feature = "noise")]
    UserKey(ClusterKey),
}

impl UserCheck {
    /// Chooses the check for a nest that listens at this loopback address.
    pub(crate) fn choose(address: SocketAddr) -> io::Result<Self> {
        if owners::are_known(address) {
            return Ok(Self::SocketOwner);
        }
        #[cfg(all(feature = "noise", unix))]
        return crate::cluster::security::user_key::load().map(Self::UserKey);
        #[cfg(not(all(feature = "noise", unix)))]
        Err(io::Error::other("on this system, that needs the feature `noise` of flock-actix"))
    }

    #[cfg(feature = "noise")]
    pub(crate) fn keys(&self) -> Option<Vec<ClusterKey>> {
        if let Self::UserKey(key) = self { Some(vec![key.clone()]) } else { None }
    }

    /// `dialled` says whether this nest has opened the connection.
    pub(super) fn check(
        &self,
        connection: &NewConnection,
        dialled: bool,
    ) -> Result<(), HandshakeError> {
        let (Self::SocketOwner, Some(socket)) = (self, connection.incoming.socket()) else {
            return Ok(());
        };
        match socket.peer_user(dialled)? {
            PeerUser::Same => Ok(()),
            PeerUser::Root | PeerUser::Other => Err(HandshakeError::Mismatch(Mismatch::OTHER_USER)),
            PeerUser::Gone => Err(HandshakeError::Silent),
        }
    }
}
