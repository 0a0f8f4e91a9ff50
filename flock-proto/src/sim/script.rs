//! A scenario as a list of steps, with a text format. Any part of a script is also a valid script,
//! so that scripts can be shortened.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::Policy;

/// An error in parsing a script, with the line number and the reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct ScriptError {
    line: usize,
    why: String,
}

macro_rules! actions {
    ($($(#[$doc:meta])* $name:ident = $word:literal ($($arg:ident),*),)*) => {
        /// A step of a scenario: something that users, machines or networks do. Hosts and names are
        /// numbers. A step that isn't possible at the moment is skipped, so any part of a script is
        /// also a valid script.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Action {
            $($(#[$doc])* $name {
                $(
                    #[allow(missing_docs, reason = "documented at the variant")]
                    $arg: u32,
                )*
            },)*
        }

        impl fmt::Display for Action {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$name { $($arg),* } => {
                        f.write_str($word)?;
                        $(write!(f, " {}", $arg)?;)*
                        Ok(())
                    })*
                }
            }
        }

        impl FromStr for Action {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                let mut words = text.split_whitespace();
                let action = match words.next().unwrap_or_default() {
                    $($word => Self::$name { $($arg: number(&mut words, stringify!($arg))?,)* },)*
                    other => return Err(format!("unknown step {other:?}")),
                };
                match words.next() {
                    None => Ok(action),
                    Some(more) => Err(format!("unexpected argument {more:?}")),
                }
            }
        }
    };
}

fn number<'a>(words: &mut impl Iterator<Item = &'a str>, what: &str) -> Result<u32, String> {
    let word = words.next().ok_or_else(|| format!("the {what} is missing"))?;
    word.parse().map_err(|e| format!("{what} {word:?}: {e}"))
}

actions! {
    /// Starts a nest on a host that has none. A number beyond the last host adds a new host.
    Boot = "boot" (host),
    /// Starts a nest on a new host with a wrong clock. The clock is `seconds` ahead if `early` is
    /// 0, and `seconds` behind otherwise.
    BootSkewed = "boot-skewed" (seconds, early),
    /// A user on the host starts a bird.
    Start = "start" (host, name),
    /// A user on the host starts a bird, unless it exists.
    StartOrGet = "start-or-get" (host, name),
    /// A user on the host stops a bird.
    Stop = "stop" (host, name),
    /// A user on the host revives a grounded bird.
    Revive = "revive" (host, name),
    /// A user on the host calls a bird.
    Call = "call" (host, name),
    /// A user on the host sends a one-way message to a bird.
    Cast = "cast" (host, name),
    /// Users on up to eight hosts start the same bird at once. One of these users also starts and
    /// calls five other birds.
    Burst = "burst" (host, name),
    /// A random bird on the host crashes.
    Fall = "fall" (host),
    /// A random bird on the host ends by itself.
    End = "end" (host),
    /// A random bird on the host ends by itself, even if its nest is leaving.
    EndAny = "end-any" (host),
    /// A bird shuts down as idle, wherever it runs.
    Idle = "idle" (name),
    /// A bird sets a reminder that is due after `ms` milliseconds, wherever it runs.
    Remind = "remind" (name, ms),
    /// A bird meets a message that only other builds of the program can read, wherever it runs.
    Divert = "divert" (name),
    /// The nest on the host leaves the flock gracefully.
    Leave = "leave" (host),
    /// The nest's process on the host is killed.
    Kill = "kill" (host),
    /// The nest's process on the host is killed, and restarted after `ms` milliseconds.
    Restart = "restart" (host, ms),
    /// A user on the host declares a killed nest dead for good. It stays down until the next rest.
    Forget = "forget" (host, dead),
    /// The seed nests, on the first two hosts, are killed. Skipped if they are the only running
    /// nests.
    KillSeeds = "kill-seeds" (),
    /// The host's process is frozen for `ms` milliseconds, too briefly for its nest to be declared
    /// dead.
    Freeze = "freeze" (host, ms),
    /// The host's process is frozen for `ms` milliseconds, possibly long enough for its nest to be
    /// declared dead.
    FreezeLong = "freeze-long" (host, ms),
    /// The host's machine is suspended for `ms` milliseconds. Its clocks stop during this time.
    Sleep = "sleep" (host, ms),
    /// The host's system clock, which was wrong when its nest started, is corrected.
    SetClock = "set-clock" (host),
    /// The links between two hosts break.
    Break = "break" (a, b),
    /// The control link between two hosts becomes half-open: only `a` notices that the link is
    /// closed.
    BreakHalf = "break-half" (a, b),
    /// The control link between two hosts stays open but drops all frames silently, as if a
    /// firewall had forgotten the connection.
    Deafen = "deafen" (a, b),
    /// All frames in transit between two hosts are delayed by `ms` milliseconds.
    Stall = "stall" (a, b, ms),
    /// Every later control frame between two hosts is delayed by `ms` milliseconds.
    Slow = "slow" (a, b, ms),
    /// Two hosts lose their connection. The flock isn't partitioned if a third host can reach both.
    CutPair = "cut-pair" (a, b),
    /// Frames from one host to the other are lost. The other direction still works.
    CutOneWay = "cut-one-way" (from, to),
    /// A partition separates the hosts whose bits are set in `mask` from all others.
    Split = "split" (mask),
    /// The connection between two hosts is cut for `ms` milliseconds and then restored for `ms`
    /// milliseconds. This is repeated `times` times.
    Flap = "flap" (a, b, times, ms),
    /// All cut connections are restored.
    Heal = "heal" (),
    /// A user on the host asks for a rebalance, in which all nests take over their shares of the
    /// birds.
    Rebalance = "rebalance" (host),
    /// The weight of the host's nest is changed.
    Weigh = "weigh" (host, weight),
    /// Nests start at once on `count` new hosts.
    BootMany = "boot-many" (count),
    /// Nests leave the flock simultaneously, so that only `count` remain.
    LeaveAllBut = "leave-all-but" (count),
    /// All faults end, the flock converges, and all invariants are checked.
    Rest = "rest" (),
}

