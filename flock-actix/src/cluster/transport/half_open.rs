//! Limits the number of unauthenticated connections: those whose peer hasn't completed the
//! handshake yet.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv6Addr};

use tokio::task::AbortHandle;

/// The unauthenticated connections of this nest. If there are too many, the oldest connection from
/// the busiest address is closed. An old connection is unlikely to come from a nest, because nests
/// complete their handshake quickly.
#[derive(Debug)]
pub(super) struct HalfOpen {
    most: usize,
    most_each: usize,
    waiting: VecDeque<(IpAddr, AbortHandle)>,
}

impl HalfOpen {
    /// Allows `most` connections in total, and `most_each` from each address.
    pub(super) fn new(most: usize, most_each: usize) -> Self {
        Self { most, most_each, waiting: VecDeque::new() }
    }

    /// Adds a connection. `task` performs its handshake, and aborting the task closes the
    /// connection. Returns `true` if an older connection was closed because there are too many.
    pub(super) fn add(&mut self, from: IpAddr, task: AbortHandle) -> bool {
        self.waiting.retain(|(_, task)| !task.is_finished());
        let origin = origin(from);
        self.waiting.push_back((origin, task));
        // Loopback is exempt from the limit per address, because all nests of this machine share
        // that address and may start at the same time.
        let over_limit = if self.count(origin) > self.most_each && !origin.is_loopback() {
            Some(origin)
        } else if self.waiting.len() > self.most {
            let origins = self.waiting.iter().map(|(origin, _)| *origin);
            origins.max_by_key(|origin| self.count(*origin))
        } else {
            None
        };
        let oldest = self.waiting.iter().position(|(origin, _)| Some(*origin) == over_limit);
        let Some((_, task)) = oldest.and_then(|at| self.waiting.remove(at)) else { return false };
        task.abort();
        true
    }

    fn count(&self, origin: IpAddr) -> usize {
        self.waiting.iter().filter(|(other, _)| *other == origin).count()
    }
}

/// Returns the key for the per-address connection limit. IPv6 addresses are grouped by /64 prefix,
/// because a single host usually controls a whole /64.
fn origin(from: IpAddr) -> IpAddr {
    match from.to_canonical() {
        IpAddr::V6(v6) if !v6.is_loopback() => {
            Ipv6Addr::from_bits(v6.to_bits() & (u128::MAX << 64)).into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::transport::half_open::*;

    struct Connections {
        half_open: HalfOpen,
        tasks: Vec<(IpAddr, tokio::task::JoinHandle<()>)>,
    }

    impl Connections {
        fn new() -> Self {
            Self { half_open: HalfOpen::new(64, 8), tasks: Vec::new() }
        }

        async fn connect(&mut self, from: &str) {
            let from = from.parse().unwrap();
            let task = tokio::spawn(std::future::pending());
            self.half_open.add(from, task.abort_handle());
            self.tasks.push((from, task));
            // Lets the aborted tasks end.
            tokio::task::yield_now().await;
        }

        fn open_from(&self, from: &str) -> usize {
            let from: IpAddr = from.parse().unwrap();
            self.tasks.iter().filter(|(of, task)| *of == from && !task.is_finished()).count()
        }

        fn all(&self) -> usize {
            self.tasks.iter().filter(|(_, task)| !task.is_finished()).count()
        }
    }

    #[tokio::test]
    async fn each_address_may_have_eight_connections() {
        let mut connections = Connections::new();
        for _ in 0..20 {
            connections.connect("192.0.2.1").await;
            connections.connect("::ffff:192.0.2.1").await;
        }
        connections.connect("192.0.2.2").await;
        assert_eq!(connections.all(), 9);
        assert!(!connections.tasks[39].1.is_finished() && connections.tasks[0].1.is_finished());
    }

    #[tokio::test]
    async fn an_ipv6_network_counts_as_one_address() {
        let mut connections = Connections::new();
        for n in 0..30 {
            connections.connect(&format!("2001:db8::{n:x}")).await;
        }
        connections.connect("2001:db8:0:1::1").await;
        assert_eq!(connections.all(), 9);
    }

    #[tokio::test]
    async fn beyond_64_the_address_with_the_most_connections_loses_one() {
        let mut connections = Connections::new();
        connections.connect("192.0.2.1").await;
        for n in 0..500 {
            connections.connect(&format!("198.51.100.{}", n % 20)).await;
        }
        assert_eq!((connections.all(), connections.open_from("192.0.2.1")), (64, 1));
    }

    #[tokio::test]
    async fn loopback_is_exempt_from_the_limit_per_address() {
        let mut connections = Connections::new();
        for _ in 0..100 {
            connections.connect("127.0.0.1").await;
        }
        assert_eq!(connections.all(), 64);
    }
}
