//! Opening links, sending frames over them, and closing them.

use std::time::Duration;

use bytes::Bytes;

use crate::sim::host::Later;
use crate::sim::net::{LinkId, LinkKind};
use crate::sim::queue::QueuedEvent;
use crate::sim::world::World;
use crate::{DialFailure, Input, NameClaim, NameRefusal, NestId, Peer};

/// How long to wait before a connection attempt is repeated, as in TCP.
const SYN_AGAIN: Duration = Duration::from_secs(1);

/// The maximum number of further connection attempts.
const TRIES: u8 = 3;

impl World {
    pub(super) fn send_frame(&mut self, host: usize, to: NestId, frame: Bytes) {
        if let Some(&link) = self.hosts[host].control.get(&to) {
            self.send_on(host, link, frame);
        }
    }

    pub(super) fn send_on(&mut self, host: usize, id: LinkId, frame: Bytes) {
        let delay = self.latency() + self.some_stall();
        let at = self.now + delay;
        let Some(link) = self.net.link_mut(id).filter(|link| !link.deaf) else { return };
        let Some(side) = link.side_of(host) else { return };
        let lane = &mut link.lanes[1 - side];
        let at = lane.from.max(at + lane.slow);
        lane.from = at;
        lane.frames.push_back((at, frame));
        self.queue.plan(at, QueuedEvent::Arrival { link: id, side: 1 - side });
    }

    /// Whether a connection attempt succeeds. `None` means that the target doesn't respond, and the
    /// attempt must be repeated.
    fn reaches(&self, host: usize, target: usize) -> Option<bool> {
        if self.net.is_partitioned(host, target) {
            return None;
        }
        let machine = &self.hosts[target];
        if machine.nest.is_none() || self.net.refuses(host, target) {
            return Some(false);
        }
        // A frozen process counts as not responding. Its operating system accepts the connection,
        // but the process doesn't answer the handshake.
        (machine.frozen_until <= self.now).then_some(true)
    }

    pub(super) fn on_dial(&mut self, host: usize, address: String, tries: u8) {
        let fail = |refused: bool, why: &str, address: String| Input::DialFailed {
            address,
            how: if refused { DialFailure::Closed } else { DialFailure::Other },
            why: why.to_owned(),
        };
        let Some(target) = self.host_at(&address) else {
            return self.feed(host, fail(true, "no host has this address", address));
        };
        match self.reaches(host, target) {
            Some(true) => {}
            Some(false) => return self.feed(host, fail(true, "refused", address)),
            None if tries < TRIES => {
                return self.later(SYN_AGAIN, host, Later::Dial(address, tries + 1));
            }
            None => return self.feed(host, fail(false, "timed out", address)),
        }
        let (Some(id), Some(other)) = (self.hosts[host].id(), self.hosts[target].id()) else {
            return;
        };
        let known = self.hosts[target].control.get(&id).and_then(|&link| self.net.link(link));
        let taken = known.is_some_and(|link| link.ends.iter().all(|end| end.0 != host));
        if id == other || taken {
            // Another nest has the same ID, so this nest must choose a new one.
            self.feed(host, fail(false, "the peer has the same incarnation ID", address));
            return self.feed(host, Input::Outdated { above: id });
        }
        let most = self.config.max_clock_skew;
        if !self.hosts[host].agrees_with(&self.hosts[target], most) {
            return self.feed(host, fail(false, "the clocks differ", address));
        }
        if let Some(refusal) = self.refusal_by(target, &self.peer(host, id)) {
            self.feed(host, fail(false, "the peer knows another nest of this name", address));
            return match refusal {
                NameRefusal::Taken { by, silent_for } => {
                    self.feed(host, Input::NameTaken { soon_free: by.may_go_soon(), silent_for })
                }
                NameRefusal::Outdated { above } => self.feed(host, Input::Outdated { above }),
                NameRefusal::Yielded => {}
            };
        }
        for known in self.net.between(LinkKind::Control, host, target) {
            let Some(link) = self.net.link(known) else { continue };
            let same = link.ends.iter().all(|end| end.1 == id || end.1 == other);
            if same && (link.greeting || link.open == [true; 2]) {
                return self.feed(host, fail(false, "a link to the peer is already open", address));
            }
            // Only one end still regards the old link as open. Replace the link without notifying
            // that end.
            self.net.remove(known);
        }
        // The accepting nest sees the link open at once. The dialling nest sees it one network
        // latency later.
        let delay = self.latency();
        let link = self.net.add(LinkKind::Control, [(host, id), (target, other)], self.now + delay);
        if let Some(link) = self.net.link_mut(link) {
            link.open[1] = true;
        }
        self.hosts[target].control.insert(id, link);
        self.later(delay, host, Later::Connected(link));
        let peer = self.peer(host, id);
        self.feed(target, Input::LinkOpened { peer, dialled: None });
    }

    pub(super) fn on_dial_back(&mut self, host: usize, peer: NestId, address: String, tries: u8) {
        let Some(target) = self.host_at(&address) else { return };
        let result = match self.reaches(host, target) {
            Some(true) if self.hosts[target].id() == Some(peer) => Ok(()),
            Some(_) => Err("refused".to_owned()),
            None if tries < TRIES => {
                return self.later(SYN_AGAIN, host, Later::DialBack(peer, address, tries + 1));
            }
            None => Err("timed out".to_owned()),
        };
        self.feed(host, Input::DialledBack { peer, result });
    }

