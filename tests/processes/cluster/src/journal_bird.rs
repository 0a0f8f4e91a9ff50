//! `JournalBird`: a durable bird with a map, an outbox, a reminder and a feed. Also implements the
//! test commands for this species. This code runs in the nest under test.
//!
//! Version 0.1.2 declares the species with `bird!`. Later versions add methods, a named map and jobs, as
//! a user's next version would.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use actix::{Context, Handler, Message, MessageResult};
use flock_actix::birds::Gone;
use flock_actix::feeds::{Feed, Follow, Following, Publishes};
#[cfg(feature = "since-0-1-3")]
use flock_actix::reminders::{Cron, Reminder};
use flock_actix::reminders::{Due, Retry, Schedule};
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::{Builder, Flock, Hatching, Stored};
#[cfg(feature = "since-0-1-3")]
use flock_actix::{
    MethodError,
    jobs::{Ask, Done},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::protocol::{Followed, JobSeen, Journal, JournalCommand};
#[cfg(feature = "since-0-1-3")]
use crate::{
    journal_jobs::Echo,
    protocol::{Errand, Hitch},
};

/// Time-out of calls and requests, all of which should be answered.
const PATIENCE: Duration = Duration::from_secs(30);

const REMINDER_PERIOD: Duration = Duration::from_millis(500);

/// What this process has got from the feed of each bird.
fn followed() -> MutexGuard<'static, BTreeMap<String, Followed>> {
    static FOLLOWED: Mutex<BTreeMap<String, Followed>> = Mutex::new(BTreeMap::new());
    FOLLOWED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Registers the species, with the store of this URL.
pub fn host(nest: Builder, store: String) -> Builder {
    nest.store(store).species::<JournalBird>()
}

/// Executes a command for the bird of this name. Calls aren't retried.
pub async fn answer(flock: &Flock, name: String, command: JournalCommand) -> Value {
    json!(execute(flock, name, command).await.map_err(|error| error.to_string()))
}

async fn execute(flock: &Flock, name: String, command: JournalCommand) -> anyhow::Result<Value> {
    let bird = flock.bird::<JournalBird>(&name)?;
    match command {
        JournalCommand::Start(title) => {
            flock.start::<JournalBird>(&name, title).deadline(PATIENCE).await?;
        }
        JournalCommand::Stop => flock.stop(&name).deadline(PATIENCE).await?,
        JournalCommand::Delete => flock.delete(&name).deadline(PATIENCE).await?,
        JournalCommand::Write { key, line } => {
            return Ok(json!(bird.send(Write(line)).once(key).deadline(PATIENCE).await?));
        }
        JournalCommand::Post { to, line } => bird.send(Post(to, line)).deadline(PATIENCE).await?,
        JournalCommand::Offer(to) => bird.send(MakeOffer(to)).deadline(PATIENCE).await?,
        #[cfg(feature = "since-0-1-3")]
        JournalCommand::Deliver(to) => bird.deliver_title(to).deadline(PATIENCE).await??,
        #[cfg(feature = "since-0-1-3")]
        JournalCommand::Index(line) => bird.index(line).deadline(PATIENCE).await?,
        #[cfg(feature = "since-0-1-3")]
        JournalCommand::Run(line) => bird.run_echo(line).deadline(PATIENCE).await??,
        #[cfg(feature = "since-0-1-3")]
        JournalCommand::RunErrand(errand) => {
            return Ok(json!(bird.run_errand(errand).deadline(PATIENCE).await??));
        }
        #[cfg(feature = "since-0-1-3")]
        JournalCommand::Ask { to, line } => bird.ask_to_sign(to, line).deadline(PATIENCE).await??,
        #[cfg(feature = "since-0-1-3")]
        JournalCommand::Spoil { line, to } => bird.spoil(line, to).deadline(PATIENCE).await??,
        #[cfg(feature = "since-0-1-3")]
        JournalCommand::Chime => bird.start_chiming().deadline(PATIENCE).await??,
        #[cfg(feature = "since-0-1-7")]
        JournalCommand::Patch(json) => {
            return Ok(json!(flock.patch(&bird, &json, "a test", &json).await?));
        }
        JournalCommand::Remind(value) => bird.send(Remind(value)).deadline(PATIENCE).await?,
        JournalCommand::Read => {
            return Ok(json!(bird.send(Read).fresh().deadline(PATIENCE).await?));
        }
        JournalCommand::Follow(reader) => {
            tokio::spawn(follow(name, bird.follow(Read).present_as(&reader, ()).await?));
        }
        JournalCommand::Followed => return Ok(json!(followed().entry(name).or_default())),
        #[cfg(not(feature = "since-0-1-7"))]
        _ => anyhow::bail!("not in this release"),
    }
    Ok(Value::Null)
}

async fn follow(name: String, mut feed: Following<Journal, String>) {
    while let Some(item) = feed.next().await {
        let mut all = followed();
        let seen = all.entry(name.clone()).or_default();
        match item {
            Follow::Start { snapshot, present } => {
                (seen.lines, seen.present) = (snapshot.lines, (*present).clone());
            }
            Follow::Event(line) => {
                seen.lines.push((*line).clone());
                seen.events += 1;
            }
            Follow::Presence(change) => change.apply_to(&mut seen.present),
            Follow::End(why) => seen.end = Some(why.to_string()),
        }
    }
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Write(String);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Post(String, String);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Letter(String);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct MakeOffer(String);

#[derive(Message, Serialize, Deserialize)]
#[cfg_attr(feature = "since-0-1-3", rtype(result = "Result<(), String>"))]
#[cfg_attr(not(feature = "since-0-1-3"), rtype(result = "()"))]
struct Offer;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Remind(String);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Journal")]
struct Read;

/// Birds named `journal-…` start on demand. `journal-gone` doesn't exist, and `journal-on-NEST` fails
/// to hatch on all other nests.
pub(crate) struct JournalBird {
    title: String,
    nest: String,
    state: Stored<State>,
    lines: StoredMap<u64, String>,
    /// `None` in version 0.1.2.
    index: Option<StoredMap<String, u64>>,
    feed: Feed<Self>,
    flock: Flock,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) count: u64,
    pub(crate) reminded: BTreeSet<String>,
}

#[cfg(not(feature = "since-0-1-3"))]
mod without_methods {
    use crate::journal_bird::*;

    flock_actix::bird!(JournalBird as "journal", durable {
        Write, Post, Letter, MakeOffer, Offer, Remind, Read, Due<String> as "due",
        Undelivered<Letter> as "returned", Undelivered<Offer> as "refused"
    });

    impl actix::Actor for JournalBird {
        type Context = Context<Self>;
    }

    impl flock_actix::birds::ById for JournalBird {
        const PREFIX: &str = "journal-";
    }

    impl flock_actix::Bird for JournalBird {
        type Args = String;

        async fn hatch(title: String, bird: &Hatching) -> anyhow::Result<Self> {
            Self::new(title, bird)
        }
    }

    impl Handler<Offer> for JournalBird {
        type Result = ();

        fn handle(&mut self, Offer: Offer, _: &mut Context<Self>) {}
    }
}

#[cfg(feature = "since-0-1-3")]
#[flock_actix::species("journal", id = String, handlers(
    Write, Post, Letter, MakeOffer, Remind, Read, Due<String> as "due",
    Undelivered<Letter> as "returned", Undelivered<Offer> as "refused"
))]
impl JournalBird {
    async fn hatch(title: String, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { index: Some(bird.named_map("index")?), ..Self::new(title, bird)? })
    }

    pub(crate) fn index(&mut self, line: String) {
        let number = self.write(line.clone());
        self.index.as_mut().expect("this build has the map").insert(line, number);
    }

    pub(crate) fn deliver_title(&mut self, to: String) -> Result<(), MethodError> {
        Ok(self.state.deliver(&self.flock.bird::<Self>(&to)?, Letter(self.title.clone()))?)
    }

    pub(crate) fn run_echo(&mut self, line: String) -> Result<(), MethodError> {
        self.state.run("echo", Echo(line))?;
        Ok(())
    }

    fn echoed(&mut self, done: Done<Echo>) {
        self.write(done.result.unwrap_or_else(|failure| failure.why));
    }

    pub(crate) fn run_errand(&mut self, errand: Errand) -> Result<String, MethodError> {
        Ok(self.state.run("errand", errand)?)
    }

    fn errand_ended(&mut self, done: Done<Errand>) -> Result<(), &'static str> {
        self.write(done.result.unwrap_or_else(|failure| failure.why));
        let is_refused = done.job.elsewhere == Hitch::ResultIsRefused && done.job.nest != self.nest;
        if is_refused { Err("not on this nest") } else { Ok(()) }
    }

    pub(crate) fn ask_to_sign(&mut self, to: String, line: String) -> Result<(), MethodError> {
        self.state.ask(&line, self.flock.bird::<Self>(&to)?.sign(line.clone()))?;
        Ok(())
    }

    #[message(type = Sign)]
    pub(crate) fn sign(&mut self, line: String) -> Result<u64, String> {
        let number = self.write(line.clone());
        if line == "forgery" { Err("it is forged".into()) } else { Ok(number) }
    }

    fn signed(&mut self, done: Done<Ask<JournalBird, Sign>>) {
        self.write(format!("{}: {:?}", done.name, done.result));
    }

    pub(crate) fn spoil(&mut self, line: String, to: String) -> Result<(), MethodError> {
        self.index(line.clone());
        self.deliver_title(to)?;
        self.run_echo(line.clone())?;
        self.start_chiming()?;
        Err(format!("{line} is undone").into())
    }

    pub(crate) fn start_chiming(&mut self) -> Result<(), MethodError> {
        Ok(self.state.remind("chime", Cron::new("* * * * * *", "Europe/Berlin")?)?)
    }

    fn chime(&mut self, _: Reminder) {
        let reminded = &mut self.state.write().reminded;
        if !reminded.insert(format!("chime on {}", self.nest)) {
            reminded.insert(format!("second chime on {}", self.nest));
        }
    }

    fn refuse(&mut self, #[message] _offer: Offer) -> Result<(), String> {
        self.write("an offer".into());
        Err("no, thank you".into())
    }
}

