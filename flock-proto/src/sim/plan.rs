//! Generates a random script from a seed: the requests of users, and the faults of machines and
//! networks.
//!
//! - `plan/settings.rs`: the settings of a script, and how long its faults last.
//! - `plan/small.rs`: short scripts for few nests and names.

mod settings;
mod small;

use std::time::Duration;

use crate::Rng;
use crate::sim::script::{Action, Line, Script};

/// The kind of a random scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Nests join and leave, links break, and processes freeze briefly. Two instances of a bird
    /// must never coexist, not even for a moment.
    Smooth,
    /// Like `Smooth`, and also crashes, partitions, long freezes and wrong clocks. Two instances of
    /// a bird may coexist until the flock has converged.
    Rough,
    /// Like `Smooth`, but a few birds move all the time. Meanwhile, links are slow or break, and
    /// birds end or crash.
    Restless,
    /// A nest is frozen for so long that the other nests declare it dead. When it resumes, users on
    /// both sides start the same birds before the views have merged.
    Thawing,
    /// Like `Smooth` or `Rough`. Calls start birds, which become idle and set reminders.
    Demand,
    /// Like `Smooth`, `Rough`, `Restless` or `Demand`. Nests run several builds of the program, and
    /// birds move from one to another.
    Builds,
    /// A dozen steps of any other kind, for few nests and names. Such a scenario is fast, and its
    /// steps all concern the same birds.
    Small,
}

/// The parameters of a random scenario.
#[derive(Clone, Copy, Debug)]
pub struct Story {
    /// The random seed, which determines the whole scenario.
    pub seed: u64,
    /// The kind of the scenario.
    pub kind: Kind,
    /// The number of nests at the beginning.
    pub nests: u32,
    /// The number of bird names. Use few, so that requests conflict.
    pub names: u32,
    /// The minimum duration in simulated seconds.
    pub seconds: u32,
}

impl Story {
    /// The scenario that a search runs for this kind and seed. The seed also draws its size.
    pub fn of(kind: Kind, seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ 0x0512_e0f5_7021_e500);
        let mut one_of = |sizes: &[u32]| rng.pick(sizes).copied().unwrap_or_default();
        let (nests, names) = match kind {
            Kind::Small => (one_of(&[2, 3, 3, 3, 3, 4]), one_of(&[1, 2])),
            _ => (one_of(&[2, 3, 4, 5, 5, 6, 7]), one_of(&[2, 8, 24, 24])),
        };
        let seconds = match kind {
            Kind::Small | Kind::Restless | Kind::Thawing => 30,
            Kind::Smooth | Kind::Rough | Kind::Builds => 120,
            Kind::Demand => 240,
        };
        Self { seed, kind, nests, names, seconds }
    }
}

/// Generates the script of a scenario. Unless it is `Small`, it runs for at least the requested
/// simulated time, and longer if the flock converges slowly.
pub fn plan(story: Story) -> Script {
    let mut rng = Rng::new(story.seed ^ 0x0b01_1d50_fa11_0000);
    if story.kind == Kind::Builds {
        let kinds = [Kind::Smooth, Kind::Rough, Kind::Restless, Kind::Demand];
        let kind = kinds[rng.below(4) as usize];
        let seconds = if kind == Kind::Restless { story.seconds.min(30) } else { story.seconds };
        return with_diversions(plan(Story { kind, seconds, ..story }));
    }
    if story.kind == Kind::Small {
        let script = Planner::new(story).small_script();
        return if rng.one_in(5) { with_diversions(script) } else { script };
    }
    let mut planner = Planner::new(story);
    planner.gather();
    // Each iteration adds at least 10 s of simulated time.
    for _ in 0..=story.seconds / 10 {
        match story.kind {
            Kind::Restless => planner.random_scenes(),
            Kind::Thawing => planner.thaw_scene(),
            _ => planner.random_steps(),
        }
    }
    planner.script
}

