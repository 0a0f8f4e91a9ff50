//! If the environment variable `FLOCK_KEY` is set, configures nests to use it as their key.

use flock_actix::nests::{ClusterKey, KeyError};
use flock_actix::{Builder, Flock};

/// The environment variable that holds the flock key for tests and benches. If it is unset, nests
/// run without a key.
pub const KEY: &str = "FLOCK_KEY";

/// Configures a nest of this flock. If the environment variable [`KEY`] is set, only nests with the
/// same key can join.
pub fn builder(flock: &str) -> Result<Builder, KeyError> {
    let nest = Flock::builder(flock);
    match ClusterKey::from_env(KEY) {
        Ok(key) => Ok(nest.key(key)),
        Err(KeyError::NotSet(_)) => Ok(nest),
        Err(e) => Err(e),
    }
}
