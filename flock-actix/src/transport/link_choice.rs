//! Chooses the data link for a call.
//!
//! Each pair of worker threads has its own link, which is dialled at first use. It connects the
//! caller's thread directly to the bird's thread, so neither the call nor its reply needs a handoff
//! between threads. A bird that blocks its worker only delays calls to and from that worker.
//!
//! Replies to calls from non-worker threads are read by the data thread. Messages that a nest only
//! relays go from data thread to data thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{NestId, Peer};

use crate::runtime::lock;
use crate::runtime::threads::WorkerIndex;
use crate::transport::connection::Connection;
use crate::transport::hello::LinkKind;
use crate::transport::interface::{self, DataLink};
use crate::transport::links::Links;

/// How long to wait before redialling a peer after a data link fails to connect.
const REDIAL_DELAY: Duration = Duration::from_millis(50);

/// Once this nest has dialled this many data links, threads share the existing links, and each new
/// peer gets only one. Otherwise a flock with many nests and workers would exceed the process's
/// limit on open files.
const MAX_LINKS: usize = 256;

/// The threads at the two ends of a data link. `None` stands for the data thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ThreadPair {
    pub(super) here: WorkerIndex,
    pub(super) there: WorkerIndex,
}

/// The data links that this nest dialled for its own calls, by peer. Each link is listed with the
/// threads that use it. Several pairs of threads may share one link.
#[derive(Clone, Debug, Default)]
pub(super) struct LinkTable(BTreeMap<NestId, Vec<(ThreadPair, Arc<Connection>)>>);

impl LinkTable {
    /// Finds the link for a call from the thread `here`. `bird` is the hash of the called bird's
    /// name, or `None` for a message that the peer is to relay.
    pub(super) fn pick(
        &self,
        to: NestId,
        here: WorkerIndex,
        bird: Option<u64>,
    ) -> Option<&Arc<Connection>> {
        let links = self.0.get(&to)?;
        // Take the peer's worker count from the newest link, because older links may lack it. A
        // link has `workers == 0` if it was dialled before the control link opened.
        let wanted = threads(links.last()?.1.workers, here, bird);
        links.iter().find(|(at, _)| *at == wanted).map(|(_, link)| link)
    }

    /// Returns the latest data link to this peer.
    pub(super) fn latest(&self, to: NestId) -> Option<&Arc<Connection>> {
        self.0.get(&to)?.last().map(|(_, link)| link)
    }

    /// Once `MAX_LINKS` is reached, returns an existing link to the peer, to be shared instead of
    /// dialling another.
    pub(super) fn shared(&self, to: NestId) -> Option<&Arc<Connection>> {
        let all: usize = self.0.values().map(Vec::len).sum();
        self.latest(to).filter(|_| all >= MAX_LINKS)
    }

    pub(super) fn add(&mut self, threads: ThreadPair, link: Arc<Connection>) {
        self.0.entry(link.peer.id).or_default().push((threads, link));
    }

    /// Removes the matching links and returns each of them once, even if several pairs of threads
    /// shared it.
    pub(super) fn remove(
        &mut self,
        which: impl Fn(&Arc<Connection>) -> bool,
    ) -> Vec<Arc<Connection>> {
        let mut removed = BTreeMap::new();
        self.0.retain(|_, links| {
            let gone = links.extract_if(.., |(_, link)| which(link));
            removed.extend(gone.map(|(_, link)| (link.id(), link)));
            !links.is_empty()
        });
        removed.into_values().collect()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Connection>> {
        self.0.values().flatten().map(|(_, link)| link)
    }
}

/// Returns the two threads that the link for a call must connect. `workers` is the peer's number of
/// workers. `bird` is the hash of the called bird's name, or `None` for a message that the peer is
/// to relay.
pub(super) fn threads(workers: u8, here: WorkerIndex, bird: Option<u64>) -> ThreadPair {
    let there = bird.and_then(|hash| hash.checked_rem(u64::from(workers))).map(|index| index as u8);
    // Relayed messages use the data thread (`None`) at both ends, because birds can't block that
    // thread.
    ThreadPair { here: here.filter(|_| bird.is_some()), there }
}

impl interface::Links for Links {
    fn dialled_to(&self, to: NestId) -> Option<Arc<dyn DataLink>> {
        let outgoing = self.outgoing.load();
        let link = outgoing.latest(to)?.clone();
        Some(link)
    }

    fn dialled_by(&self, peer: NestId) -> Vec<Arc<dyn DataLink>> {
        let open = lock(&self.open);
        open.dialled_by(peer).map(|link| link.clone() as Arc<dyn DataLink>).collect()
    }

