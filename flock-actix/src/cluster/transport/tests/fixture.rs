//! The links of a nest on a real socket. Mocks replace the layers above the links, and record what
//! they receive.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flock_proto::{
    Event, Hlc, Input, Member, NameRefusal, NestId, NestName, NestState, Peer, Via, View,
};
use tokio::sync::oneshot;

use crate::base::runtime::clock::Clock;
use crate::base::runtime::host::Host;
use crate::base::runtime::lock;
use crate::base::runtime::sockets::Listener;
use crate::base::runtime::threads::Executors;
use crate::cluster::memory::messages::MessageBudget;
use crate::cluster::transport::frame::WIRE;
use crate::cluster::transport::hello::{Hello, LinkKind};
use crate::cluster::transport::interface::{
    ControlSink, DataLink, DataSink, LinkError, Links as _, NestHandle, Undelivered,
};
use crate::cluster::transport::{Identity, LinkConfig, Links};

#[derive(Debug, Default)]
pub(super) struct Recorder {
    pub(super) inputs: Mutex<Vec<Input>>,
    pub(super) events: Mutex<Vec<Event>>,
    pub(super) frames: Mutex<Vec<Vec<u8>>>,
    pub(super) closed: Mutex<Vec<Vec<u8>>>,
    /// The data links over which frames were received, one entry per frame.
    pub(super) links: Mutex<Vec<Arc<dyn DataLink>>>,
    /// The core's answer whenever it is asked whether a peer may have its name.
    pub(super) refusal: Mutex<Option<NameRefusal>>,
    /// If set, these questions stay here without an answer.
    pub(super) unanswered: Mutex<Option<Vec<Question>>>,
}

type Question = oneshot::Sender<Result<(), NameRefusal>>;

impl NestHandle for Recorder {
    fn submit(&self, input: Input) {
        lock(&self.inputs).push(input);
    }

    fn submit_all(&self, inputs: Vec<Input>) {
        lock(&self.inputs).extend(inputs);
    }

    fn event(&self, event: Event) {
        lock(&self.events).push(event);
    }
}

impl ControlSink for Recorder {
    fn check_name(&self, _: Peer) -> oneshot::Receiver<Result<(), NameRefusal>> {
        let (answer, answered) = oneshot::channel();
        match &mut *lock(&self.unanswered) {
            Some(unanswered) => unanswered.push(answer),
            None => answer.send(lock(&self.refusal).map_or(Ok(()), Err)).unwrap(),
        }
        answered
    }

    fn is_full(&self) -> bool {
        false
    }
}

impl DataSink for Recorder {
    fn on_frame(&self, link: &Arc<dyn DataLink>, frame: &[u8]) {
        lock(&self.frames).push(frame.to_vec());
        lock(&self.links).push(link.clone());
    }

    fn on_closed(&self, _: &Arc<dyn DataLink>, undelivered: &Undelivered) {
        let framed = |(frame, _): (&[u8], _)| [&(frame.len() as u32).to_le_bytes(), frame].concat();
        lock(&self.closed).push(undelivered.unsent_frames().flat_map(framed).collect());
    }
}

pub(super) struct TestNest {
    pub(super) id: NestId,
    pub(super) name: NestName,
    pub(super) address: String,
    pub(super) links: Arc<Links>,
    pub(super) recorded: Arc<Recorder>,
}

impl Drop for TestNest {
    fn drop(&mut self) {
        self.links.close();
    }
}

/// A link takes casts up to 32 KiB, and other frames up to 64 KiB.
pub(super) fn small_links() -> Arc<MessageBudget> {
    MessageBudget::with_limits(usize::MAX / 2, 0, 32 * 1024)
}

/// Appends a frame as soon as the link has room.
pub(super) async fn append(link: &Arc<dyn DataLink>, head: &[u8], body: &[u8]) {
    until(|| link.append(head, body) != Err(LinkError::Full)).await;
}