/// Adds a `Divert` step after half of the steps about a bird, as if its build couldn't decode a
/// message. Some of these birds have just lost their records, and some lose them as they move.
fn with_diversions(script: Script) -> Script {
    let mut rng = Rng::new(script.seed);
    let mut lines = Vec::new();
    for Line { action, mut then } in script.lines {
        let (name, within) = match action {
            Action::Start { name, .. }
            | Action::StartOrGet { name, .. }
            | Action::Call { name, .. } => (Some(name), 40_000),
            Action::Stop { name, .. } | Action::Idle { name } => (Some(name), 10_000),
            _ => (None, 0),
        };
        let mut last = action;
        if let Some(name) = name.filter(|_| rng.one_in(2)) {
            let stop = Action::Stop { host: rng.below(4) as u32, name };
            let end = if script.demand { Action::Idle { name } } else { stop };
            for next in std::iter::once(Action::Divert { name }).chain(rng.one_in(6).then_some(end))
            {
                let before = then.min(Duration::from_micros(rng.below(within)));
                lines.push(Line { action: std::mem::replace(&mut last, next), then: before });
                then -= before;
            }
        }
        lines.push(Line { action: last, then });
    }
    Script { builds: true, lines, ..script }
}

/// The number of names in scenarios in which birds move all the time. With so few names, many
/// requests conflict.
const FEW_NAMES: u32 = 8;

/// The number of birds that users start when a frozen nest resumes. At about one start per
/// millisecond, this is enough to keep users busy until the views have merged.
const THAW_NAMES: u32 = 300;

struct Planner {
    story: Story,
    rng: Rng,
    script: Script,
    /// An estimate of the number of hosts at this point of the script.
    hosts: u32,
    /// Whether machines are suspended and clocks corrected. This happens in a seventh of the
    /// scenarios with severe faults.
    sleepy: bool,
    /// Whether some links drop all frames silently. They do in a fifth of the scenarios.
    has_silent_links: bool,
}

impl Planner {
    fn new(story: Story) -> Self {
        let mut rng = Rng::new(story.seed ^ 0x5eed_5eed_5eed_5eed);
        let script = settings::draw(story, &mut rng);
        let sleepy = !script.smooth && rng.one_in(7);
        let has_silent_links = rng.one_in(5);
        Self { story, rng, script, hosts: 0, sleepy, has_silent_links }
    }

    /// Returns a time in milliseconds on either side of one of the nests' timeouts.
    fn span(&mut self) -> u32 {
        settings::span(&self.script, &mut self.rng)
    }

    fn below(&mut self, n: u32) -> u32 {
        self.rng.below(n.into()) as u32
    }

    fn then(&mut self, action: Action, ms: u32) {
        let then = Duration::from_micros(u64::from(ms) * 1000 + self.rng.below(1000));
        self.script.lines.push(Line { action, then });
    }

    /// Starts the first nests: one after the other, all at once, or as two flocks that merge later.
    fn gather(&mut self) {
        let nests = self.story.nests;
        let may_split = !self.script.smooth && self.story.kind != Kind::Thawing;
        let way = if may_split { self.below(6) } else { self.below(2) };
        match way {
            0 => self.then(Action::BootMany { count: nests }, 3_000),
            5 if nests > 2 => {
                // Start the nests in two halves that can't reach each other, so each forms its own
                // flock.
                let half = nests / 2;
                let mask = (1_u32 << half.min(20)) - 1;
                self.then(Action::BootMany { count: half }, 500);
                self.then(Action::Split { mask }, 10);
                self.then(Action::BootMany { count: nests - half }, 4_000);
            }
            _ => {
                for host in 0..nests {
                    let pause = self.below(20);
                    self.then(Action::Boot { host }, pause);
                }
            }
        }
        self.hosts = nests;
        let pause = self.below(4_000);
        self.then(Action::Rest {}, pause);
    }

    fn thaw_scene(&mut self) {
        let (frozen, ms, lag) = (self.host(), 6_000 + self.span(), 1 + self.below(20));
        let other = (frozen + 1) % self.hosts;
        self.then(Action::FreezeLong { host: frozen, ms }, ms);
        for name in 0..THAW_NAMES {
            self.then(Action::Start { host: other, name }, 0);
            if let Some(name) = name.checked_sub(lag) {
                self.then(Action::Start { host: frozen, name }, 0);
            }
        }
        self.then(Action::Rest {}, 100);
    }

    fn host(&mut self) -> u32 {
        self.below(self.hosts)
    }

    fn name(&mut self) -> u32 {
        let few = if self.story.kind == Kind::Restless { FEW_NAMES } else { u32::MAX };
        self.below(self.story.names.min(few))
    }

