//! What is measured, and against which baseline.
//!
//! Names have no commas, because `--only` splits its texts there. Sizes and shapes differ from
//! those of `peers`, so that tuning for one bench doesn't flatter the other.

use std::sync::Arc;

use actix::Actor as _;
use flock_actix::BirdRef;
use tokio::runtime::Handle;

use super::birds::{Mirror, Relay, groups};
use super::lives::{Life, MOVERS};
use super::messages::{Load, StartMembers, StartPlainActor};
use super::nests::{FAR, NEAR, Pair, Stage, placed_by_hash, plain_mirror, unused_name};
use super::ways::{CallWay, CastWay, Way};
use super::work::{Callers, Step, Work};

pub(super) struct Row {
    pub(super) name: String,
    /// The name of the row that this one is compared with. Empty if there is none.
    pub(super) baseline: String,
    pub(super) callers: Callers,
    pub(super) work: Work,
}

#[derive(Clone, Copy)]
struct Size {
    name: &'static str,
    bytes: usize,
    in_flight: usize,
}

const SMALL: Size = Size { name: "200 B", bytes: 200, in_flight: 256 };
const MEDIUM: Size = Size { name: "10 kB", bytes: 10_000, in_flight: 128 };
const LARGE: Size = Size { name: "700 kB", bytes: 700_000, in_flight: 4 };

const CALL: &str = "call";
const LONE: &str = "lone call";
const CAST: &str = "cast";

/// What the rows of one shape of payload have in common.
#[derive(Clone)]
struct Shape {
    /// Ends the name of each row.
    name: String,
    load: Load,
    callers: Callers,
}

impl Shape {
    fn new(name: &str, load: Load, in_flight: usize) -> Self {
        Self { name: name.to_owned(), load, callers: Callers { in_flight, tokio: None } }
    }

    fn text(size: Size) -> Self {
        Self::new(size.name, Load::text(size.bytes), size.in_flight)
    }

    fn on_tokio(&self, tokio: &Handle) -> Self {
        let callers = Callers { tokio: Some(tokio.clone()), ..self.callers };
        Self { name: format!("{} from tokio", self.name), load: self.load.clone(), callers }
    }

    /// The name of a row, such as `call far BirdRef 200 B`.
    fn row(&self, kind: &str, target: &str) -> String {
        format!("{kind} {target} {}", self.name)
    }
}

/// An interface, with the actor that it reaches.
struct Target {
    name: &'static str,
    way: Way,
    /// A bird in the actor's process.
    counter: BirdRef<Mirror>,
}

impl Target {
    fn new(name: &'static str, way: Way, counter: &BirdRef<Mirror>) -> Self {
        Self { name, way, counter: counter.clone() }
    }
}

struct Targets {
    plain: Target,
    near: Target,
    near_router: Target,
    far: Target,
    far_router: Target,
    recipient: Target,
    keyless: Target,
}

impl Targets {
    async fn start(stage: &Stage) -> anyhow::Result<Self> {
        let (Pair { flock, near, far, .. }, keyless) = (&stage.keyed, &stage.keyless.far);
        let recipients = far.send(StartPlainActor).await?;
        Ok(Self {
            plain: Target::new("plain actix", Way::Plain(plain_mirror(&stage.arbiter)), near),
            near: Target::new("near BirdRef", Way::Bird(near.clone()), near),
            near_router: Target::new(
                "near Router",
                Way::Router(flock.router(), near.clone()),
                near,
            ),
            far: Target::new("far BirdRef", Way::Bird(far.clone()), far),
            far_router: Target::new("far Router", Way::Router(flock.router(), far.clone()), far),
            recipient: Target::new("far Recipient", Way::Recipient(recipients), far),
            keyless: Target::new("far keyless BirdRef", Way::Bird(keyless.clone()), keyless),
        })
    }
}

/// All rows, with their actors started.
pub(super) async fn all(stage: &Stage, tokio: &Handle) -> anyhow::Result<Vec<Row>> {
    let mut rows = Rows(Vec::new());
    let to = Targets::start(stage).await?;
    rows.interfaces(&to, tokio);
    rows.sizes(&to, tokio);
    rows.structs(&to);
    rows.lookups(&to, &stage.keyed).await?;
    rows.relays(&to, stage).await?;
    rows.groups(&to, stage).await?;
    rows.lives(&to, stage);
    let is_known = |name: &str| name.is_empty() || rows.0.iter().any(|row| row.name == name);
    if let Some(row) = rows.0.iter().find(|row| !is_known(&row.baseline)) {
        anyhow::bail!("the baseline of {} is missing: {}", row.name, row.baseline);
    }
    Ok(rows.0)
}

