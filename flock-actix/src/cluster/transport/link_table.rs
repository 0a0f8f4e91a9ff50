//! The data links that this nest has dialled for its own calls, and which threads use each.

use std::sync::Arc;

use flock_proto::NestId;
use tokio::sync::Semaphore;

use crate::base::collections::SortedMap;
use crate::base::runtime::threads::{Lane, WorkerIndex};
use crate::cluster::transport::link::Link;

/// How many data links to one peer may be in their handshakes. The peer closes connections if more
/// than 8 from one address are, and a control link may be among them.
const DIALS_AT_ONCE: usize = 6;

/// The two ends of a data link. The default connects the data threads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LinkEnds {
    pub(super) here: Lane,
    pub(super) there: WorkerIndex,
}

impl LinkEnds {
    /// The ends for a call. `workers` is the peer's number of workers. `bird` is the hash of the
    /// called bird's name, or `None` for a message to the nest itself.
    #[inline]
    pub(super) fn of_call(workers: u8, here: Lane, bird: Option<u64>) -> Self {
        // Those use the data threads, because birds can't block those.
        let Some(hash) = bird else { return Self::default() };
        Self { here, there: hash.checked_rem(workers.into()).map(|index| index as u8) }
    }

    fn column(self) -> usize {
        self.there.map_or(0, |worker| usize::from(worker) + 1)
    }
}

/// Each change copies the table. The copies share the peers and rows that haven't changed.
#[derive(Clone, Debug, Default)]
pub(super) struct LinkTable(SortedMap<NestId, Arc<PeerLinks>>);

#[derive(Clone, Debug)]
struct PeerLinks {
    /// Each link once, the oldest first.
    links: Vec<Arc<Link>>,
    rows: Vec<(Lane, Arc<Row>)>,
    dials: Arc<Semaphore>,
}

/// The links of one lane, by [`LinkEnds::column`]. A link may be in several places.
type Row = Vec<Option<Arc<Link>>>;

impl PeerLinks {
    #[inline]
    fn get(&self, ends: LinkEnds) -> Option<&Arc<Link>> {
        let (_, row) = self.rows.iter().find(|(lane, _)| *lane == ends.here)?;
        row.get(ends.column())?.as_ref()
    }
}

impl LinkTable {
    /// Finds the link for a call. See [`LinkEnds::of_call`].
    #[inline]
    pub(super) fn pick(&self, to: NestId, here: Lane, bird: Option<u64>) -> Option<&Arc<Link>> {
        let peer = self.0.get(&to)?;
        let workers = if bird.is_some() { *peer.links.last()?.workers.get()? } else { 0 };
        peer.get(LinkEnds::of_call(workers, here, bird))
    }

    pub(super) fn get(&self, to: NestId, ends: LinkEnds) -> Option<&Arc<Link>> {
        self.0.get(&to)?.get(ends)
    }

    /// Whether any lane takes this link to the bird with this hash.
    pub(super) fn leads_to(&self, link: &Arc<Link>, bird: u64) -> bool {
        let mut lanes = self.0.get(&link.peer.id).into_iter().flat_map(|peer| &peer.rows);
        lanes.any(|(lane, _)| {
            self.pick(link.peer.id, *lane, Some(bird)).is_some_and(|it| Arc::ptr_eq(it, link))
        })
    }

    /// The links to this peer, the oldest first.
    pub(super) fn to(&self, peer: NestId) -> &[Arc<Link>] {
        self.0.get(&peer).map_or(&[], |peer| &peer.links)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.0.values().flat_map(|peer| &peer.links)
    }

    /// Adds a new link. Returns the semaphore that limits the dials to its peer.
    pub(super) fn add(&mut self, ends: LinkEnds, link: &Arc<Link>) -> Arc<Semaphore> {
        let dials = || Arc::new(Semaphore::new(DIALS_AT_ONCE));
        let new = || Arc::new(PeerLinks { links: Vec::new(), rows: Vec::new(), dials: dials() });
        let peer = Arc::make_mut(self.0.entry(link.peer.id).or_insert_with(new));
        peer.links.push(link.clone());

        let dials = peer.dials.clone();
        self.share(ends, link);
        dials
    }

    /// Lets the calls between `ends` take a link that is in the table.
    pub(super) fn share(&mut self, ends: LinkEnds, link: &Arc<Link>) {
        let Some(peer) = self.0.get_mut(&link.peer.id) else { return };
        let rows = &mut Arc::make_mut(peer).rows;
        let at = rows.iter().position(|(lane, _)| *lane == ends.here).unwrap_or_else(|| {
            rows.push((ends.here, Arc::default()));
            rows.len() - 1
        });
        let row = Arc::make_mut(&mut rows[at].1);
        row.resize(row.len().max(ends.column() + 1), None);
        row[ends.column()] = Some(link.clone());
    }

    pub(super) fn remove(&mut self, which: impl Fn(&Arc<Link>) -> bool) -> Vec<Arc<Link>> {
        let mut removed = Vec::new();
        for peer in self.0.values_mut().filter(|peer| peer.links.iter().any(&which)) {
            let peer = Arc::make_mut(peer);
            removed.extend(peer.links.extract_if(.., |link| which(link)));
            for (_, row) in
                peer.rows.iter_mut().filter(|entry| entry.1.iter().flatten().any(&which))
            {
                Arc::make_mut(row).iter_mut().for_each(|at| _ = at.take_if(|link| which(link)));
            }
        }
        self.0.retain(|_, peer| !peer.links.is_empty());
        removed
    }
}