    /// Returns a random pause in milliseconds. On average there is about one step per nest and
    /// second, with bursts and lulls.
    fn pause(&mut self) -> u32 {
        let nests = self.story.nests.max(1);
        match self.below(10) {
            0 => self.below(15_000 / nests + 1),
            1..=3 => self.below(1_500 / nests + 1),
            _ => self.below(75 / nests + 1),
        }
    }

    fn random_steps(&mut self) {
        let steps = self.story.nests * (2 + self.below(12));
        for _ in 0..steps {
            self.random_step();
        }
        self.then(Action::Rest {}, 100);
    }

    /// Sometimes adds a request to rebalance the flock, or a change of a nest's weight. Only for
    /// scenarios in which new nests wait before they take over birds.
    fn balance(&mut self) {
        let Script { passive, cool_ms, .. } = self.script;
        if (passive == 0 && cool_ms == 0) || !self.rng.one_in(24) {
            return;
        }
        let host = self.rng.below(self.hosts.into()) as u32;
        let weight = 1 + self.rng.below(3) as u32;
        let weigh = self.rng.one_in(3);
        let action =
            if weigh { Action::Weigh { host, weight } } else { Action::Rebalance { host } };
        let then = Duration::from_micros(self.rng.below(2_000));
        self.script.lines.push(Line { action, then });
    }

    /// Occasionally makes a link drop all frames silently.
    /// `Restless` scenarios never do: they already have so many delays that requests would time out
    /// before the dead link is detected.
    fn deafen_some_link(&mut self) {
        if self.has_silent_links && self.rng.one_in(20) {
            let (a, b) = (self.host(), self.host());
            self.script.lines.push(Line { action: Action::Deafen { a, b }, then: Duration::ZERO });
        }
    }

    /// In scenarios with birds on demand, often makes a bird idle or lets it set a reminder.
    fn rest_or_remind(&mut self) {
        while self.script.demand && self.rng.one_in(2) {
            let (name, ms, pause) = (self.name(), self.below(3_000), self.below(30));
            let is_idle = self.rng.below(3) > 0;
            self.then(
                if is_idle { Action::Idle { name } } else { Action::Remind { name, ms } },
                pause,
            );
        }
    }

    fn random_step(&mut self) {
        self.rest_or_remind();
        self.balance();
        self.deafen_some_link();
        let pause = self.pause();
        let host = self.host();
        let name = self.name();
        let action = match self.below(100) {
            0..=19 => Action::Start { host, name },
            20..=25 => Action::StartOrGet { host, name },
            26..=37 => Action::Stop { host, name },
            38..=61 => Action::Call { host, name },
            62..=67 => Action::Cast { host, name },
            68..=69 => Action::Revive { host, name },
            70..=74 => Action::Fall { host },
            75..=77 => Action::End { host },
            78..=79 => Action::Burst { host, name },
            _ => return self.fault(host, pause),
        };
        self.then(action, pause);
    }

    fn fault(&mut self, host: u32, pause: u32) {
        let (other, third) = (self.host(), self.below(100));
        let (a, b) = (host, other);
        match (self.script.smooth, third) {
            (_, 0..=17) => self.boot_some(pause),
            (_, 18..=29) => self.then(Action::Leave { host }, pause),
            (_, 30..=36) => {
                let ms = self.below(800);
                self.then(Action::Stall { a, b, ms }, pause);
            }
            (_, 37..=43) => self.then(Action::Break { a, b }, pause),
            (_, 44..=46) => self.then(Action::BreakHalf { a, b }, pause),
            (_, 47..=50) => {
                let ms = self.below(300);
                self.then(Action::Slow { a, b, ms }, pause);
            }
            (_, 51..=57) => {
                let ms = self.below(1_000);
                self.then(Action::Freeze { host, ms }, pause);
            }
            (_, 58..=65) => self.cut_pair(a, b),
            (_, 66..=67) => {
                let count = 1 + self.below(3);
                self.then(Action::BootMany { count }, pause);
            }
            (false, _) => self.severe_fault(host, other, pause),
            _ => {
                let ms = self.below(1_000);
                self.then(Action::Freeze { host, ms }, pause);
            }
        }
    }

