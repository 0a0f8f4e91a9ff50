//! The followers that a feed has on one nest, and the records that go there.

use std::collections::BTreeSet;
use std::sync::Arc;

use flock_proto::NestId;

use crate::base::collections::SortedMap;
use crate::cluster::delivery::DataPlane;
use crate::engine::feeds::presence::Connection;
use crate::engine::feeds::pull_server::PullServer;
use crate::engine::feeds::record::{Content, Record};
use crate::engine::feeds::replica::Replica;
use crate::engine::feeds::wire::{ExtraRecords, Item};

pub(super) struct Subscription {
    pub(super) id: u64,
    sink: Sink,
    /// By join id.
    pub(super) followers: SortedMap<u64, Option<Box<Connection>>>,
    /// Whether a follower has asked for [`ExtraRecords`].
    has_extras: bool,
    /// The logs that followers have asked for.
    logs: BTreeSet<String>,
    records: u64,
}

pub(super) enum Sink {
    Local(Arc<Replica>),
    Remote(Arc<PullServer>),
}

impl Subscription {
    pub(super) fn new(id: u64, sink: Sink) -> Self {
        let followers = SortedMap::new();
        Self { id, sink, followers, has_extras: false, logs: BTreeSet::new(), records: 0 }
    }

    pub(super) fn server(&self) -> Option<&PullServer> {
        if let Sink::Remote(server) = &self.sink { Some(server) } else { None }
    }

    pub(super) fn nest(&self) -> Option<NestId> {
        self.server().map(|server| server.nest)
    }

    /// How many records it has been sent. That is the position of the next one in the replica's ring buffer.
    pub(super) const fn records(&self) -> u64 {
        self.records
    }

    pub(super) fn grant(&mut self, extra_records: ExtraRecords) {
        self.has_extras = true;
        self.logs.extend(extra_records.log);
    }

    pub(super) fn wants(&self, record: &Record) -> bool {
        match record.content() {
            Content::Event(_) | Content::Presence(_) => true,
            Content::Private { .. } | Content::Signal(_) => self.has_extras,
            Content::Item(item) => self.logs.contains(&item.log),
        }
    }

    /// Sends a record if it is wanted. Returns `false` if the other nest is too far behind to get it.
    pub(super) fn offer(&mut self, plane: &Arc<DataPlane>, record: &Record) -> bool {
        if !self.wants(record) {
            return true;
        }
        self.records += 1;
        self.send(plane, Item::Record(record.clone()))
    }

    pub(super) fn send(&self, plane: &Arc<DataPlane>, item: Item) -> bool {
        match &self.sink {
            Sink::Local(replica) => replica.apply(plane, [item]),
            Sink::Remote(server) => return server.push(self.id, item),
        }
        true
    }
}