struct Rows(Vec<Row>);

impl Rows {
    /// Each interface with small messages, from each kind of thread.
    fn interfaces(&mut self, to: &Targets, tokio: &Handle) {
        let small = Shape::text(SMALL);
        let from_tokio = small.on_tokio(tokio);
        let compared = [
            (&to.plain, None),
            (&to.near, Some(&to.plain)),
            (&to.near_router, Some(&to.plain)),
            (&to.far, Some(&to.plain)),
            (&to.far_router, Some(&to.far)),
            (&to.recipient, Some(&to.far)),
        ];
        for kind in [CALL, LONE, CAST] {
            for (target, baseline) in compared {
                let baseline = baseline.map(|it| small.row(kind, it.name)).unwrap_or_default();
                self.send(kind, target, &small, &baseline);
                self.send(kind, target, &from_tokio, &small.row(kind, target.name));
            }
            self.send(kind, &to.keyless, &small, &small.row(kind, to.far.name));
        }
    }

    /// Larger texts, and lists of bytes.
    fn sizes(&mut self, to: &Targets, tokio: &Handle) {
        for size in [SMALL, MEDIUM, LARGE] {
            let text = Shape::text(size);
            let codec = self.codec(&text, "");
            let call = text.row(CALL, to.far.name);
            if size.bytes > SMALL.bytes {
                self.send(CALL, &to.far, &text, &codec);
                self.send(CAST, &to.far, &text, &call);
                for kind in [CALL, CAST] {
                    for target in [&to.far_router, &to.recipient, &to.keyless] {
                        self.send(kind, target, &text, &text.row(kind, to.far.name));
                    }
                }
                self.send(CALL, &to.far, &text.on_tokio(tokio), &call);
            }
            let name = format!("{} Vec<u8>", size.name);
            let list = Shape::new(&name, Load::bytes(size.bytes), size.in_flight);
            self.codec(&list, &codec);
            self.send(CALL, &to.far, &list, &call);
            self.send(CALL, &to.recipient, &list, &list.row(CALL, to.far.name));
        }
    }

    fn structs(&mut self, to: &Targets) {
        let orders = Shape::new("300 nested structs", Load::orders(300), 16);
        let codec = self.codec(&orders, "");
        let call = orders.row(CALL, to.far.name);
        self.send(CALL, &to.far, &orders, &codec);
        self.send(CALL, &to.far_router, &orders, &call);
        self.send(CALL, &to.recipient, &orders, &call);
        self.send(CAST, &to.far, &orders, &call);
        self.send(CALL, &to.plain, &orders, "");
        self.send(CALL, &to.near, &orders, &orders.row(CALL, to.plain.name));
    }

    /// Birds that take more work to find.
    async fn lookups(
        &mut self,
        to: &Targets,
        Pair { flock, far, .. }: &Pair,
    ) -> anyhow::Result<()> {
        // By its hash, this name belongs on the near nest.
        let name = placed_by_hash(flock, std::process::id()).await?.name().to_string();
        flock.stop(&name).await?;
        let labelled = CallWay::Actor(Way::Bird(flock.start::<Mirror>(&name, ()).on(FAR).await?));
        for kind in [CALL, LONE] {
            self.small_call(kind, "far bird placed by label", labelled.clone(), to.far.name);
        }
        let by_name = CallWay::ByName(flock.clone(), far.name().to_string());
        self.small_call(CALL, "far bird found by name", by_name, to.far.name);
        Ok(())
    }

    /// An actor that calls an actor.
    async fn relays(&mut self, to: &Targets, stage: &Stage) -> anyhow::Result<()> {
        const PLAIN: &str = "plain actix relay";
        let Pair { flock, near, far, .. } = &stage.keyed;
        let next = plain_mirror(&stage.arbiter);
        let plain = Relay::start_in_arbiter(&stage.arbiter, |_| Relay::ToPlain(next));
        self.small_call(CALL, PLAIN, CallWay::PlainRelay(plain), to.plain.name);
        for (name, label, next, baseline) in [
            ("near relay to near bird", NEAR, near, PLAIN),
            ("near relay to far bird", NEAR, far, to.far.name),
            ("far relay to far bird", FAR, far, to.far.name),
        ] {
            let next = next.name().to_string();
            let relay = flock.start::<Relay>(&unused_name(), next).on(label).await?;
            self.small_call(CALL, name, CallWay::Relay(relay), baseline);
        }
        Ok(())
    }

