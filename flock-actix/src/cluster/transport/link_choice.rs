//! Chooses the data link for a call.
//!
//! Each lane (a worker, a runtime of the application, or the router) has its own link to each worker of a peer,
//! which is dialled at first use. It connects the caller's thread directly to the bird's thread, so
//! neither the call nor its reply needs a handoff between threads. A bird that blocks its worker
//! only delays calls to and from that worker.
//!
//! Beyond the limits on links, a lane shares the data thread's link to the bird's worker, or else
//! the link between the data threads. No caller or bird can block these for the others. A choice
//! holds as long as its link, so that messages keep their order.
//!
//! Lanes get their own links in the order of their first calls. The limit is enough for 21 lanes if the peer has 4
//! workers, and for 4 lanes if it has 16. Threads without a runtime, and runtimes beyond the 64th, always share
//! the data thread's links.

use std::sync::Arc;

use flock_proto::{NestId, Peer};

use crate::base::runtime::lock;
use crate::base::runtime::threads::Lane;
use crate::cluster::transport::hello::LinkKind;
use crate::cluster::transport::interface::{self, DataLink};
use crate::cluster::transport::link::Link;
use crate::cluster::transport::link_table::{LinkEnds, LinkTable};
use crate::cluster::transport::links::Links;

/// Once this nest has dialled this many data links, it dials only one more to each peer. Otherwise
/// a flock with many nests and workers would exceed the process's limit on open files.
const MAX_LINKS: usize = 256;

/// The most data links that this nest dials to one peer, so that the first peers leave some of [`MAX_LINKS`] to the
/// later ones.
pub(super) const MAX_LINKS_EACH: usize = 90;

/// How many data links all nests together should dial to one. Each takes an equal share. Links that
/// were dialled while the flock was smaller stay, so this is well below `LinkConfig::most_links`.
const MAX_INCOMING: usize = 1024;

/// The ends of the link that the calls between `wanted` get. The peer has `workers` workers, and is
/// one of `peers`.
fn allowed(table: &LinkTable, to: NestId, wanted: LinkEnds, workers: u8, peers: usize) -> LinkEnds {
    let share = (MAX_INCOMING / peers.max(1)).min(MAX_LINKS_EACH);
    let has_room = table.all().count() < MAX_LINKS;
    let leaves = |spare: usize| has_room && table.to(to).len() + spare < share;
    let shared = LinkEnds { here: Lane::Shared, ..wanted };
    // Prefer a link of the caller's own, then the data thread's link to the bird's worker, and last the link
    // between the data threads. Each choice is only made if the limit leaves room for the later ones.
    if leaves(usize::from(workers) + 1) {
        wanted
    } else if leaves(1) || table.get(to, shared).is_some() {
        shared
    } else {
        LinkEnds::default()
    }
}

impl interface::Links for Links {
    fn dialled_to(&self, to: NestId, bird: Option<u64>) -> Vec<Arc<dyn DataLink>> {
        let outgoing = self.outgoing.load();
        let is_wanted = |link: &&Arc<Link>| bird.is_none_or(|bird| outgoing.leads_to(link, bird));
        outgoing
            .to(to)
            .iter()
            .filter(is_wanted)
            .map(|link| link.clone() as Arc<dyn DataLink>)
            .collect()
    }

    fn lane_of(&self, bird: u64) -> Lane {
        let worker = bird.checked_rem(self.executors.workers().into());
        worker.map_or(Lane::Shared, |worker| Lane::Worker(worker as u8))
    }

    fn data(&self, to: NestId, bird: Option<u64>) -> Option<Arc<dyn DataLink>> {
        self.data_in(self.lane(), to, bird)
    }

    #[inline]
    fn lane(&self) -> Lane {
        self.executors.current_lane()
    }

    #[inline(always)]
    fn data_in(&self, here: Lane, to: NestId, bird: Option<u64>) -> Option<Arc<dyn DataLink>> {
        let known = self.outgoing.load().pick(to, here, bird).cloned();
        Some(known.or_else(|| self.choose(to, here, bird))?)
    }
}

impl Links {
    /// The data links that this nest has dialled, apart from those that a test has cut.
    #[cfg(feature = "testing")]
    pub(crate) fn uncut_data_links(&self) -> Vec<Arc<dyn DataLink>> {
        let outgoing = self.outgoing.load();
        let uncut = outgoing.all().filter(|link| !link.is_cut());
        uncut.map(|link| link.clone() as Arc<dyn DataLink>).collect()
    }

    /// Chooses the link for calls that have none yet, and dials it if it is new.
    #[cold]
    fn choose(&self, to: NestId, here: Lane, bird: Option<u64>) -> Option<Arc<Link>> {
        let open = lock(&self.open);
        // Loaded under the lock, so that the view is consistent with `open.departed`.
        let view = self.view.load();
        let member = view.member(to).filter(|_| to != view.me() && !open.departed.contains(&to))?;
        // Another thread may have dialled in the meantime.
        let outgoing = self.outgoing.load();
        if let Some(link) = outgoing.pick(to, here, bird) {
            return Some(link.clone());
        }
        if open.closed {
            return None;
        }
        let mut known = open.control.get(&to).into_iter().chain(outgoing.to(to));
        let workers = known.find_map(|link| link.workers.get().copied());
        // The peer's number of workers decides a bird's link for good. The link between the data threads finds it out.
        let is_chosen = workers.is_some() || bird.is_none();
        let wanted =
            workers.map(|workers| LinkEnds::of_call(workers, here, bird)).unwrap_or_default();
        let ends = allowed(&outgoing, to, wanted, workers.unwrap_or(0), view.members().len() - 1);
        let mut more = LinkTable::clone(&outgoing);
        let (link, dial) = match outgoing.get(to, ends) {
            Some(link) => (link.clone(), None),
            None => {
                let (name, address) = (member.name.clone(), member.address.to_string());
                let peer = Peer { id: to, name, address };
                let link = self.connection_to(peer, LinkKind::Data, true, None);
                workers.inspect(|workers| _ = link.workers.set(*workers));
                let dial_permits = more.add(ends, &link);
                (link, Some(dial_permits))
            }
        };
        more.share(wanted, &link);
        self.outgoing.store(Arc::new(more));
        drop(open);
        if let Some(dial_permits) = dial {
            self.dial_data(&link, ends, dial_permits);
        }
        is_chosen.then_some(link)
    }
}

