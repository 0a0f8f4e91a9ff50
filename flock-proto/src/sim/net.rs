//! The simulated network: links between hosts, and which connections are cut.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use crate::{NestId, Time};

/// Identifies a link. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LinkId(pub(super) u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkKind {
    Control,
    Data,
}

/// One end of a link: the host, and the ID that its nest had when the link was opened.
pub(super) type End = (usize, NestId);

/// A link between two hosts. End 0 is the host that dialled.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) kind: LinkKind,
    pub(super) ends: [End; 2],
    /// For each end, whether it regards the link as open.
    pub(super) open: [bool; 2],
    /// Whether the dialling end still waits for the link to open.
    pub(super) greeting: bool,
    /// Whether the link silently drops everything, including the notification that one end has
    /// closed the link.
    pub(super) deaf: bool,
    /// The frames in transit, by receiving end.
    pub(super) lanes: [Lane; 2],
}

/// One direction of a link, which keeps the order of its frames.
#[derive(Debug, Default)]
pub(super) struct Lane {
    pub(super) frames: VecDeque<(Time, Bytes)>,
    /// The earliest time at which the next frame may arrive.
    pub(super) from: Time,
    /// An additional delay for every frame.
    pub(super) slow: Duration,
}

impl Link {
    pub(super) fn side_of(&self, host: usize) -> Option<usize> {
        self.ends.iter().position(|end| end.0 == host)
    }

    /// Drops the frames in transit, in both directions.
    pub(super) fn lose_frames(&mut self) {
        self.lanes.iter_mut().for_each(|lane| lane.frames.clear());
    }

    pub(super) const fn is_dead(&self) -> bool {
        !self.open[0] && !self.open[1] && !self.greeting
    }
}

/// All links, and the connections that are cut or refused.
#[derive(Debug, Default)]
pub(super) struct Net {
    links: Vec<Option<Link>>,
    /// For each host, its links. A link is listed until both ends have closed it.
    by_host: Vec<Vec<LinkId>>,
    /// The `(sender, receiver)` pairs of hosts whose frames are held back.
    cuts: BTreeSet<(usize, usize)>,
    /// The `(dialler, target)` pairs of hosts whose new connections are refused.
    firewalls: BTreeSet<(usize, usize)>,
}

impl Net {
    pub(super) fn add_host(&mut self) {
        self.by_host.push(Vec::new());
    }

    /// Whether the network holds back all frames from one host to the other.
    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        !self.cuts.is_empty() && self.cuts.contains(&(from, to))
    }

    /// Whether two hosts can't connect because at least one direction is cut.
    pub(super) fn is_partitioned(&self, a: usize, b: usize) -> bool {
        self.is_cut(a, b) || self.is_cut(b, a)
    }

    pub(super) fn is_whole(&self) -> bool {
        self.cuts.is_empty() && self.firewalls.is_empty()
    }

    /// Whether a simulated firewall refuses the connections that one host dials to the other.
    pub(super) fn refuses(&self, from: usize, to: usize) -> bool {
        self.firewalls.contains(&(from, to))
    }

    pub(super) fn add_firewall(&mut self, from: usize, to: usize) {
        self.firewalls.insert((from, to));
    }

    pub(super) fn cut(&mut self, from: usize, to: usize) {
        if from != to {
            self.cuts.insert((from, to));
        }
    }

    pub(super) fn mend(&mut self, a: usize, b: usize) {
        self.cuts.remove(&(a, b));
        self.cuts.remove(&(b, a));
        self.firewalls.remove(&(a, b));
        self.firewalls.remove(&(b, a));
    }

    pub(super) fn heal(&mut self) {
        self.cuts.clear();
        self.firewalls.clear();
    }

    pub(super) fn add(&mut self, kind: LinkKind, ends: [End; 2], from: Time) -> LinkId {
        let id = LinkId(self.links.len() as u32);
        let lane = || Lane { from, ..Lane::default() };
        let lanes = [lane(), lane()];
        let link = Link { kind, ends, open: [false; 2], greeting: true, deaf: false, lanes };
        self.links.push(Some(link));
        for (host, _) in ends {
            if let Some(links) = self.by_host.get_mut(host) {
                links.push(id);
            }
        }
        id
    }

    pub(super) fn link(&self, id: LinkId) -> Option<&Link> {
        self.links.get(id.0 as usize)?.as_ref()
    }

    pub(super) fn link_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        self.links.get_mut(id.0 as usize)?.as_mut()
    }

    pub(super) fn remove(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(id.0 as usize).and_then(Option::take) else { return };
        for (host, _) in link.ends {
            if let Some(links) = self.by_host.get_mut(host) {
                links.retain(|other| *other != id);
            }
        }
    }

    /// The longest extra delay of any link.
    pub(super) fn slowest(&self) -> Duration {
        let links = self.ids().into_iter().filter_map(|id| self.link(id));
        links.flat_map(|link| &link.lanes).map(|lane| lane.slow).max().unwrap_or_default()
    }

    /// Returns a host's links, including half-closed ones.
    pub(super) fn links_of(&self, host: usize) -> Vec<LinkId> {
        self.by_host.get(host).cloned().unwrap_or_default()
    }

    /// Returns the links of one kind between two hosts, including half-closed ones.
    pub(super) fn between(&self, kind: LinkKind, a: usize, b: usize) -> Vec<LinkId> {
        let joins = |link: &Link| {
            let hosts = link.ends.map(|end| end.0);
            link.kind == kind && (hosts == [a, b] || hosts == [b, a])
        };
        self.links_of(a).into_iter().filter(|id| self.link(*id).is_some_and(joins)).collect()
    }

    pub(super) fn ids(&self) -> Vec<LinkId> {
        let ids = (0..).map(LinkId).zip(&self.links);
        ids.filter(|(_, link)| link.is_some()).map(|(id, _)| id).collect()
    }
}
