//! Valid frames, at least one of each kind. Tests and benches derive malformed frames from them,
//! and the fuzz targets start from them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::FirstCall;
use flock_proto::wire::{
    Acked, Action, Card, CardsWanted, CarriedSnapshots, Checkpoint, Checkpointed, Claimed, Claims,
    Depart, Ended, Forget, Frame, Heartbeat, InstanceId, InstanceKey, JoinAck, KeptOut, Listed,
    Ops, OpsWanted, Outcome, Probe, Probed, Ready, Refused, Request, Requests, Response, Responses,
    Roster, Seal, SealPart, Snapshot, SnapshotId, Suspected, Swim, SystemClock, TransferAck,
    TransferEnd, TransferPart,
};
use flock_proto::wire::{
    ReminderEntry, ReminderValue, Reminders, RemindersDigest, RemindersWanted,
};
use flock_proto::{
    BirdName, CallHead, CallId, CallKind, Cause, Compared, Course, Dot, Fence, Fingerprint, Hlc,
    MessageId, NestId, NestName, NestState, Registry, RegistryConfig, ReplyHead, SpeciesId, Status,
    Vector,
};

/// The id of the species [`CounterBird`](crate::counter_bird::CounterBird).
pub const TALLY: SpeciesId = SpeciesId::of("tally");

/// The id of the message [`One`](crate::counter_bird::One).
pub const ONE: MessageId = MessageId::of("One");

/// The message `One`, encoded.
pub const ONE_BODY: &[u8] = b"\x90";

/// The nest from which the samples' operations, requests and first card originate.
pub const SENDER: NestId = NestId(0xaaaa);

/// A call id that no nest uses. A reply with this id matches no pending call.
const NO_CALL: CallId = CallId { slot: 0x7fff_fff1, generation: 0x7fff_fff3 };

fn bird() -> BirdName {
    BirdName::new("robin").expect("the name is valid")
}

fn dot(seq: u64) -> Dot {
    Dot { origin: SENDER, seq }
}

fn instance() -> InstanceKey {
    InstanceKey { name: bird(), birth: dot(3), fence: Fence(9) }
}

fn snapshot() -> Snapshot {
    let of = InstanceId(NestId(5), Fence(8));
    Snapshot {
        species: TALLY,
        instance: of,
        number: Some(2),
        past: vec![SnapshotId(of, Some(1)), SnapshotId(InstanceId(NestId(6), Fence(7)), None)],
        state: Bytes::from_static(b"what it had in mind"),
        history: Bytes::new(),
    }
}

fn registry(id: u64, birds: u64) -> Registry {
    let mut registry = Registry::new(NestId(id), RegistryConfig::default());
    for n in 0..birds {
        let name = BirdName::new(&format!("sample-{n}")).expect("the name is valid");
        registry.start(&name, TALLY, b"args", n, Hlc(4096 + n));
    }
    registry
}

