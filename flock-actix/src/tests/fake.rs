//! Test doubles for a nest's core (its state machine) and for links.

use std::collections::HashMap;
use std::future::Future;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use actix::{AsyncContext, Context, System};
use bytes::Bytes;
use flock_proto::{
    BirdName, EndWhy, Event, Fence, Input, Member, NestId, NestName, NestState, Route, SpeciesId,
    Suspension, Via, View, Why,
};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::base::codec;
use crate::base::error::CallError;
use crate::base::runtime::clock::Clock;
use crate::base::runtime::host::Host;
use crate::base::runtime::lock;
use crate::base::runtime::threads::Threads;
use crate::cluster::control::core_handle::Core;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::commands::Command;
use crate::cluster::memory::messages::MessageBudget;

use crate::cluster::delivery::orders::HatchOrder;
use crate::cluster::delivery::settings::Settings;
use crate::cluster::delivery::species::Species;
use crate::cluster::transport::interface::{
    DataLink, DataSink, LinkError, LinkId, Links, NestHandle, Undelivered,
};
use crate::engine::bird::Bird;
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::flock::Flock;
use crate::engine::flock::parts::NestParts;
use crate::engine::flock::services::NestServices;
use crate::engine::supervision::bird_supervisor::{self, start_supervisors};
use crate::tests::birds::{self, Plan, Probe};

/// A timeout so long that only a hang reaches it.
pub(super) const PATIENCE: Duration = Duration::from_secs(20);

/// The wire name of a species whose instances can't start.
pub(super) const NEVER_BEGINS: &str = "never-begins";

/// The fake core's route lookup for a bird name. If it returns `None`, the calls keep waiting.
pub(super) type Answers = Box<dyn Fn(&BirdName) -> Option<Route> + Send>;

/// A fake of the nest's state machine. Records its inputs, and answers route lookups
/// (`Input::Wanted`) immediately.
pub(super) struct FakeCore {
    inputs: Mutex<Vec<Input>>,
    batch_sizes: Mutex<Vec<usize>>,
    events: Mutex<Vec<Event>>,
    changed: Notify,
    plane: OnceLock<Weak<DataPlane>>,
    answers: Mutex<Answers>,
    pub(super) is_behind: AtomicBool,
}

impl NestHandle for FakeCore {
    fn submit(&self, input: Input) {
        if let Input::Wanted { name } = &input {
            let answer = (lock(&self.answers))(name);
            if let (Some(route), Some(plane)) = (answer, self.plane.get().and_then(Weak::upgrade)) {
                plane.route(name, route);
            }
        }
        lock(&self.inputs).push(input);
        self.changed.notify_waiters();
    }

    fn submit_all(&self, inputs: Vec<Input>) {
        lock(&self.batch_sizes).push(inputs.len());
        inputs.into_iter().for_each(|input| self.submit(input));
    }

    fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Relaxed)
    }

    fn event(&self, event: Event) {
        lock(&self.events).push(event);
        self.changed.notify_waiters();
    }
}

/// A data plane with a worker thread of its own.
pub(crate) struct Plane {
    pub(crate) plane: Arc<DataPlane>,
    pub(super) core: Arc<FakeCore>,
    pub(super) links: Arc<MemLinks>,
    /// Closes the data plane and ends its threads when it is dropped.
    flock: Flock,
}

/// The settings of a nest whose mailboxes take this many bytes.
pub(super) fn with_mailboxes_of(bytes: usize) -> Settings {
    Settings { messages: MessageBudget::new(bytes), ..settings() }
}

pub(super) fn settings() -> Settings {
    Settings {
        restarts: 2,
        drain_timeout: Duration::from_secs(2),
        // The deadline is long, so that tests still pass if the machine is suspended for a few
        // seconds.
        call_deadline: PATIENCE,
        ..Settings::default()
    }
}

pub(crate) fn alone() -> Plane {
    with_settings(settings())
}