    fn data(&self, to: NestId, bird: Option<u64>) -> Option<Arc<dyn DataLink>> {
        let here = self.executors.current_worker();
        if let Some(link) = self.outgoing.load().pick(to, here, bird) {
            return Some(link.clone());
        }
        let (mut open, now) = (lock(&self.open), self.now());
        // Loaded under the lock, so that the view is consistent with `open.departed`.
        let view = self.view.load();
        let member = view.member(to).filter(|_| to != view.me() && !open.departed.contains(&to))?;
        // Another thread may have dialled in the meantime.
        let outgoing = self.outgoing.load();
        if let Some(link) = outgoing.pick(to, here, bird) {
            return Some(link.clone());
        }
        open.failed.retain(|_, at| now.since(*at) < REDIAL_DELAY);
        if open.closed || open.failed.contains_key(&to) {
            return None;
        }
        let shared = outgoing.shared(to).cloned();
        let is_new = shared.is_none();
        let link = shared.unwrap_or_else(|| {
            let announced =
                open.control.get(&to).map_or((0, false), |link| (link.workers, link.reads_traces));
            let (name, address) = (member.name.clone(), member.address.to_string());
            self.connection_to(Peer { id: to, name, address }, LinkKind::Data, true, announced)
        });
        let threads = threads(link.workers, here, bird);
        let mut more = LinkTable::clone(&outgoing);
        more.add(threads, link.clone());
        self.outgoing.store(Arc::new(more));
        drop(open);
        if is_new {
            self.dial_data(link.clone(), threads);
        }
        Some(link)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flock_proto::{NestName, Peer};

    use crate::runtime::clock::Clock;
    use crate::transport::hello::LinkKind;
    use crate::transport::interface::LinkId;
    use crate::transport::link_choice::*;
    use crate::transport::send_buffer::SendBuffer;

    fn link(number: u64, to: NestId) -> Arc<Connection> {
        let name = NestName::new("robin").expect("a valid name");
        let peer = Peer { id: to, name, address: "127.0.0.1:1".into() };
        let buffer = SendBuffer::new(100, Arc::default());
        let kind = (LinkKind::Data, 2, false);
        Connection::new(LinkId(number), peer, kind, true, buffer, Arc::default(), Clock::new())
    }

    #[test]
    fn a_call_connects_the_threads_of_bird_and_caller() {
        let at = |here, there| ThreadPair { here, there };
        assert_eq!(threads(2, Some(1), Some(6)), at(Some(1), Some(0)));
        assert_eq!(threads(2, Some(0), Some(7)), at(Some(0), Some(1)));
        assert_eq!(threads(2, None, Some(7)), at(None, Some(1)));
        assert_eq!(threads(0, Some(1), Some(7)), at(Some(1), None));
        // A message that the peer relays uses the data threads of both nests.
        assert_eq!(threads(2, Some(1), None), at(None, None));
    }

    #[test]
    fn each_pair_of_threads_has_its_link() {
        let to = NestId(7);
        let mut dialled = LinkTable::default();
        assert!(dialled.pick(to, None, Some(5)).is_none());
        dialled.add(threads(2, None, Some(5)), link(1, to));
        assert!(dialled.pick(to, None, Some(5)).is_some_and(|link| link.id() == LinkId(1)));
        assert!(dialled.pick(to, Some(0), Some(5)).is_none());
        assert!(dialled.pick(to, None, Some(4)).is_none());
        assert!(dialled.pick(NestId(8), None, Some(5)).is_none());
        assert!(dialled.shared(to).is_none());
    }

    #[test]
    fn beyond_the_maximum_each_nest_has_a_single_link() {
        let mut dialled = LinkTable::default();
        for n in 0..MAX_LINKS as u64 {
            assert!(dialled.shared(NestId(n)).is_none());
            dialled.add(threads(1, None, Some(0)), link(n, NestId(n)));
        }
        assert!(dialled.shared(NestId(1000)).is_none());
        let shared =
            dialled.shared(NestId(3)).cloned().expect("the maximum number of links is reached");
        // Two pairs of threads share the link, and `remove` returns it once.
        dialled.add(threads(1, Some(0), Some(0)), shared.clone());
        assert!(dialled.pick(NestId(3), Some(0), Some(0)).is_some());
        let taken = dialled.remove(|link| Arc::ptr_eq(link, &shared));
        assert_eq!(taken.len(), 1);
        assert!(dialled.latest(NestId(3)).is_none());
    }
}