#[cfg(test)]
mod tests {
    use flock_proto::NestName;

    use crate::base::runtime::clock::Clock;
    use crate::cluster::transport::LinkConfig;
    use crate::cluster::transport::interface::LinkId;
    use crate::cluster::transport::link_choice::*;
    use crate::cluster::transport::send_buffer::SendBuffer;

    const WORKERS: u8 = 16;

    /// Makes a call as `Links::choose` does. Returns the ends of its link.
    fn call(table: &mut LinkTable, to: u64, here: Lane, bird: u8, peers: usize) -> LinkEnds {
        let (to, wanted) = (NestId(to), LinkEnds::of_call(WORKERS, here, Some(bird.into())));
        let ends = allowed(table, to, wanted, WORKERS, peers);
        if table.get(to, ends).is_none() {
            let name = NestName::new("robin").expect("a valid name");
            let peer = Peer { id: to, name, address: "127.0.0.1:1".into() };
            let (buffer, kind) = (SendBuffer::for_control(100), (LinkKind::Data, None));
            let link = Link::new(LinkId(0), peer, kind, true, buffer, Arc::default(), Clock::new());
            link.workers.get_or_init(|| WORKERS);
            table.add(ends, &link);
        }
        let link = table.get(to, ends).cloned().expect("the link is in the table");
        table.share(wanted, &link);
        ends
    }

    /// Calls each worker of a peer from 16 workers and 32 runtimes.
    fn call_from_everywhere(table: &mut LinkTable, to: u64, peers: usize) -> Vec<LinkEnds> {
        let lanes = (0..WORKERS).map(Lane::Worker).chain((0..32).map(Lane::Runtime));
        let calls = lanes.flat_map(|here| (0..WORKERS).map(move |bird| (here, bird)));
        calls.map(|(here, bird)| call(table, to, here, bird, peers)).collect()
    }

    #[test]
    fn a_call_connects_the_threads_of_bird_and_caller() {
        let (here, at) = (Lane::Worker(1), |here, there| LinkEnds { here, there });
        assert_eq!(LinkEnds::of_call(2, here, Some(6)), at(here, Some(0)));
        assert_eq!(LinkEnds::of_call(2, Lane::Shared, Some(7)), at(Lane::Shared, Some(1)));
        assert_eq!(LinkEnds::of_call(0, here, Some(7)), at(here, None));
        // A message to the nest itself uses the data threads of both nests.
        assert_eq!(LinkEnds::of_call(2, here, None), at(Lane::Shared, None));
    }

    #[test]
    fn each_pair_of_threads_has_its_link() {
        let (mut table, here) = (LinkTable::default(), Lane::Runtime(0));
        call(&mut table, 7, here, 5, 2);
        assert!(table.pick(NestId(7), here, Some(5 + u64::from(WORKERS))).is_some());
        assert!(table.pick(NestId(7), Lane::Worker(0), Some(5)).is_none());
        assert!(table.pick(NestId(7), here, Some(4)).is_none());
        assert!(table.pick(NestId(8), here, Some(5)).is_none());
    }

    #[test]
    fn beyond_the_limit_lanes_share_the_links_of_the_data_thread() {
        let mut table = LinkTable::default();
        let ends = call_from_everywhere(&mut table, 7, 2);
        assert!(
            ends.iter().all(|ends| ends.there.is_some()),
            "each call goes to its bird's thread"
        );
        assert_eq!(ends.last().map(|ends| ends.here), Some(Lane::Shared));
        assert_eq!(
            table.all().count(),
            MAX_LINKS_EACH - 1,
            "one is left for messages to the nest itself"
        );

        let pick = |table: &LinkTable, here| table.pick(NestId(7), here, Some(3)).cloned();
        let shared = pick(&table, Lane::Runtime(31)).expect("a link");
        assert_eq!(table.remove(|link| Arc::ptr_eq(link, &shared)).len(), 1);
        assert!(pick(&table, Lane::Runtime(30)).is_none());
        assert!(pick(&table, Lane::Worker(0)).is_some());
    }

    #[test]
    fn a_hundred_nests_stay_within_the_limits_on_links() {
        const PEERS: usize = 99;
        let mut table = LinkTable::default();
        (0..PEERS).for_each(|to| _ = call_from_everywhere(&mut table, to as u64, PEERS));
        assert!(table.all().count() <= MAX_LINKS + PEERS, "{}", table.all().count());

        // The worst case for one nest: each peer dials all that it may as soon as it has joined.
        let dialled = |peers| {
            let mut table = LinkTable::default();
            call_from_everywhere(&mut table, 0, peers);
            table.all().count() + 1
        };
        let incoming = (1..=PEERS).map(dialled).sum::<usize>() + PEERS;
        assert!(incoming <= LinkConfig::default().most_links, "{incoming}");
    }
}