    /// Asks the nest on `host` about a peer's name. No simulated nest advertises another's address.
    fn refusal_by(&self, host: usize, peer: &Peer) -> Option<NameRefusal> {
        let nest = self.nest(host).filter(|_| self.now >= self.names_unchecked_until)?;
        nest.judge_claim(self.local(host), NameClaim::proven(peer)).err()
    }

    pub(super) fn on_connected(&mut self, host: usize, id: LinkId) {
        let Some(link) = self.net.link_mut(id) else { return };
        link.greeting = false;
        let (me, (target, other)) = (link.ends[0].1, link.ends[1]);
        let has_hung_up = !link.open[1];
        // The link is invalid if the dialling nest has changed its incarnation since it dialled.
        let is_wanted = self.hosts[host].id() == Some(me);
        if has_hung_up || !is_wanted {
            if has_hung_up {
                self.net.remove(id);
            } else {
                self.break_end(id, 1);
            }
            if is_wanted {
                let (address, why) = (Self::address(target), "the link was closed".to_owned());
                self.feed(host, Input::DialFailed { address, how: DialFailure::Other, why });
            }
            return;
        }
        if let Some(link) = self.net.link_mut(id) {
            link.open[0] = true;
        }
        self.hosts[host].control.insert(other, id);
        let peer = self.peer(target, other);
        self.feed(host, Input::LinkOpened { peer, dialled: Some(Self::address(target)) });
    }

    fn peer(&self, host: usize, id: NestId) -> Peer {
        Peer { id, name: self.hosts[host].name.clone(), address: Self::address(host) }
    }

    pub(super) fn on_data_dial(&mut self, host: usize, id: LinkId, tries: u8) {
        let Some(link) = self.net.link(id) else { return };
        let (target, other) = link.ends[1];
        let reached = match self.reaches(host, target) {
            Some(reached) => reached && self.is_me(target, other),
            None if tries < TRIES => {
                return self.later(SYN_AGAIN, host, Later::DialData(id, tries + 1));
            }
            None => false,
        };
        let Some(link) = self.net.link_mut(id) else { return };
        link.greeting = false;
        if reached {
            link.open[1] = true;
            let due: Vec<_> = link.lanes[1].frames.iter().map(|(at, _)| *at).collect();
            for at in due {
                self.queue.plan(at.max(self.now), QueuedEvent::Arrival { link: id, side: 1 });
            }
            return;
        }
        let frames = link.lanes[1].frames.drain(..).map(|(_, frame)| frame).collect();
        self.net.remove(id);
        self.on_no_data(host, id, frames);
    }

    /// Closes one end of a link, and reports the closed link to that end's nest.
    pub(super) fn on_link_gone(&mut self, id: LinkId, side: usize) {
        let Some(link) = self.net.link_mut(id) else { return };
        let was_open = std::mem::replace(&mut link.open[side], false);
        let (kind, (host, me), (_, peer)) = (link.kind, link.ends[side], link.ends[1 - side]);
        if link.is_dead() {
            self.net.remove(id);
        }
        if !was_open || !self.is_me(host, me) {
            return;
        }
        match kind {
            LinkKind::Control if self.hosts[host].control.get(&peer) == Some(&id) => {
                self.hosts[host].control.remove(&peer);
                self.feed(host, Input::LinkClosed { peer });
            }
            LinkKind::Data if side == 0 => self.on_data_closed(host, id),
            LinkKind::Control | LinkKind::Data => {}
        }
    }

    /// Closes the control link and all data links to a nest. If `now` is true, frames in transit to
    /// this host are dropped. Otherwise they still arrive.
    pub(super) fn hang_up(&mut self, host: usize, peer: NestId, now: bool) {
        let control = self.hosts[host].control.remove(&peer);
        let data = self.hosts[host].process.data.get(&peer).copied();
        let others = self.net.links_of(host).into_iter().filter(|id| {
            let link = self.net.link(*id);
            link.is_some_and(|link| {
                link.kind == LinkKind::Data && link.ends[1].0 == host && link.ends[0].1 == peer
            })
        });
        let others: Vec<LinkId> = others.collect();
        for id in control.into_iter().chain(data).chain(others) {
            let Some(link) = self.net.link_mut(id) else { continue };
            let Some(side) = link.side_of(host) else { continue };
            if now {
                link.lanes[side].frames.clear();
            }
            link.open[side] = false;
            let dialled = link.kind == LinkKind::Data && side == 0;
            self.break_end(id, 1 - side);
            if dialled {
                self.on_data_closed(host, id);
            }
        }
    }

    /// Notifies one end that the link is closed. The notification arrives after all frames that are
    /// already in transit to that end.
    pub(super) fn break_end(&mut self, id: LinkId, side: usize) {
        let delay = self.latency();
        let Some(link) = self.net.link(id) else { return };
        if link.deaf {
            // This link silently drops everything, even the notification that it closed. So this
            // end must detect the dead link by a timeout.
            if link.is_dead() {
                self.net.remove(id);
            }
            return;
        }
        let behind = link.lanes[side].frames.back().map_or(self.now, |(at, _)| *at);
        let delay = delay.max(behind.since(self.now));
        let (host, sender) = (link.ends[side].0, link.ends[1 - side].0);
        if self.net.is_cut(sender, host) {
            // The network between the hosts is down, so the notification can't arrive. Simulate a
            // timeout instead: this end notices the closed link after a delay.
            return self.later(Duration::from_secs(1), host, Later::LinkGone(id, side));
        }
        self.later(delay, host, Later::LinkGone(id, side));
    }
}