pub(super) async fn nest(name: &str, id: u64) -> TestNest {
    nest_of("canaries", name, id).await
}

pub(super) async fn nest_of(flock: &str, name: &str, id: u64) -> TestNest {
    let config = LinkConfig {
        handshake: Duration::from_secs(2),
        messages: small_links(),
        ..LinkConfig::default()
    };
    nest_with(flock, name, id, config).await
}

pub(super) async fn nest_with(flock: &str, name: &str, id: u64, config: LinkConfig) -> TestNest {
    nest_on(Executors::here(), (flock, name, id), config).await
}

pub(super) async fn nest_on(
    executors: Executors,
    (flock, name, id): (&str, &str, u64),
    config: LinkConfig,
) -> TestNest {
    let listener =
        Listener::open(&Host::default(), &["127.0.0.1:0".parse().unwrap()], &[]).await.unwrap();
    let address = listener.address().unwrap().to_string();
    let me = Identity { flock: flock.into(), address: address.clone(), ..identity(name, id) };
    let (id, name) = (me.id, me.nest.clone());
    let recorded = Arc::new(Recorder::default());
    let links = Links::new(me, config, executors, recorded.clone(), recorded.clone());
    links.accept(listener);
    TestNest { id, name, address, links, recorded }
}

impl TestNest {
    pub(super) fn inputs(&self, which: impl Fn(&Input) -> bool) -> usize {
        lock(&self.recorded.inputs).iter().filter(|i| which(i)).count()
    }

    /// Whether a peer has refused this nest because its name is already taken.
    pub(super) fn is_taken(&self) -> bool {
        self.inputs(|i| matches!(i, Input::NameTaken { .. })) > 0
    }

    pub(super) fn opened(&self) -> usize {
        self.inputs(|i| matches!(i, Input::LinkOpened { .. }))
    }

    pub(super) fn closed(&self) -> usize {
        self.inputs(|i| matches!(i, Input::LinkClosed { .. }))
    }

    pub(super) fn frames(&self) -> Vec<Vec<u8>> {
        let frame = |input: &Input| match input {
            Input::Frame { frame, .. } => Some(frame.to_vec()),
            _ => None,
        };
        lock(&self.recorded.inputs).iter().filter_map(frame).collect()
    }

    pub(super) fn failed(&self) -> Option<String> {
        lock(&self.recorded.inputs).iter().find_map(|input| match input {
            Input::DialFailed { why, .. } => Some(why.clone()),
            _ => None,
        })
    }

    pub(super) fn events(&self) -> Vec<Event> {
        lock(&self.recorded.events).clone()
    }

    #[cfg(any(feature = "noise", feature = "tls"))]
    pub(super) fn refusals(&self) -> Vec<String> {
        let why = |event| match event {
            Event::Refused { why, .. } => Some(why),
            _ => None,
        };
        self.events().into_iter().filter_map(why).collect()
    }

    /// Publishes a view with these nests, so that they can be dialled for data links.
    pub(super) fn knows(&self, others: &[&TestNest]) {
        self.knows_ways(others, |_| Via::Link);
    }

    pub(super) fn knows_ways(&self, others: &[&TestNest], via: impl Fn(NestId) -> Via) {
        let member = |of: &&TestNest| Member {
            id: of.id,
            name: of.name.clone(),
            address: of.address.as_str().into(),
            state: NestState::Up,
            weight: 1,
            due: 0,
            profile: Default::default(),
            via: via(of.id),
        };
        let view = View::new(self.id, others.iter().map(member).collect());
        self.links.publish(Arc::new(view));
    }

    pub(super) fn data_link(&self, other: &TestNest) -> Arc<dyn DataLink> {
        self.knows(&[self, other]);
        self.links.data(other.id, None).unwrap()
    }

    pub(super) async fn is_linked_to(&self, other: &TestNest) {
        self.links.dial(other.address.clone());
        until(|| self.opened() > 0 && other.opened() > 0).await;
    }