    /// Adds a few random scenes, which are short sequences of steps, and then waits for
    /// convergence.
    fn random_scenes(&mut self) {
        for _ in 0..2 + self.below(3) {
            match self.below(8) {
                0 => self.relay_scene(),
                1 => self.crash_scene(),
                2 => self.hatching_scene(),
                3 => self.early_calls_scene(),
                _ => self.moving_scene(),
            }
        }
        self.then(Action::Rest {}, 100);
    }

    /// Adds a scene in which nests start and leave over slow links, while users make many requests.
    fn moving_scene(&mut self) {
        for _ in 0..self.below(2 * self.story.nests) {
            let pause = self.below(20);
            self.disturb_link(pause);
        }
        if self.rng.one_in(3) {
            let (host, ms) = (self.host(), self.below(1_000));
            self.then(Action::Freeze { host, ms }, 1);
        }
        let (steps, haste) = (20 + self.below(40), 5 + self.below(60));
        for _ in 0..steps {
            let pause = self.below(haste);
            match self.below(12) {
                0 => self.boot_some(pause),
                1 => {
                    let host = self.host();
                    self.then(Action::Leave { host }, pause);
                }
                2..=3 => self.disturb_link(pause),
                _ => self.request_or_end(pause),
            }
        }
        let pause = self.below(2_500);
        self.then(Action::Heal {}, pause);
    }

    /// Adds a scene in which two nests lose their connection, and other nests relay their frames.
    fn relay_scene(&mut self) {
        let (a, b) = (self.host(), self.host());
        self.then(Action::CutPair { a, b }, 1);
        for _ in 0..10 + self.below(30) {
            let (pause, name) = (self.below(400), self.name());
            match self.below(6) {
                0..=1 => self.then(Action::Call { host: a, name }, pause),
                2..=3 => self.then(Action::Call { host: b, name }, pause),
                _ => self.request_or_end(pause),
            }
        }
        self.then(Action::Heal {}, 1_000);
    }

    /// Adds a scene in which the birds of one nest crash until they are grounded. Nothing else
    /// happens at the same time.
    fn crash_scene(&mut self) {
        self.then(Action::Rest {}, 100);
        let host = self.host();
        for _ in 0..25 {
            let pause = self.below(40);
            self.then(Action::Fall { host }, pause);
        }
        for name in 0..self.story.names.min(FEW_NAMES) {
            let host = self.host();
            self.then(Action::Revive { host, name }, 10);
        }
        self.then(Action::Rest {}, 100);
    }

    /// Adds a scene in which calls wait for their birds to hatch. Meanwhile, the links needed for
    /// the replies break.
    fn hatching_scene(&mut self) {
        let host = self.host();
        for _ in 0..12 {
            let (other, name) = (self.host(), self.name());
            let (hatching, broken, after) = (self.below(6), self.below(6), 100 + self.below(100));
            self.then(Action::Burst { host, name }, hatching);
            self.then(Action::Break { a: host, b: other }, broken);
            self.then(Action::Burst { host, name: name + 6 }, after);
            for name in name..name + 12 {
                self.then(Action::Stop { host, name: name % self.story.names.max(1) }, 1);
            }
            self.then(Action::Heal {}, after);
        }
    }

    /// Adds a scene in which users call birds right after starting them. Meanwhile, the birds'
    /// owners change and links are slow.
    fn early_calls_scene(&mut self) {
        for name in 0..self.story.names {
            let host = self.host();
            self.then(Action::Stop { host, name }, 4);
        }
        let host = self.hosts;
        self.hosts = (host + 1).min(self.story.nests + 4);
        self.then(Action::Boot { host }, 5);
        self.boot_some(25);
        // Slow the links down only after the new nests have connected.
        for _ in 0..4 * self.story.nests {
            let (a, b, ms) = (self.host(), self.host(), 100 + self.below(400));
            self.then(Action::Slow { a, b, ms }, 0);
        }
        let pace = 20 + self.below(40);
        for name in 0..self.story.names + 12 {
            let (starter, caller) = (self.host(), self.host());
            if name < self.story.names {
                self.then(Action::Start { host: starter, name }, pace);
            }
            for back in [4, 8, 12] {
                if let Some(name) = name.checked_sub(back).filter(|n| *n < self.story.names) {
                    self.then(Action::Call { host: caller, name }, pace / 4);
                }
            }
        }
    }