/// A step, and the pause after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line {
    /// What happens in this step.
    pub action: Action,
    /// How long to wait before the next step.
    pub then: Duration,
}

/// A complete scenario: settings and steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Script {
    /// The random seed for everything that the steps don't determine, such as the latency of frames
    /// and the targets of SWIM's pings.
    pub seed: u64,
    /// The capacity of each registry's log, in operations.
    pub log_len: usize,
    /// After how many milliseconds nests garbage-collect a dead nest's incarnation. 0 uses the
    /// default.
    pub retire_ms: u64,
    /// The odds that a bird is slow to hatch: 8 means one time in eight. 0 means never.
    pub slow_hatches: u64,
    /// Selects the nests that take over birds only when a user asks for a rebalance. 0: none; 1:
    /// all; 2: every second nest.
    pub passive: u32,
    /// How many milliseconds the hash ring must be unchanged before a new nest takes over birds.
    pub cool_ms: u64,
    /// How many birds may move away from a nest per second. 0 disables the limit. With a limit, at
    /// most two birds move at the same time.
    pub pace: u32,
    /// Which side of a partition continues.
    pub policy: Policy,
    /// Whether the species is fenced, and the clocks differ by as much as that allows.
    pub fenced: bool,
    /// The odds that a first hatch fails: 3 means one time in three. 0 means one time in fifty.
    pub failing_hatches: u64,
    /// On average, a bird takes one checkpoint per this many calls. 0 disables checkpoints.
    pub standby: u64,
    /// Whether nests differ in species, labels and zones, and some birds require a label.
    pub mixed: bool,
    /// Whether birds start on their first call, and may be idle and set reminders.
    pub demand: bool,
    /// Whether each nest runs one of three builds of the program, by chance.
    pub builds: bool,
    /// The number of bird names.
    pub names: u32,
    /// Whether crashes and partitions are excluded. Two instances of a bird must then never
    /// coexist, not even for a moment.
    pub smooth: bool,
    /// The steps, in order.
    pub lines: Vec<Line>,
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, log_len, retire_ms, names, smooth, lines, .. } = self;
        let climate = if *smooth { "smooth" } else { "rough" };
        write!(f, "{climate} seed {seed} log {log_len} retire {retire_ms} names {names}")?;
        for (word, value) in self.later() {
            if value > 0 {
                write!(f, " {word} {value}")?;
            }
        }
        writeln!(f)?;
        for Line { action, then } in lines {
            writeln!(f, "{action} | {}", then.as_micros())?;
        }
        Ok(())
    }
}