    pub(super) async fn reaches(&self, other: &TestNest) {
        self.is_linked_to(other).await;
        self.links.send(other.id, &control("hello"));
        until(|| other.frames().contains(&control("hello"))).await;
    }
}

pub(super) fn identity(name: &str, id: u64) -> Identity {
    let (nest, address) = (NestName::new(name).unwrap(), "127.0.0.1:1".to_owned());
    Identity { flock: "canaries".into(), nest, id: NestId(id), address, workers: 0 }
}

/// The hello of a nest that doesn't listen anywhere.
pub(super) fn stranger(name: &str, id: u64) -> Hello {
    identity(name, id).hello(LinkKind::Control, Hlc::at(Clock::new().now()), 1)
}

/// Links two nests, and sends frames both ways. Two of the sizes lie on either side of `record`,
/// the most bytes that are encrypted in one piece.
#[cfg(any(feature = "noise", feature = "tls"))]
pub(super) async fn pass_frames_of_all_sizes(a: &TestNest, b: &TestNest, record: usize) {
    a.is_linked_to(b).await;
    let large = control(&"x".repeat(3 << 20));
    a.links.send(b.id, &large);
    b.links.send(a.id, &control("to a"));
    until(|| b.frames() == [large.clone()] && a.frames() == [control("to a")]).await;
    let link = a.data_link(b);
    for len in [1, 1000, 16 * 1024 + 1, record - 6, record - 5, 1 << 20, 16 << 20] {
        let body: Vec<u8> = (0..len).map(|i| (i * 31 % 251) as u8).collect();
        append(&link, &data(""), &body).await;
        until(|| lock(&b.recorded.frames).last().is_some_and(|f| f[2..] == body)).await;
    }
    let back = lock(&b.recorded.links)[0].clone();
    back.append(&data("reply"), &[]).unwrap();
    until(|| *lock(&a.recorded.frames) == [data("reply")]).await;
    assert_eq!(a.closed() + b.closed(), 0);
}

pub(super) fn control(text: &str) -> Vec<u8> {
    [&[WIRE, 10], text.as_bytes()].concat()
}

pub(super) fn data(text: &str) -> Vec<u8> {
    [&[WIRE, 100], text.as_bytes()].concat()
}

