//! What the control thread tells the storage of durable birds, which belongs to a higher layer.

use flock_proto::Time;

use crate::cluster::control::read_lease::Contact;

/// These methods run on the control thread, so they must not block.
pub(crate) trait ClusterObserver: Send + Sync {
    /// Another nest was declared dead.
    fn on_nest_down(&self);

    /// The time on which the nests agree is this many microseconds ahead of this machine's clock.
    fn on_agreed_time(&self, ahead: i64);

    /// Says whether another instance of a bird may be running unnoticed. Called every second, and when that changes.
    fn on_contact(&self, now: Time, contact: Contact);
}