/// A nest on which one [`Probe`] without faults runs.
pub(super) async fn lone_probe(name: &str) -> (Plane, BirdRef<Probe>) {
    let nest = alone();
    let probe = nest.start::<Probe>(name, Plan::default()).await;
    (nest, probe)
}

pub(super) fn with_settings(settings: Settings) -> Plane {
    planes(1, settings).remove(0)
}

/// Creates `count` nests with ids starting at 1. Each nest has links to all others.
pub(super) fn planes(count: u64, settings: Settings) -> Vec<Plane> {
    crate::base::runtime::panics::record_locations();
    let net = Arc::new(MemNet::default());
    let ids: Vec<_> = (1..=count).map(NestId).collect();
    ids.iter().map(|&me| plane(me, &ids, &net, settings.clone())).collect()
}

pub(super) fn view(me: NestId, nests: &[NestId], via: impl Fn(NestId) -> Via) -> Arc<View> {
    let members = nests.iter().map(|&id| Member {
        id,
        name: nest_name(id),
        address: "".into(),
        state: NestState::Up,
        weight: 1,
        due: 0,
        profile: Default::default(),
        via: if id == me { Via::Me } else { via(id) },
    });
    Arc::new(View::new(me, members.collect()))
}

fn nest_name(id: NestId) -> NestName {
    NestName::new(&format!("nest-{}", id.0)).expect("a valid name")
}

fn plane(me: NestId, nests: &[NestId], net: &Arc<MemNet>, settings: Settings) -> Plane {
    let core = Arc::new(FakeCore {
        inputs: Mutex::default(),
        batch_sizes: Mutex::default(),
        events: Mutex::default(),
        changed: Notify::new(),
        plane: OnceLock::new(),
        answers: Mutex::new(Box::new(|_| Some(Route::NoSuchBird))),
        is_behind: AtomicBool::new(false),
    });
    let (mut species, mut launchers) = birds::all_species();
    let never_begins = Species { name: NEVER_BEGINS, ..bird_supervisor::species::<birds::Shy>() };
    species.insert(SpeciesId::of(NEVER_BEGINS), never_begins);
    launchers.0.insert(SpeciesId::of(NEVER_BEGINS), |_, _| panic!("no instance can start"));
    let view = view(me, nests, |_| Via::Link);
    let services = Box::new(NestServices::default());
    let plane = DataPlane::new(
        nest_name(me),
        view,
        species,
        settings,
        Clock::new(),
        core.clone(),
        services,
    );
    let _ = core.plane.set(Arc::downgrade(&plane));
    let flock = flock_around(&plane);
    start_supervisors(&flock, &launchers);
    let links = Arc::new(MemLinks { me, net: net.clone(), links: Mutex::default() });
    let _ = plane.links.set(links.clone());
    let (to, mut from) = mpsc::unbounded_channel::<(Arc<dyn DataLink>, Vec<u8>)>();
    lock(&net.readers).insert(me, to);
    let sink = plane.clone();
    actix_rt::spawn(async move {
        while let Some((link, frame)) = from.recv().await {
            sink.on_frame(&link, &frame);
        }
    });
    actix_rt::spawn(plane.sweep_forever());
    Plane { plane, core, links, flock }
}

/// The handle that the birds get. It has real threads, but nothing answers its requests.
fn flock_around(plane: &Arc<DataPlane>) -> Flock {
    let start = || System::new().block_on(Threads::start(&Host::default(), "fake", 1));
    let threads = std::thread::spawn(start).join().expect("no panic").expect("the threads start");
    Flock::new(NestParts {
        core: Arc::new(Core::new(Context::new().address(), Clock::new(), Arc::default())),
        plane: plane.clone(),
        storage: None,
        links: Weak::new(),
        router: crate::engine::calls::router::mailbox::start(&threads),
        threads: Arc::new(threads),
        address: None,
        leave: Default::default(),
        #[cfg(feature = "http")]
        site: Arc::new(NoSite),
        server: watch::Sender::new(()),
    })
}

