//! Prints the steps that led to a violation.

use std::fmt::Write as _;

use crate::actions::{Action, letter};
use crate::search::Model;
use crate::space::Broken;
use crate::state::{Bird, Card, Cut, Frame, Here, Id, Instance, InstancePhase, NESTS, View, World};

impl Model {
    /// Describes each step, the nests that it changed and the frames that it sent, and finally the
    /// violation.
    pub fn tell(&self, broken: &Broken) -> String {
        let mut text = String::new();
        let mut before: Option<World> = None;
        for (at, (action, world)) in self.replay(&broken.way).enumerate() {
            let what = before
                .as_ref()
                .map_or_else(|| "initial state".to_owned(), |before| action.told(before));
            // Writing to a `String` can't fail.
            let _ = writeln!(text, "{at:>3}. {what}");
            for id in 0..self.config.nests {
                let line = nest(&world, id, self.config.names);
                if before.as_ref().is_none_or(|before| nest(before, id, self.config.names) != line)
                {
                    let _ = writeln!(text, "       {line}");
                }
            }
            let issued = before.as_ref().map_or(0, |before| before.register.len());
            for (at, op) in world.register.each(u16::MAX << issued) {
                let (kind, name, covers) = (op.kind, letter(op.name.into()), op.covers);
                let _ = writeln!(text, "       operation {at}: {kind:?} {name}, covers {covers:b}");
            }
            for (from, to, frame) in news(before.as_ref(), &world) {
                let _ = writeln!(text, "       {from} → {to}: {}", told(frame));
            }
            before = Some(world);
        }
        let _ = writeln!(text, "     {}: {}", broken.violation.invariant, broken.violation.what);
        text
    }
}

/// The frames that a step has sent.
fn news<'a>(before: Option<&World>, after: &'a World) -> Vec<(u8, u8, &'a Frame)> {
    let mut old: Vec<_> = before.map_or_else(Vec::new, |world| world.frames.clone());
    let mut fresh = Vec::new();
    for sent in &after.frames {
        match old.iter().position(|other| other == sent) {
            Some(at) => drop(old.remove(at)),
            None => fresh.push((sent.0, sent.1, &sent.2)),
        }
    }
    fresh
}

impl Action {
    /// Describes the step. `world` is the state before it.
    fn told(self, world: &World) -> String {
        match self {
            Self::Begin => "initial state".to_owned(),
            Self::Deliver { from, to } => {
                let frame = world.frames.iter().find(|(f, t, _)| (*f, *t) == (from, to));
                let frame = frame.map_or_else(String::new, |(_, _, frame)| told(frame));
                format!("nest {to} receives from {from}: {frame}")
            }
            Self::Gossip { from, to } => {
                format!("nest {to} gets all operations that {from} knows")
            }
            Self::Push { to, op } => format!("nest {to} gets operation {op}"),
            Self::Reseal { from, to } => format!("nest {from} confirms its view to {to} again"),
            Self::ChangeProfile => "a profile changes".to_owned(),
            Self::LearnProfile { me } => format!("nest {me} learns the new profile"),
            Self::Learn { me, other, card } => {
                format!("nest {me} learns that nest {other} is {}", state(card))
            }
            Self::Hold { me, joiner } => {
                format!("nest {me} confirms that {joiner} is in its view")
            }
            Self::LoseSight { me, other } => format!("nest {me} declares {other} dead"),
            Self::SeeAgain { me, other } => format!("nest {me} sees {other} again"),
            Self::ComeUp { me } => format!("nest {me} is up"),
            Self::Leave { me } => format!("nest {me} has left"),
            Self::Over { me, name } => {
                format!("on nest {me} bird {} has ended", letter(name.into()))
            }
            Self::Departed { me, name } => {
                format!("on nest {me} bird {} has stopped in order to move", letter(name.into()))
            }
            Self::Reopen { one, other } => {
                format!("the link between {one} and {other} is opened again")
            }
            Self::Heal => "the cut is healed".to_owned(),
            Self::Release { me, request } => {
                format!(
                    "another nest confirms to {me} that it has the operation of request {request}"
                )
            }
            Self::Repeat { request } => format!("request {request} is sent again"),
            Self::StopBirds { me } => {
                format!("nest {me} stops its birds because it sees too few others")
            }
            Self::CeaseWaiting { me } => format!("nest {me} stops waiting for missing nests"),
            Self::Join { me, contact } => format!("nest {me} joins through nest {contact}"),
            Self::BeginLeave { me } => format!("nest {me} starts to leave"),
            Self::Crash { me } => format!("nest {me} crashes"),
            Self::Break { one, other } => format!("the link between {one} and {other} breaks"),
            Self::Misjudge { me, other } => format!("nest {me} declares {other} dead by mistake"),
            Self::EndItself { me, name } => {
                format!("on nest {me} bird {} ends by itself", letter(name.into()))
            }
            Self::Tell { me, name } => {
                format!("on nest {me} bird {} gets something to remember", letter(name.into()))
            }
            Self::Ask { request } => format!("a user sends request {request}"),
            Self::RepeatEarly { request } => format!("request {request} is sent again too early"),
            Self::Cut => "the network is cut".to_owned(),
        }
    }
}