/// Control frames of each kind, some kinds in several variants.
pub fn control_frames() -> Vec<Frame> {
    let mut one = registry(SENDER.0, 3);
    let mut other = registry(0xbbbb, 2);
    let delta = one.take_delta().expect("three birds were started");
    let opening = one.opening(false, true);
    let wanted = match other.compare(SENDER, &opening) {
        Compared::Going(_, Some(wanted)) => wanted,
        odd => panic!("unexpected result of the comparison: {odd:?}"),
    };
    let told = one.ranges(&wanted).expect("the ranges can be read");
    one.remove(&BirdName::new("sample-1").expect("the name is valid"), Cause::Stopped);
    let removed = one.take_delta().expect("one was stopped");
    let mut vector = Vector::new();
    vector.raise(dot(7));
    let listing = vec![Listed { name: bird(), birth: dot(3), fence: Fence(9) }];
    let carried = CarriedSnapshots {
        snapshot: Some(snapshot()),
        others: vec![snapshot()],
        standby: true,
        copy: true,
    };
    let start =
        Action::Start { species: TALLY, args: Bytes::from_static(b"\x07").into(), or_get: true };
    let request = |(id, action)| Request {
        id,
        name: bird(),
        action,
        token: 9,
        again: id % 2 == 1,
        remaining: Duration::from_millis(7003),
    };
    let stop = Action::Stop { birth: Some(dot(2)) };
    let actions = [start, stop, Action::Revive, Action::Undo { start: 5, token: 6 }];
    let outcomes = [
        Outcome::Started { fresh: true },
        Outcome::AlreadyExists { species: TALLY },
        Outcome::HatchFailed { reason: "no luck".into() },
        Outcome::Stopped,
        Outcome::UnknownSpecies,
        Outcome::NoSuchBird,
    ];
    let response = |outcome| Response { delegated: false, id: 8, outcome, op: Some(dot(2)) };
    let card = Card {
        id: SENDER,
        name: NestName::new("peer-0").expect("the name is valid"),
        address: "127.0.0.1:1".into(),
        state: NestState::Up,
        weight: 2,
        unlinked: vec![NestId(9)],
        undialable: vec![NestId(8)],
        unreached: 0,
        left: false,
        renewed: true,
        suffrage: flock_proto::wire::Suffrage::Voter,
        due: 3,
        rebalances: 1,
        profile: flock_proto::Profile {
            species: [TALLY].into(),
            durable: [].into(),
            labels: ["gpu".into()].into(),
            zone: Some("a".into()),
            builds: [(TALLY, flock_proto::BuildId(2))].into(),
            answers_queries: true,
            separates_builds: true,
            version: 1,
        }
        .into(),
        version: 3,
    };
    let name = NestName::new("sample").expect("the name is valid");
    let other_card = Card { id: NestId(0x0123_4567_89ab_cdef), name, ..card.clone() };
    let lost = NestName::new("lost").expect("the name is valid");
    let status = |vector| Status { known: 1, digest: 2, vector, answer: true, wants: true };
    let mut frames = vec![
        Frame::Heartbeat(Heartbeat { cards: 0x1122_3344_5566_7788 }),
        Frame::Swim(Swim { packet: Bytes::from_static(b"\x01"), clock: None }),
        Frame::Roster(Roster { cards: vec![Card { due: 0, rebalances: 0, ..card }, other_card] }),
        Frame::CardsWanted(CardsWanted { have: vec![0x1122_3344_5566_7788], is_answer: false }),
        Frame::Probe(Probe { target: NestId(7) }),
        Frame::Probed(Probed { target: NestId(7), refused: true }),
        Frame::Goodbye(()),
        Frame::JoinAck(JoinAck {
            vector: vector.clone(),
            up: vec![NestId(7)],
            waits: vec![(lost.clone(), Duration::from_secs(3))],
            dialled: true,
            suffrage: flock_proto::wire::Suffrage::NonVoter,
        }),
        Frame::DialledBack(()),
        Frame::Suspected(Suspected { incarnation: 300 }),
        Frame::KeptOut(KeptOut { up: 1, missing: vec![lost] }),
        Frame::Status(status(None)),
        Frame::Status(status(Some(vector.clone()))),
        Frame::Ops(Ops { delta: delta.clone(), ack: true }),
        Frame::Ops(Ops { delta: removed, ack: false }),
        Frame::Acked(Acked { seq: 7 }),
        Frame::Ranges(opening),
        Frame::RangesWanted(wanted),
        Frame::OpsWanted(OpsWanted {
            after: BTreeMap::from([(NestId(7), 1), (NestId(9), 70_000)]),
        }),
        Frame::SealPart(SealPart {
            seal: 5,
            part: 1,
            view: Fingerprint(7),
            listing: listing.clone(),
            highest_fences: vec![(bird(), Fence(9))],
            ..SealPart::default()
        }),
        Frame::Seal(Seal {
            received: 4,
            view: Fingerprint(7),
            seq: 5,
            known: 6,
            vector: Some(vector),
            wanted: true,
            listing,
            parts: 1,
        }),
        Frame::Ready(Ready { view: Fingerprint(7), seal: 5 }),
        Frame::Depart(Depart {
            instance: instance(),
            crashes: vec![Duration::from_secs(3)],
            carried,
            unhatched: false,
        }),
        Frame::Hatched(instance()),
        Frame::Refused(Refused { instance: instance(), view: Fingerprint(7) }),
        Frame::Gone(instance()),
        Frame::Ended(Ended {
            name: bird(),
            birth: dot(3),
            fence: Fence(9),
            after: 7,
            left: Some(snapshot()),
            hatched: false,
        }),
        Frame::Checkpoint(Checkpoint { instance: instance(), number: 4, snapshot: snapshot() }),
        Frame::Checkpointed(Checkpointed { name: bird(), number: 4, refused: true }),
        Frame::Forget(Forget { instance: instance(), number: 4 }),
        Frame::Requests(Requests {
            origin: SENDER,
            hops: 0,
            known: 1,
            oldest: 4,
            requests: (4..).zip(actions).map(request).collect(),
        }),
        Frame::Responses(Responses {
            responses: outcomes.map(response).into(),
            delta: Some(delta),
        }),
        Frame::Claims(Claims { ids: vec![8, 70_000], number: 3, birth: Some(dot(2)) }),
        Frame::Claimed(Claimed {
            granted: vec![8],
            closed: vec![9],
            made: vec![Hlc(7)],
            fully_tracked: vec![8],
            regranted: vec![8],
            retargeted: vec![8],
            birth: Some(dot(2)),
            number: 3,
        }),
        Frame::SystemClock(SystemClock { micros: 1_800_000_000_000_000 }),
        Frame::Post(Bytes::from_static(b"{}")),
        Frame::FirstCall(FirstCall {
            name: bird(),
            species: TALLY,
            args: Bytes::new().into(),
            made: Hlc(7),
        }),
        Frame::Reminders(Reminders {
            entries: vec![ReminderEntry {
                bird: bird(),
                key: bird(),
                birth: dot(3),
                species: TALLY,
                set: Hlc(7),
                due: 8,
                every: 9,
                value: Some(Box::new(ReminderValue::new("due", Bytes::from_static(b"\x07")))),
                is_mark: false,
            }],
            ack: Some(1),
            page: Some((0, 7)),
            resume: Some((7, 8)),
        }),
        Frame::RemindersStored(1),
        Frame::Saved(flock_proto::wire::Saved {
            name: bird(),
            past: vec![snapshot().id()],
            remaining: Duration::from_secs(9),
        }),
        Frame::TransferPart(TransferPart { transfer: 1, offset: 0, bytes: "part".into() }),
        Frame::TransferAck(TransferAck { transfer: 1, received: 4 }),
        Frame::TransferEnd(TransferEnd { transfer: 1, sizes: vec![4], frame: "frame".into() }),
        Frame::RemindersDigest(RemindersDigest { digest: 7, urgent: true }),
        Frame::RemindersWanted(RemindersWanted {
            from: 1,
            digests: vec![(2, 7)],
            resume: Some((7, 8)),
        }),
        Frame::Delegated(flock_proto::wire::Delegated {
            origin: SENDER,
            request: request((9, Action::Stop { birth: None })),
            birth: dot(3),
            claimed: true,
        }),
    ];
    frames.extend(told.into_iter().map(Frame::Ranges));
    frames
}