    /// Adds a slow, broken, half-open or stalled link.
    fn disturb_link(&mut self, pause: u32) {
        let (a, b, ms) = (self.host(), self.host(), self.below(500));
        let action = match self.below(10) {
            0..=4 => Action::Slow { a, b, ms },
            5..=7 => Action::Break { a, b },
            8 => Action::BreakHalf { a, b },
            _ => Action::Stall { a, b, ms },
        };
        self.then(action, pause);
    }

    /// Adds a user request, or a bird that crashes or ends.
    fn request_or_end(&mut self, pause: u32) {
        self.balance();
        let (host, name) = (self.host(), self.name());
        let action = match self.below(20) {
            0..=4 => Action::Start { host, name },
            5 => Action::StartOrGet { host, name },
            6..=8 => Action::Stop { host, name },
            9..=13 => Action::Call { host, name },
            14 => Action::Cast { host, name },
            15..=16 => Action::Fall { host },
            17 => Action::Revive { host, name },
            _ => Action::EndAny { host },
        };
        self.then(action, pause);
    }

    fn boot_some(&mut self, pause: u32) {
        let host = if self.rng.one_in(3) { self.hosts } else { self.host() };
        self.hosts = self.hosts.max(host + 1).min(self.story.nests + 4);
        self.then(Action::Boot { host }, pause);
    }

    /// Cuts the connection between two hosts, and makes requests on both. Other hosts can still
    /// reach them.
    fn cut_pair(&mut self, a: u32, b: u32) {
        let span = if self.rng.one_in(8) { self.span() } else { self.below(4_500) };
        self.then(Action::CutPair { a, b }, span);
        let name = self.name();
        self.then(Action::Start { host: a, name }, 5);
        self.then(Action::Call { host: b, name }, span);
        self.then(Action::Heal {}, 2_000);
    }

    /// Either suspends a machine or corrects a wrong clock. A suspended machine sleeps so long that
    /// its clock falls behind by more than the allowed limit.
    fn sleep(&mut self, host: u32, pause: u32) {
        let ms = 11_000 + self.span();
        let action =
            if self.rng.one_in(4) { Action::SetClock { host } } else { Action::Sleep { host, ms } };
        self.then(action, pause);
    }

    fn severe_fault(&mut self, host: u32, other: u32, pause: u32) {
        if self.sleepy && self.rng.one_in(3) {
            return self.sleep(host, pause);
        }
        match self.below(100) {
            0..=19 => self.then(Action::Kill { host }, pause),
            20..=25 => {
                let span = self.span();
                self.then(Action::Kill { host }, span);
                self.then(Action::Forget { host: other, dead: host }, pause);
            }
            26..=29 | 70..=75 => {
                // Half of the time, the next steps meet the thaw.
                let ms = self.span();
                let early = self.below(ms.min(4_000) + 1);
                let pause = if self.rng.one_in(2) { ms - early } else { pause };
                self.then(Action::FreezeLong { host, ms }, pause);
            }
            30..=41 => {
                let ms = if self.rng.one_in(3) { self.span() } else { self.below(3_000) };
                self.then(Action::Restart { host, ms }, pause);
            }
            42..=61 => self.split(),
            62..=69 => self.then(Action::Heal {}, pause),
            76..=83 => {
                let span = self.span();
                self.then(Action::CutOneWay { from: host, to: other }, span);
            }
            84..=89 => {
                let (times, ms) = (1 + self.below(8), 10 + self.below(1_500));
                self.then(Action::Flap { a: host, b: other, times, ms }, pause);
            }
            90..=93 => {
                let (seconds, early) = (1 + self.below(3_600), self.below(2));
                self.hosts = (self.hosts + 1).min(self.story.nests + 4);
                self.then(Action::BootSkewed { seconds, early }, pause);
            }
            94..=96 => {
                let count = 1 + self.below(2);
                self.then(Action::LeaveAllBut { count }, pause);
            }
            _ => self.then(Action::KillSeeds {}, pause),
        }
    }

    /// Adds a partition, and starts birds under one name on both sides.
    fn split(&mut self) {
        let mask = 1 + self.below((1 << self.hosts.min(20)) - 1);
        let span = self.span();
        self.then(Action::Split { mask }, span);
        let name = self.name();
        let (a, b) = (mask.trailing_zeros(), mask.trailing_ones());
        self.then(Action::Start { host: a, name }, 5);
        self.then(Action::Start { host: b, name }, 5);
    }
}