impl Script {
    /// Returns the optional settings. The text format omits settings with value 0.
    fn later(&self) -> [(&'static str, u64); 12] {
        let (passive, pace) = (self.passive.into(), self.pace.into());
        let (slow, cool) = (self.slow_hatches, self.cool_ms);
        let majority = (self.policy == Policy::Majority).into();
        let quorum = if let Policy::Quorum(nests) = self.policy { nests.into() } else { 0 };
        [
            ("slow", slow),
            ("passive", passive),
            ("cool", cool),
            ("pace", pace),
            ("majority", majority),
            ("quorum", quorum),
            ("fenced", self.fenced.into()),
            ("failing", self.failing_hatches),
            ("standby", self.standby),
            ("mixed", self.mixed.into()),
            ("demand", self.demand.into()),
            ("builds", self.builds.into()),
        ]
    }
}

impl FromStr for Script {
    type Err = ScriptError;

    /// Parses the output of `Display`. Skips empty lines and lines that start with `#`.
    fn from_str(text: &str) -> Result<Self, ScriptError> {
        let mut script: Option<Self> = None;
        for (line, text) in (1..).zip(text.lines()) {
            let text = text.trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let fail = |why| ScriptError { line, why };
            match &mut script {
                None => script = Some(head(text).map_err(fail)?),
                Some(script) => script.lines.push(read(text).map_err(fail)?),
            }
        }
        script.ok_or(ScriptError { line: 1, why: "the script is empty".into() })
    }
}

fn head(text: &str) -> Result<Script, String> {
    let mut words = text.split_whitespace();
    let smooth = match words.next() {
        Some("smooth") => true,
        Some("rough") => false,
        _ => return Err("the first word must be `smooth` or `rough`".into()),
    };
    let mut value = |what: &str| -> Result<u64, String> {
        match (words.next(), words.next().map(str::parse)) {
            (Some(word), Some(Ok(value))) if word == what => Ok(value),
            _ => Err(format!("`{what}` with a number is missing")),
        }
    };
    let mut script = Script {
        smooth,
        seed: value("seed")?,
        log_len: value("log")? as usize,
        retire_ms: value("retire")?,
        names: value("names")? as u32,
        ..Script::default()
    };
    while let Some(word) = words.next() {
        let value = number(&mut words, word)?;
        match word {
            "slow" => script.slow_hatches = value.into(),
            "passive" => script.passive = value,
            "cool" => script.cool_ms = value.into(),
            "mixed" => script.mixed = value > 0,
            "demand" => script.demand = value > 0,
            "builds" => script.builds = value > 0,
            "pace" => script.pace = value,
            "majority" | "quorum" if value == 0 => {}
            "majority" => script.policy = Policy::Majority,
            "quorum" => script.policy = Policy::Quorum(value),
            "fenced" => script.fenced = value > 0,
            "failing" => script.failing_hatches = value.into(),
            "standby" => script.standby = value.into(),
            other => return Err(format!("unknown setting {other:?}")),
        }
    }
    Ok(script)
}

fn read(text: &str) -> Result<Line, String> {
    let (action, then) = text.split_once('|').ok_or("the pause after `|` is missing")?;
    let then = then.trim().parse().map_err(|e| format!("pause: {e}"))?;
    Ok(Line { action: action.parse()?, then: Duration::from_micros(then) })
}

#[cfg(test)]
mod tests {
    use crate::sim::script::*;

    #[test]
    fn a_script_round_trips_through_text() {
        let line = |action| Line { action, then: Duration::from_micros(1500) };
        let script = Script {
            mixed: false,
            demand: true,
            builds: true,
            seed: 7,
            log_len: 64,
            retire_ms: 0,
            slow_hatches: 8,
            passive: 2,
            cool_ms: 0,
            pace: 20,
            policy: Policy::Quorum(2),
            fenced: true,
            failing_hatches: 3,
            standby: 2,
            names: 24,
            smooth: false,
            lines: vec![
                line(Action::Boot { host: 0 }),
                line(Action::Flap { a: 0, b: 1, times: 3, ms: 20 }),
                line(Action::Rest {}),
            ],
        };
        let text = script.to_string();
        assert_eq!(text.parse(), Ok(script));
        assert!(text.lines().nth(2).is_some_and(|line| line == "flap 0 1 3 20 | 1500"), "{text}");
    }

    #[test]
    fn an_invalid_script_reports_the_line() {
        for (text, line) in [
            ("", 1),
            ("smooth seed 1", 1),
            ("smooth seed 1 log 2 retire 0 names 3 swift 1", 1),
            ("smooth seed 1 log 2 retire 0 names 3\n\nflop | 1", 3),
            ("smooth seed 1 log 2 retire 0 names 3\nboot | 1", 2),
            ("smooth seed 1 log 2 retire 0 names 3\nboot 1 2 | 1", 2),
        ] {
            assert_eq!(text.parse::<Script>().map_err(|e| e.line), Err(line), "{text}");
        }
    }
}
