//! Describes dial failures: a category for the protocol core, and a message for operators.

use std::io;

use flock_proto::DialFailure;

use crate::base::error::versions::other_version;
use crate::cluster::security::handshake_error::HandshakeError;
use crate::cluster::transport::hello::{Reason, Refusal};

/// Why a dial failed. Each message tells the operator what to do.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialFailed {
    /// No connection could be made.
    #[error("{0}")]
    Network(#[from] io::Error),
    /// The program that answered isn't a nest, or its key or certificate doesn't match.
    #[error("{0}")]
    Handshake(#[from] HandshakeError),
    /// The other nest refused this nest's hello.
    #[error("{}", explain(.0))]
    Refused(Refusal),
    /// The other nest sent its welcome, but this nest refuses it.
    #[error("{}", .0.why)]
    PeerRejected(Refusal),
}

fn explain(Refusal { code, why, .. }: &Refusal) -> String {
    let remedy = match *code {
        Reason::MYSELF => return "the address leads to this nest itself".into(),
        Reason::OTHER_FLOCK => "give both nests the same flock name, or correct the address",
        Reason::NOT_VERSION_1 => return other_version(1),
        Reason::UNREADABLE => "run the same version of Flock on both nests",
        Reason::CLOCK => "synchronize the clocks of both machines, for instance with NTP",
        Reason::OTHER_NAME => "start this nest under a name that is in its certificate",
        Reason::TOO_MANY_LINKS => "stop nests that aren't needed, or use another nest as seed",
        _ => return format!("it answered \"{why}\""),
    };
    format!("it answered \"{why}\": {remedy}")
}

impl DialFailed {
    /// A later incarnation of the peer, or a different nest, has answered.
    pub(super) fn other_nest() -> Self {
        HandshakeError::Other("a different nest answers at this address".into()).into()
    }

    pub(super) const fn is_other_version(&self) -> bool {
        matches!(self, Self::Refused(Refusal { code: Reason::VERSION | Reason::NOT_VERSION_1, .. }))
    }

    pub(super) fn how(&self) -> DialFailure {
        use HandshakeError::{Distrusted, Mismatch, Refused};
        match self {
            Self::Network(e) if e.kind() == io::ErrorKind::ConnectionRefused => DialFailure::Closed,
            Self::Network(e) if e.kind() == io::ErrorKind::NotFound => DialFailure::Unresolved,
            Self::Handshake(Mismatch(_) | Refused(_) | Distrusted(_)) => DialFailure::Barred,
            Self::PeerRejected(refusal) | Self::Refused(refusal)
                if refusal.code == Reason::UNPROVEN =>
            {
                DialFailure::Unproven
            }
            Self::PeerRejected(_) => DialFailure::Barred,
            Self::Network(_) | Self::Handshake(_) => DialFailure::Other,
            Self::Refused(Refusal { code, .. }) => match *code {
                Reason::MYSELF => DialFailure::Myself,
                Reason::EXCLUDED | Reason::VERSION | Reason::NOT_VERSION_1 => DialFailure::Excluded,
                // These refusals can be temporary, so the next dial may succeed.
                Reason::NAME_TAKEN | Reason::OUTDATED | Reason::BUSY => DialFailure::Other,
                _ => DialFailure::Barred,
            },
        }
    }

    /// Combines the dial failures for a host name's addresses into a single result.
    pub(super) fn combine(failures: &[(String, Self)]) -> (DialFailure, String) {
        let kinds = || failures.iter().map(|(_, failed)| failed.how());
        // Ignores addresses that lead to this nest itself, because only other nests can be seeds.
        let mut others = kinds().filter(|how| *how != DialFailure::Myself).peekable();
        let how = if others.peek().is_none() {
            DialFailure::Myself
        } else if kinds().any(|how| how == DialFailure::Excluded) {
            DialFailure::Excluded
        } else if kinds().any(|how| how == DialFailure::Barred) {
            DialFailure::Barred
        } else if kinds().any(|how| how == DialFailure::Unproven) {
            DialFailure::Unproven
        } else if kinds().any(|how| how == DialFailure::Unresolved) {
            DialFailure::Unresolved
        } else if others.all(|how| how == DialFailure::Closed) {
            DialFailure::Closed
        } else {
            DialFailure::Other
        };
        let why = match failures {
            [(_, failed)] => failed.to_string(),
            _ => {
                let each = failures.iter().map(|(at, failed)| format!("{at}: {failed}"));
                each.collect::<Vec<_>>().join(", ")
            }
        };
        (how, why)
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::transport::dial_failure::*;

    #[test]
    fn a_name_is_closed_only_if_all_its_other_addresses_are() {
        let refuse = |code| DialFailed::Refused(Refusal::new(code, "no"));
        let closed = || io::Error::from(io::ErrorKind::ConnectionRefused).into();
        let silent = || io::Error::other("silent").into();
        let (myself, other) = (|| refuse(Reason::MYSELF), || refuse(Reason::OTHER_FLOCK));
        for (failures, how) in [
            (vec![closed(), closed()], DialFailure::Closed),
            (vec![silent(), closed()], DialFailure::Other),
            (vec![closed(), silent()], DialFailure::Other),
            (vec![myself(), closed()], DialFailure::Closed),
            (vec![myself(), myself()], DialFailure::Myself),
            (vec![myself(), other(), closed()], DialFailure::Barred),
        ] {
            let failures: Vec<_> = failures.into_iter().map(|f| ("at".to_owned(), f)).collect();
            assert_eq!(DialFailed::combine(&failures).0, how, "{failures:?}");
        }
    }
}