/// Data frames of each kind, from `origin` to `dest`, about this bird.
pub fn data_frames(dest: NestId, origin: NestId, bird: &str) -> Vec<Vec<u8>> {
    let head = |kind| CallHead {
        number: 1,
        kind,
        course: Course::ToOwner,
        hop: 0,
        hlc: Hlc(4096),
        id: NO_CALL,
        origin,
        dest,
        remaining: Duration::from_secs(5),
        species: TALLY,
        message: ONE,
        name: bird,
    };
    let calls = [CallKind::Call, CallKind::Cast].into_iter().map(|kind| {
        let mut frame = Vec::new();
        head(kind).write(&mut frame);
        frame.extend_from_slice(ONE_BODY);
        frame
    });
    let reply = |code| ReplyHead { hop: 0, code, hlc: Hlc(4096), id: NO_CALL, dest };
    let replies = [(0, ONE_BODY), (4, b"the panic, in words")].map(|(code, body)| {
        let mut frame = Vec::new();
        reply(code).write(&mut frame);
        frame.extend_from_slice(body);
        frame
    });
    let (mut passed, mut cancelled) = (Vec::new(), Vec::new());
    reply(2).write_passed(NestId(9), &mut passed);
    head(CallKind::Call).write_cancelled(&mut cancelled);
    calls.chain(replies).chain([passed, cancelled]).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use flock_proto::DataFrame;
    use flock_proto::wire::{FrameError, HEADER, HeadError, Header, WIRE_VERSION};

    use super::*;

    #[test]
    fn there_is_a_valid_frame_of_each_kind() {
        let header = Header { hops: 0, stamp: Hlc(1), author: NestId(2), dest: NestId(3) };
        let frames = control_frames();
        let encoded: Vec<_> = frames.iter().map(|frame| frame.encode(header)).collect();
        for (frame, bytes) in frames.iter().zip(&encoded) {
            assert_eq!(Frame::decode(bytes).as_ref(), Ok(frame));
        }
        let has: BTreeSet<u8> = encoded.iter().map(|bytes| bytes[1]).collect();
        let known = |kind: &u8| {
            let mut bytes = [0; HEADER];
            bytes[1] = *kind;
            Frame::decode(&bytes) != Err(FrameError::Kind(*kind))
        };
        assert_eq!(has, (0..=255).filter(known).collect());

        let frames = data_frames(NestId(1), NestId(2), "robin");
        assert!(frames.iter().all(|frame| DataFrame::read(frame).is_ok()));
        let has: BTreeSet<u8> = frames.iter().map(|frame| frame[1]).collect();
        let known = |kind: &u8| {
            let bytes = [&[WIRE_VERSION, *kind][..], &frames[0][2..]].concat();
            DataFrame::read(&bytes) != Err(HeadError::Kind(*kind))
        };
        assert_eq!(has, (0..=255).filter(known).collect());
    }

    #[test]
    fn a_tally_can_handle_the_sample_call() {
        use crate::counter_bird::{CounterBird, One};
        use flock_actix::__private::SpeciesInfo;
        use flock_actix::birds::Hears;

        assert_eq!(rmp_serde::to_vec_named(&One).expect("a unit can be encoded"), ONE_BODY);
        assert_eq!(SpeciesId::of(<CounterBird as SpeciesInfo>::SPECIES), TALLY);
        assert_eq!(<CounterBird as Hears<One>>::ID, ONE);
    }
}