impl Publishes for JournalBird {
    type Event = String;
    type Presence = ();
}

impl JournalBird {
    fn new(title: String, bird: &Hatching) -> anyhow::Result<Self> {
        let nest = bird.nest().to_string();
        anyhow::ensure!(title != "gone", Gone);
        anyhow::ensure!(
            title.strip_prefix("on-").is_none_or(|wanted| wanted == nest),
            "not on this nest"
        );
        let (state, lines, feed) = (bird.state()?, bird.map()?, bird.feed()?);
        Ok(Self { title, nest, state, lines, index: None, feed, flock: bird.flock() })
    }

    fn write(&mut self, line: String) -> u64 {
        self.state.write().count += 1;
        let number = self.state.read().count;
        self.feed.publish(&line);
        self.lines.insert(number, line);
        number
    }

    #[cfg(feature = "since-0-1-3")]
    fn jobs(&self) -> BTreeMap<String, JobSeen> {
        let all = self.state.jobs().into_iter();
        all.map(|job| (job.key, JobSeen { attempts: job.attempts, is_running: job.is_running }))
            .collect()
    }

    #[cfg(not(feature = "since-0-1-3"))]
    fn jobs(&self) -> BTreeMap<String, JobSeen> {
        BTreeMap::new()
    }
}

impl Handler<Write> for JournalBird {
    type Result = u64;

