//! Turns the items of a socket's follower into messages. Each record becomes JSON once for all sockets of a nest.

use std::any::TypeId;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::engine::bird::Bird;
use crate::engine::bird::PresenceChange;
use crate::engine::bird::field_rules::decode_from_feed;
use crate::engine::feeds::follower::{Read, Reader, Start};
use crate::engine::feeds::record::{Change, Content, Record};
use crate::engine::feeds::upstream::FeedPosition;
use crate::engine::feeds::wire::{is_map, is_ok};
use crate::web::socket::history::History;
use crate::web::socket::protocol::{self, Close, Message, json};

type ToJson<T> = fn(&Arc<DataPlane>, &T) -> Result<Bytes, CallError>;
type Filter = dyn Fn(&Arc<DataPlane>, &Record, &[u8]) -> Result<bool, CallError> + Send;

/// All that depends on the types of a feed.
pub(super) struct FeedTypes {
    /// Stands for the types of events and of presence.
    id: TypeId,
    snapshot: ToJson<[u8]>,
    is_snapshot_a_map: bool,
    event: ToJson<[u8]>,
    list: ToJson<Record>,
    change: ToJson<Change>,
    is_wanted: Option<Box<Filter>>,
}

impl FeedTypes {
    pub(super) fn of<B, S, E, V>() -> Self
    where
        B: Bird,
        S: Serialize + DeserializeOwned,
        E: Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        Self {
            id: TypeId::of::<(E, V)>(),
            snapshot: |plane, snapshot| json(&decode_from_feed::<B, S>(plane, snapshot)?),
            is_snapshot_a_map: is_map::<S>(),
            event: |plane, event| Message::Event(&decode_from_feed::<B, E>(plane, event)?).json(),
            list: |plane, list| {
                let list = list
                    .joined()
                    .map(|(name, value)| Ok((name, decode_from_feed::<B, V>(plane, value)?)));
                json(&list.collect::<Result<SortedMap<_, _>, CallError>>()?)
            },
            change: |plane, change| {
                Message::Presence(&PresenceChange::<V>::decode::<B>(plane, change)?).json()
            },
            is_wanted: None,
        }
    }

    pub(super) fn filter_events<
        B: Bird,
        E: Serialize + DeserializeOwned + Send + Sync + 'static,
    >(
        &mut self,
        is_wanted: impl Fn(&E) -> bool + Send + 'static,
    ) {
        let earlier = self.is_wanted.take();
        self.is_wanted = Some(Box::new(move |plane, record, event| {
            let has_passed =
                earlier.as_ref().map_or(Ok(true), |filter| filter(plane, record, event))?;
            Ok(has_passed
                && is_wanted(&*record.decoded(|| decode_from_feed::<B, E>(plane, event))?))
        }));
    }
}

pub(super) struct Downstream {
    reader: Reader,
    types: FeedTypes,
    history: Option<Box<History>>,
    /// The snapshot, while the client gets the items of the log that came before it.
    start: Option<Bytes>,
    snapshots: u64,
    skips_signals: bool,
}

impl Downstream {
    pub(super) const fn new(
        reader: Reader,
        types: FeedTypes,
        history: Option<Box<History>>,
    ) -> Self {
        Self { reader, types, history, start: None, snapshots: 0, skips_signals: false }
    }

    pub(super) const fn reader(&self) -> &Reader {
        &self.reader
    }

    pub(super) const fn snapshots(&self) -> u64 {
        self.snapshots
    }

    pub(super) const fn has_started(&self) -> bool {
        self.snapshots > 0
    }

    /// Whether [`poll`](Self::poll) has returned all that lies before this position.
    pub(super) fn has_reached(&self, target: FeedPosition) -> bool {
        let is_behind = self.start.is_some()
            || self.history.as_ref().is_some_and(|history| history.is_behind());
        !is_behind && self.reader.has_reached(target)
    }

    /// Leaves signals out until the client has caught up. They would be stale, and delay its events.
    pub(super) const fn skip_waiting_signals(&mut self) {
        self.skips_signals = true;
    }

    /// Sends the client its position in the log, if items that it may not see have advanced that.
    pub(super) fn report_position(&mut self) -> Result<(), Close> {
        self.history.as_mut().map_or(Ok(()), |history| history.report_position())
    }

    /// Returns the next message.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, Close>> {
        loop {
            if let Some(history) = &mut self.history
                && let Some(missed) = ready!(history.poll_missed(cx))?
            {
                return Poll::Ready(Ok(missed));
            }
            if let Some(start) = self.start.take() {
                return Poll::Ready(Ok(start));
            }
            let read = self.reader.poll_as::<()>(cx.waker(), |_| None);
            self.skips_signals &= read.is_ready();
            match ready!(read) {
                Read::Record(record) => {
                    if let Some(message) = self.on_record(&record)? {
                        return Poll::Ready(Ok(message));
                    }
                }
                Read::Start(start) => self.on_start(&start)?,
                Read::End(error) => return Poll::Ready(Err((*error).into())),
                Read::Event(_) => {}
            }
        }
    }

    /// Reads all that has come, for a client that has left. Fails once the feed has ended.
    pub(super) fn skip_all(&mut self, cx: &mut Context<'_>) -> Result<(), Close> {
        while let Poll::Ready(read) = self.reader.poll_as::<()>(cx.waker(), |_| None) {
            match read {
                Read::Start(_) => self.snapshots += 1,
                Read::End(error) => return Err((*error).into()),
                Read::Record(_) | Read::Event(_) => {}
            }
        }
        Ok(())
    }

    fn on_start(&mut self, start: &Start) -> Result<(), Close> {
        let plane = self.reader.plane();
        if let Some(history) = &mut self.history {
            history.on_snapshot(start.log)?;
        }
        let json = (self.types.snapshot)(plane, &start.snapshot)?;
        let is_result = !self.types.is_snapshot_a_map && is_ok(&start.snapshot);
        let inside_ok = json.strip_prefix(br#"{"Ok":"#).and_then(|rest| rest.strip_suffix(b"}"));
        let snapshot = inside_ok.filter(|_| is_result).unwrap_or(&json);
        let present =
            start.present.json(self.types.id, || (self.types.list)(plane, &start.present))?;
        self.start = Some(protocol::start(snapshot, &present));
        self.snapshots += 1;
        Ok(())
    }

    fn on_record(&mut self, record: &Record) -> Result<Option<Bytes>, Close> {
        let plane = self.reader.plane();
        let message = match record.content() {
            Content::Event(event) | Content::Private { event, .. } => {
                if let Some(is_wanted) = &self.types.is_wanted
                    && !is_wanted(plane, record, event)?
                {
                    return Ok(None);
                }
                record.json(self.types.id, || (self.types.event)(plane, event))
            }
            Content::Presence(change) => {
                record.json(self.types.id, || (self.types.change)(plane, change))
            }
            Content::Signal(_) if self.skips_signals => return Ok(None),
            Content::Signal(signal) => Ok(signal.json.clone()),
            Content::Item(item) => {
                return self
                    .history
                    .as_mut()
                    .map_or(Ok(None), |history| history.on_item(record, item));
            }
        };
        Ok(Some(message?))
    }
}