const fn state(card: Card) -> &'static str {
    match card {
        Card::Unknown => "unknown",
        Card::Joining => "joining",
        Card::Up => "up",
        Card::Leaving => "leaving",
        Card::Left => "gone",
    }
}

fn view(view: View) -> String {
    let member = |id: Id| match (view.is_up(id), view.has(id)) {
        (true, _) => Some(id.to_string()),
        (_, true) => Some(format!("{id}-")),
        _ => None,
    };
    let members: Vec<String> = (0..NESTS).filter_map(member).collect();
    let profiles =
        if view.profiles() == 0 { String::new() } else { format!(" profiles {}", view.profiles()) };
    format!("{{{}}}{profiles}", members.join(" "))
}

fn life(life: Instance) -> String {
    format!("#{} f{}", life.birth, life.fence)
}

fn told(frame: &Frame) -> String {
    let named = |name: u8| letter(name.into());
    match frame {
        Frame::Seal(seal) => {
            let listed = seal
                .listing
                .iter()
                .enumerate()
                .filter_map(|(name, listed)| Some((name, (*listed)?)));
            let listed: Vec<String> = listed
                .map(|(name, instance)| format!("{} {}", letter(name), life(instance)))
                .collect();
            format!(
                "Seal {} knows {:b} lists [{}]{}",
                view(seal.view),
                seal.known,
                listed.join(", "),
                if seal.wanted { " wants yours" } else { "" }
            )
        }
        Frame::Ready { view: ready, .. } => format!("Ready {}", view(*ready)),
        Frame::Depart { name, life: instance, carried } => {
            let others = carried.others.len();
            let state = if carried.snapshot.is_some() || others > 0 {
                format!(" with a state and {others} more")
            } else {
                String::new()
            };
            format!("Depart {} {}{state}", named(*name), life(*instance))
        }
        Frame::Hatched { name, life: instance } => {
            format!("Hatched {} {}", named(*name), life(*instance))
        }
        Frame::Refused { name, life: instance } => {
            format!("Refused {} {}", named(*name), life(*instance))
        }
        Frame::Gone { name, life: instance } => {
            format!("Gone {} {}", named(*name), life(*instance))
        }
        Frame::Ended(ended) => {
            let left = if ended.left.is_some() { " with a state" } else { "" };
            format!(
                "Ended {} {} after {:b}{left}",
                named(ended.name),
                life(ended.life),
                ended.after
            )
        }
        Frame::Request { request, hops, again, .. } => format!(
            "Request {request}{}{}",
            if *again { " again" } else { "" },
            if *hops > 0 { " passed on" } else { "" }
        ),
        Frame::Response { request, answer, .. } => {
            format!("Response {request} {:?}", answer.outcome)
        }
        Frame::Delegated { request, birth, .. } => format!("Delegated {request} #{birth}"),
        Frame::Claim { request, .. } => format!("Claim {request}"),
        Frame::Claimed { request, granted, .. } => {
            format!("Claimed {request} {}", if *granted { "granted" } else { "closed" })
        }
    }
}

/// Describes a nest in one line.
fn nest(world: &World, id: Id, names: usize) -> String {
    let nest = &world.nests[id];
    if nest.dead {
        return format!("{id} dead");
    }
    let mut text =
        format!("{id} {:<8}{:<12} knows {:b}", state(nest.cards[id]), view(nest.view), nest.known);
    let settled = !nest.has_gains() && nest.newcomers.is_empty();
    text.push_str(if settled { "" } else { " unsettled" });
    if nest.stopped {
        text.push_str(" stopped");
    }
    if !nest.missing.is_empty() {
        text.push_str(" waits");
    }
    for (name, state) in nest.names[..names].iter().enumerate() {
        here(&mut text, name, state);
    }
    for (request, served) in nest.served.iter().enumerate() {
        if let Some(served) = served {
            let _ = write!(text, " · serves {request} {:?} {:?}", served.stage, served.claim);
        }
    }
    if world.cut == Cut::Now {
        text.push_str(" | cut");
    }
    text
}

fn here(text: &mut String, name: usize, here: &Here) {
    let name = letter(name);
    if let Some(Bird { life: instance, phase, memory, .. }) = here.bird {
        let phase = match phase {
            InstancePhase::Running => "runs",
            InstancePhase::Ending => "ends",
            InstancePhase::Departing => "departs",
        };
        let _ = write!(text, " · {name} {phase} {} [{memory:b}]", life(instance));
    }
    if let Some(snap) = &here.snap {
        let to = snap.sent_to.map_or_else(String::new, |to| format!(" sent to {to}"));
        let _ = write!(text, " · {name} kept {}{to}", life(snap.life));
    }
    for offer in &here.offers {
        let _ = write!(text, " · {name} offered by {} {}", offer.from, life(offer.life));
    }
    for (from, listed) in here.listed.iter().enumerate() {
        if let Some(listed) = listed {
            let _ = write!(text, " · {name} listed by {from} {}", life(*listed));
        }
    }
    if !here.leftovers.is_empty() {
        let _ = write!(text, " · {name} {} states left", here.leftovers.len());
    }
}