    fn handle(&mut self, Write(line): Write, _: &mut Context<Self>) -> u64 {
        self.write(line)
    }
}

impl Handler<Post> for JournalBird {
    type Result = ();

    fn handle(&mut self, Post(to, line): Post, _: &mut Context<Self>) {
        let to = self.flock.bird::<Self>(&to).expect("the name is valid");
        self.state.send(&to, Letter(line)).expect("the outbox has room");
    }
}

impl Handler<Letter> for JournalBird {
    type Result = ();

    fn handle(&mut self, Letter(line): Letter, _: &mut Context<Self>) {
        self.write(line);
    }
}

impl Handler<Undelivered<Letter>> for JournalBird {
    type Result = ();

    fn handle(&mut self, back: Undelivered<Letter>, _: &mut Context<Self>) {
        self.write(format!("returned: {}", back.message.0));
    }
}

impl Handler<MakeOffer> for JournalBird {
    type Result = ();

    fn handle(&mut self, MakeOffer(to): MakeOffer, _: &mut Context<Self>) {
        let to = self.flock.bird::<Self>(&to).expect("the name is valid");
        self.state.send(&to, Offer).expect("the outbox has room");
    }
}

impl Handler<Undelivered<Offer>> for JournalBird {
    type Result = ();

    fn handle(&mut self, back: Undelivered<Offer>, _: &mut Context<Self>) {
        self.write(if back.may_have_arrived { "it may have arrived".into() } else { back.why });
    }
}

impl Handler<Remind> for JournalBird {
    type Result = ();

    fn handle(&mut self, Remind(value): Remind, _: &mut Context<Self>) {
        let when = Schedule::after(REMINDER_PERIOD).every(REMINDER_PERIOD);
        self.state.remind_with("again", when, &value).expect("the reminder is valid");
    }
}

impl Handler<Due<String>> for JournalBird {
    type Result = Result<(), Retry>;

    fn handle(&mut self, due: Due<String>, _: &mut Context<Self>) -> Self::Result {
        self.state.write().reminded.insert(format!("{} on {}", due.value, self.nest));
        Ok(())
    }
}

impl Handler<Read> for JournalBird {
    type Result = MessageResult<Read>;

    fn handle(&mut self, Read: Read, _: &mut Context<Self>) -> Self::Result {
        let reminded = self.state.read().reminded.clone();
        MessageResult(Journal {
            title: self.title.clone(),
            nest: self.nest.clone(),
            lines: self.lines.read().values().cloned().collect(),
            index: self.index.iter().flat_map(|index| index.read().clone().into_keys()).collect(),
            outbox: self.state.outbox_len(),
            jobs: self.jobs(),
            reminders: self.state.reminders().len(),
            reminded,
        })
    }
}