#[cfg(feature = "http")]
struct NoSite;

#[cfg(feature = "http")]
impl crate::engine::flock::parts::HttpSite for NoSite {
    fn address(&self) -> Option<std::net::SocketAddr> {
        None
    }

    fn mount(self: Arc<Self>, _: Flock, path: &str) -> actix_web::Scope {
        actix_web::Scope::new(path)
    }
}

pub(super) fn name_of(plane: &Plane, owner: u64, stem: &str) -> BirdName {
    let view = plane.plane.view();
    (0..)
        .map(|n| name(&format!("{stem}-{n}")))
        .find(|name| view.owner(name.hash64()) == Some(NestId(owner)))
        .expect("every nest owns some names")
}

pub(crate) fn name(text: &str) -> BirdName {
    BirdName::new(text).expect("a valid name")
}

impl Plane {
    pub(super) fn order<B: Bird>(&self, name: &str, args: &B::Args, fence: u64) -> HatchOrder {
        HatchOrder {
            name: crate::tests::fake::name(name),
            fence: Fence(fence),
            species: SpeciesId::of(B::SPECIES),
            args: Bytes::from(codec::encode_plainly(args).expect("encodable")),
            why: Why::Start,
            crashes: Vec::new(),
            snapshot: None,
            merges: Vec::new(),
            origin: None,
        }
    }

    /// Hatches a bird with the fencing token 1, and waits until it runs.
    pub(super) async fn start<B: Bird>(&self, name: &str, args: B::Args) -> BirdRef<B> {
        self.plane.instances().hatch(self.order::<B>(name, &args, 1));
        self.hatched(name, 1).await;
        self.bird(name)
    }

    pub(super) fn hatch_probe(&self, bird: &str, plan: &Plan, fence: u64, why: Why) {
        self.plane.instances().hatch(HatchOrder { why, ..self.order::<Probe>(bird, plan, fence) });
    }

    pub(super) fn stop(&self, bird: &str) {
        self.plane.instances().end(&name(bird), Fence(1), EndWhy::Stopped);
    }

    pub(super) fn depart(&self, bird: &str) {
        let command = Command::Depart(Suspension::Heal);
        self.plane.instances().send_command(&name(bird), Fence(1), command);
    }

