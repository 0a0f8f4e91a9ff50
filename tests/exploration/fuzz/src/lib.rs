//! Shared code of the fuzz targets.
//!
//! - `room`: limits how much memory an operation takes.
//! - `feed`: takes values from a fuzzer's input.
//! - This file: the key that the targets use.

mod feed;
mod room;

pub use feed::Feed;
pub use room::within;

use flock_actix::nests::ClusterKey;

/// The flock key that all fuzz targets use.
///
/// # Panics
/// If the constant below isn't a valid key.
pub fn key() -> ClusterKey {
    "5c2c0a71d4e85b36c7118fa2604de39b7c5512e0ad9846f3b1d70e6a28c4953f"
        .parse()
        .expect("the key is valid")
}