    async fn groups(&mut self, to: &Targets, stage: &Stage) -> anyhow::Result<()> {
        let Pair { flock, near, far, .. } = &stage.keyed;
        for size in [1, 700] {
            far.send(StartMembers(size)).await?.map_err(anyhow::Error::msg)?;
            let (pings, group) = groups(flock, size)?;
            let members = group.members().await?;
            anyhow::ensure!(members.len() as u64 == size, "the group lacks members");
            let broadcast = CastWay::Broadcast { group, members };
            let list = CastWay::List((0..size).map(|_| plain_mirror(&stage.arbiter)).collect());
            let target = format!("far group of {size}");
            for mut text in [SMALL, MEDIUM].map(Shape::text) {
                let mut baseline = text.row(CAST, to.far.name);
                if size > 1 {
                    text.callers.in_flight = 4;
                    baseline = text.row("broadcast", &format!("plain actix list of {size}"));
                    self.casts(baseline.clone(), list.clone(), near, &text, "");
                }
                self.casts(
                    text.row("broadcast", &target),
                    broadcast.clone(),
                    far,
                    &text,
                    &baseline,
                );
            }
            for kind in [CALL, LONE] {
                let way = CallWay::OneOf(pings.clone());
                self.small_call(kind, &format!("one of {target}"), way, to.far.name);
            }
        }
        Ok(())
    }

    fn lives(&mut self, to: &Targets, stage: &Stage) {
        const PLAIN: &str = "start and stop plain actix";
        const BULK: usize = 4000;
        let flock = &stage.keyed.flock;
        for (lone, in_flight) in [("", SMALL.in_flight), ("lone ", 1)] {
            let callers = Callers { in_flight, tokio: None };
            let plain = format!("{lone}{PLAIN}");
            self.steps(
                plain.clone(),
                "",
                callers.clone(),
                Step::Life(Life::Plain(stage.arbiter.clone())),
            );
            for (name, life) in [
                ("start and stop", Life::ByHash(flock.clone())),
                ("start and stop by label", Life::ByLabel(flock.clone())),
                ("first call on demand", Life::OnDemand(flock.clone())),
            ] {
                self.steps(format!("{lone}{name}"), &plain, callers.clone(), Step::Life(life));
            }
        }
        let one = || Callers { in_flight: 1, tokio: None };
        self.add(format!("start_many and stop_many of {BULK}"), PLAIN, one(), Work::Bulk(BULK));
        for size in [SMALL, MEDIUM] {
            let name = format!("move at a leave of {MOVERS} birds {}", size.name);
            let call = Shape::text(size).row(CALL, to.far.name);
            self.add(name, &call, one(), Work::Leave(size.bytes));
        }
    }

    fn send(&mut self, kind: &str, target: &Target, shape: &Shape, baseline: &str) {
        let way = target.way.clone();
        if kind == CAST {
            let name = shape.row(kind, target.name);
            self.casts(name, CastWay::Actor(way), &target.counter, shape, baseline);
        } else {
            self.call(kind, target.name, CallWay::Actor(way), shape, baseline);
        }
    }

    /// Adds small calls. Their baseline makes the same calls to the target named `compared`.
    fn small_call(&mut self, kind: &str, target: &str, way: CallWay, compared: &str) {
        let small = Shape::text(SMALL);
        self.call(kind, target, way, &small, &small.row(kind, compared));
    }

    fn call(&mut self, kind: &str, target: &str, way: CallWay, shape: &Shape, baseline: &str) {
        let mut callers = shape.callers.clone();
        if kind == LONE {
            callers.in_flight = 1;
        }
        self.steps(shape.row(kind, target), baseline, callers, Step::Call(way, shape.load.clone()));
    }

    fn casts(
        &mut self,
        name: String,
        way: CastWay,
        counter: &BirdRef<Mirror>,
        shape: &Shape,
        baseline: &str,
    ) {
        let step = Step::Window { way, load: shape.load.clone(), counter: counter.clone() };
        self.steps(name, baseline, shape.callers.clone(), step);
    }

    /// Returns the row's name.
    fn codec(&mut self, shape: &Shape, baseline: &str) -> String {
        let name = format!("rmp-serde {}", shape.name);
        let step = Step::Call(CallWay::Codec, shape.load.clone());
        self.steps(name.clone(), baseline, Callers { in_flight: 1, tokio: None }, step);
        name
    }

    fn steps(&mut self, name: String, baseline: &str, callers: Callers, step: Step) {
        self.add(name, baseline, callers, Work::Steps(Arc::new(step)));
    }

    fn add(&mut self, name: String, baseline: &str, callers: Callers, work: Work) {
        self.0.push(Row { name, baseline: baseline.to_owned(), callers, work });
    }
}