    pub(super) async fn on_bird_thread<R: Send + 'static>(
        &self,
        task: impl Future<Output = R> + Send + 'static,
    ) -> R {
        let (done, result) = oneshot::channel();
        assert!(self.flock.arbiters()[0].spawn(async move { drop(done.send(task.await)) }));
        tokio::time::timeout(PATIENCE, result)
            .await
            .expect("it ends before the timeout")
            .expect("no panic")
    }

    pub(super) fn bird<B>(&self, name: &str) -> BirdRef<B> {
        BirdRef::new(crate::tests::fake::name(name), Some(self.plane.clone()))
    }

    pub(super) fn answer_wanted(
        &self,
        answers: impl Fn(&BirdName) -> Option<Route> + Send + 'static,
    ) {
        *lock(&self.core.answers) = Box::new(answers);
    }

    pub(super) async fn hatched(&self, bird: &str, with: u64) {
        self.wait_for_input(|input| match input {
            Input::Hatched { name, fence } if name.as_str() == bird && fence.0 == with => Some(()),
            _ => None,
        })
        .await;
    }

    pub(super) async fn hatch_failed(&self, bird: &str) -> String {
        self.wait_for_input(|input| match input {
            Input::HatchFailed { name, reason, .. } if name.as_str() == bird => {
                Some(reason.clone())
            }
            _ => None,
        })
        .await
    }

    pub(super) async fn ended(&self, bird: &str) {
        self.wait_for_input(|input| match input {
            Input::Ended { name, .. } if name.as_str() == bird => Some(()),
            _ => None,
        })
        .await;
    }

    pub(super) async fn wait_for_input<R>(&self, pick: impl FnMut(&Input) -> Option<R>) -> R {
        self.wait(|core| &core.inputs, pick).await
    }

    pub(super) async fn event<R>(&self, pick: impl FnMut(&Event) -> Option<R>) -> R {
        self.wait(|core| &core.events, pick).await
    }

    async fn wait<T: 'static, R>(
        &self,
        list: fn(&FakeCore) -> &Mutex<Vec<T>>,
        mut pick: impl FnMut(&T) -> Option<R>,
    ) -> R {
        let found = async {
            loop {
                let changed = self.core.changed.notified();
                let mut changed = std::pin::pin!(changed);
                changed.as_mut().enable();
                if let Some(found) = lock(list(&self.core)).iter().find_map(&mut pick) {
                    return found;
                }
                changed.await;
            }
        };
        tokio::time::timeout(PATIENCE, found)
            .await
            .expect("the core is notified before the timeout")
    }

    pub(super) fn count(&self, mut which: impl FnMut(&Input) -> bool) -> usize {
        lock(&self.core.inputs).iter().filter(|input| which(input)).count()
    }

    /// Applies `pick` to all inputs so far, in order, and returns the results that are `Some`.
    pub(super) fn all<R>(&self, pick: impl FnMut(&Input) -> Option<R>) -> Vec<R> {
        lock(&self.core.inputs).iter().filter_map(pick).collect()
    }

    pub(super) fn batch_sizes(&self) -> Vec<usize> {
        lock(&self.core.batch_sizes).clone()
    }

    pub(super) fn events(&self) -> Vec<Event> {
        lock(&self.core.events).clone()
    }

    pub(super) fn crashes(&self, name: &str) -> usize {
        let of =
            |event: &&Event| matches!(event, Event::Crashed { bird, .. } if bird.as_str() == name);
        lock(&self.core.events).iter().filter(of).count()
    }
}

pub(super) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let found = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(PATIENCE, found)
        .await
        .unwrap_or_else(|_| panic!("this never happened: {what}"));
}

/// Delivers frames to a nest, each with the link that it arrived over.
type Reader = mpsc::UnboundedSender<(Arc<dyn DataLink>, Vec<u8>)>;

/// An in-memory network that connects all nests of a test.
#[derive(Default)]
pub(super) struct MemNet {
    readers: Mutex<HashMap<NestId, Reader>>,
}

pub(super) struct MemLinks {
    me: NestId,
    net: Arc<MemNet>,
    links: Mutex<HashMap<NestId, Arc<MemLink>>>,
}

impl MemLinks {
    pub(super) fn to(&self, to: u64) -> Arc<MemLink> {
        lock(&self.links)
            .entry(NestId(to))
            .or_insert_with(|| MemLink::pair(self.me, NestId(to), &self.net))
            .clone()
    }

    /// Ends the link to a nest. A new link opens when the next message is sent there.
    pub(super) fn cut(&self, plane: &Plane, to: u64) {
        self.cut_while(plane, to, || {});
    }

    /// Runs `meanwhile` when the link is closed, but hasn't returned its unsent frames.
    pub(super) fn cut_while(&self, plane: &Plane, to: u64, meanwhile: impl Fn()) {
        let link = self.to(to);
        let held = link.close();
        meanwhile();
        let framed = |frame: &Vec<u8>| [&(frame.len() as u32).to_le_bytes()[..], frame].concat();
        let unsent = held.iter().flat_map(framed).collect();
        let link: Arc<dyn DataLink> = link;
        plane.plane.on_closed(&link, &Undelivered { unsent, ..Undelivered::default() });
        lock(&self.links).remove(&NestId(to));
    }
}

impl Links for MemLinks {
    fn data(&self, to: NestId, _bird: Option<u64>) -> Option<Arc<dyn DataLink>> {
        Some(self.to(to.0))
    }