#[track_caller]
pub(super) fn until(mut done: impl FnMut() -> bool) -> impl Future<Output = ()> {
    let asked = std::panic::Location::caller();
    async move {
        let start = Instant::now();
        while !done() {
            assert!(
                start.elapsed() < Duration::from_secs(30),
                "the condition isn't met after 30 s: {asked}"
            );
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

/// Links `a` to `b` through a proxy that records the traffic from `a`, and sends `count` secret
/// frames. Checks that the recording has more than `least` bytes and reveals no secret. If `flip_at`
/// is set, the proxy flips a bit in the byte at that offset, and `b` must notice.
#[cfg(any(feature = "noise", feature = "tls"))]
pub(super) async fn assert_traffic_is_protected(
    a: TestNest,
    b: TestNest,
    count: usize,
    flip_at: Option<usize>,
    least: usize,
) {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (proxy_address, to) = (listener.local_addr().unwrap().to_string(), b.address.clone());
    let relay = tokio::spawn(async move {
        let (mut near, _) = listener.accept().await.unwrap();
        let mut far = tokio::net::TcpStream::connect(to).await.unwrap();
        let (mut recorded, mut some, mut more) = (Vec::new(), vec![0; 5000], vec![0; 5000]);
        loop {
            tokio::select! {
                n = near.read(&mut some) => {
                    let Ok(n @ 1..) = n else { return recorded };
                    let at = recorded.len();
                    recorded.extend_from_slice(&some[..n]);
                    if let Some(byte) = flip_at.filter(|byte| (at..at + n).contains(byte)) {
                        some[byte - at] ^= 1;
                    }
                    let _ = far.write_all(&some[..n]).await;
                }
                n = far.read(&mut more) => {
                    let Ok(n @ 1..) = n else { return recorded };
                    let _ = near.write_all(&more[..n]).await;
                }
            }
        }
    });
    a.links.dial(proxy_address);
    until(|| a.opened() == 1 && b.opened() == 1).await;
    let secrets: Vec<_> = (0..count).map(|n| control(&format!("a secret of birds {n}"))).collect();
    secrets.iter().for_each(|secret| a.links.send(b.id, secret));
    if flip_at.is_some() {
        until(|| b.closed() == 1).await;
        let bad = |e: &Event| matches!(e, Event::BadFrame { from: Some(_), .. });
        assert!(b.events().iter().any(bad), "{:?}", b.events());
        assert!(secrets.starts_with(&b.frames()) && b.frames().len() < count);
    } else {
        until(|| b.frames() == secrets).await;
    }
    drop((a, b));
    let recorded = relay.await.unwrap();
    assert!(recorded.len() > least);
    for secret in [&b"secret"[..], b"canaries", b"magic"] {
        assert!(!recorded.windows(secret.len()).any(|some| some == secret), "a secret is readable");
    }
}

/// Makes `a` dial a server that replies with these bytes instead of a handshake. Returns the error
/// that operators see.
pub(super) async fn answered(a: TestNest, answer: &[u8]) -> String {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    a.links.dial(listener.local_addr().unwrap().to_string());
    let (mut stream, _) = listener.accept().await.unwrap();
    assert!(stream.read(&mut [0; 2000]).await.unwrap() > 0, "the nest speaks first");
    stream.write_all(answer).await.unwrap();
    until(|| a.failed().is_some()).await;
    a.failed().unwrap_or_default()
}

/// Replies from servers that aren't nests, each with a substring of the expected error.
pub(super) const FOREIGN: [(&[u8], &str); 5] = [
    (b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n", "this port speaks HTTP"),
    (b"<html><head><title>400 Bad Request</title></head></html>", "this port speaks HTTP"),
    (b"SSH-2.0-OpenSSH_9.6\r\n", "doesn't speak Flock's protocol"),
    (b"220 mail.example ESMTP ready\r\n", "doesn't speak Flock's protocol"),
    (b"-ERR unknown command\r\n", "doesn't speak Flock's protocol"),
];

/// Sends frames from `a` to `b` until the buffers are full, and closes the link. The link then
/// returns its unsent frames. Checks that `b` received none of these, because a retry would deliver
/// them twice.
pub(super) async fn no_frame_is_both_delivered_and_returned(a: TestNest, b: TestNest) {
    let link = a.data_link(&b);
    link.append(&data("opens the link"), &[]).unwrap();
    until(|| lock(&b.recorded.frames).len() == 1).await;
    b.links.partition.cut([a.name.to_string()]);
    let (mut sent, mut rejected) = (0_u32, 0);
    while rejected < 20 {
        if sent == 10 {
            until(|| a.links.written.read()[1] > 30_000).await;
            a.links.partition.cut([b.name.to_string()]);
        }
        let body = [&sent.to_le_bytes()[..], &[0; 3000]].concat();
        if link.append(&data(""), &body).is_ok() {
            (sent, rejected) = (sent + 1, 0);
        } else {
            rejected += 1;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    a.knows(&[&a]);
    b.links.partition.heal();
    until(|| lock(&b.recorded.closed).len() == 1).await;
    let number = |bytes: &[u8]| u32::from_le_bytes(*bytes.first_chunk().unwrap());
    let delivered = lock(&b.recorded.frames).last().map(|frame| number(&frame[2..])).unwrap();
    let returned = number(&lock(&a.recorded.closed)[0][6..]);
    assert!(delivered < returned && returned < sent, "{delivered}, {returned}, {sent}");
}