    fn dialled_to(&self, to: NestId, _bird: Option<u64>) -> Vec<Arc<dyn DataLink>> {
        lock(&self.links)
            .get(&to)
            .map(|link| link.clone() as Arc<dyn DataLink>)
            .into_iter()
            .collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Open,
    /// The link accepts frames, but keeps them in its buffer instead of delivering them.
    Held,
    Full,
    Closed,
}

#[derive(Debug)]
pub(super) struct MemLink {
    id: LinkId,
    peer: NestId,
    state: Mutex<(Mode, Vec<Vec<u8>>)>,
    reader: Reader,
    other: OnceLock<Weak<Self>>,
    /// Keeps the other end of the link alive. Only set on the dialling end.
    far: OnceLock<Arc<Self>>,
}

impl MemLink {
    fn pair(from: NestId, to: NestId, net: &MemNet) -> Arc<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let readers = lock(&net.readers);
        let end = |peer: NestId| {
            Arc::new(Self {
                id: LinkId(NEXT.fetch_add(1, Ordering::Relaxed)),
                peer,
                state: Mutex::new((Mode::Open, Vec::new())),
                reader: readers.get(&peer).cloned().unwrap_or_else(|| mpsc::unbounded_channel().0),
                other: OnceLock::new(),
                far: OnceLock::new(),
            })
        };
        let (near, far) = (end(to), end(from));
        let _ = near.other.set(Arc::downgrade(&far));
        let _ = far.other.set(Arc::downgrade(&near));
        let _ = near.far.set(far);
        near
    }

    pub(super) fn set(&self, mode: Mode) {
        let mut state = lock(&self.state);
        state.0 = mode;
        if mode == Mode::Open {
            for frame in std::mem::take(&mut state.1) {
                self.write(frame);
            }
        }
    }

    /// The other end of this link, which the peer uses to send its answers.
    pub(super) fn far_end(&self) -> Arc<Self> {
        self.other.get().and_then(Weak::upgrade).expect("the near end keeps it alive")
    }

    pub(super) fn held(&self) -> usize {
        lock(&self.state).1.len()
    }

    fn close(&self) -> Vec<Vec<u8>> {
        let mut state = lock(&self.state);
        state.0 = Mode::Closed;
        std::mem::take(&mut state.1)
    }

    fn write(&self, frame: Vec<u8>) {
        if let Some(other) = self.other.get().and_then(Weak::upgrade) {
            let _ = self.reader.send((other, frame));
        }
    }
}

impl DataLink for MemLink {
    fn id(&self) -> LinkId {
        self.id
    }

    fn peer(&self) -> NestId {
        self.peer
    }

    fn append_with_hint(&self, _: u32, head: &[u8], body: &[u8]) -> Result<(), LinkError> {
        let frame = [head, body].concat();
        let mut state = lock(&self.state);
        match state.0 {
            Mode::Open => self.write(frame),
            Mode::Held => state.1.push(frame),
            Mode::Full => return Err(LinkError::Full),
            Mode::Closed => return Err(LinkError::Closed),
        }
        Ok(())
    }

    fn is_over_high_water(&self) -> bool {
        lock(&self.state).0 == Mode::Full
    }
}

/// Checks that the first calls get their answers, and all others `Overloaded`. Returns the number of answers.
pub(super) async fn answered_before_the_refusals(
    calls: Vec<impl Future<Output = Result<u64, CallError>>>,
) -> u64 {
    let outcomes = futures_util::future::join_all(calls).await;
    let (answered, refused) = outcomes.split_at(outcomes.partition_point(Result::is_ok));
    assert!(answered.len() > 1 && answered.iter().all(Result::is_ok), "{outcomes:?}");
    assert!(
        !refused.is_empty() && refused.iter().all(|it| *it == Err(CallError::Overloaded)),
        "{outcomes:?}"
    );
    answered.len() as u64
}
