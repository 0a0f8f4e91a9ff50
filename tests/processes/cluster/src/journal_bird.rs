//! `JournalBird`: a durable bird with a map, an outbox, a reminder and a feed. Also implements the
//! test commands for this species. This code runs in the nest under test.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use actix::{Context, Handler, Message, MessageResult};
use flock_actix::birds::Gone;
use flock_actix::feeds::{Feed, Follow, Following, Publishes};
use flock_actix::jobs::{Ask, Done};
use flock_actix::reminders::{Cron, Due, Reminder, Retry, Schedule};
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::{Builder, Flock, Hatching, MethodError, Stored};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::journal_jobs::Echo;
use crate::protocol::{Errand, Followed, Hitch, JobSeen, Journal, JournalCommand};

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
        JournalCommand::Deliver(to) => bird.deliver_title(to).deadline(PATIENCE).await??,
        JournalCommand::Index(line) => bird.index(line).deadline(PATIENCE).await?,
        JournalCommand::Run(line) => bird.run_echo(line).deadline(PATIENCE).await??,
        JournalCommand::RunErrand(errand) => {
            return Ok(json!(bird.run_errand(errand).deadline(PATIENCE).await??));
        }
        JournalCommand::Ask { to, line } => bird.ask_to_sign(to, line).deadline(PATIENCE).await??,
        JournalCommand::Spoil { line, to } => bird.spoil(line, to).deadline(PATIENCE).await??,
        JournalCommand::Chime => bird.start_chiming().deadline(PATIENCE).await??,
        JournalCommand::Remind(value) => bird.send(Remind(value)).deadline(PATIENCE).await?,
        JournalCommand::Read => {
            return Ok(json!(bird.send(Read).fresh().deadline(PATIENCE).await?));
        }
        JournalCommand::Follow(reader) => {
            tokio::spawn(follow(name, bird.follow(Read).present_as(&reader, ()).await?));
        }
        JournalCommand::Followed => return Ok(json!(followed().entry(name).or_default())),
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
    index: StoredMap<String, u64>,
    feed: Feed<Self>,
    flock: Flock,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) count: u64,
    pub(crate) reminded: BTreeSet<String>,
}

#[flock_actix::species("journal", id = String, handlers(
    Write, Post, Letter, Remind, Read, Due<String> as "due",
    Undelivered<Letter> as "returned"
))]
impl JournalBird {
    async fn hatch(title: String, bird: &Hatching) -> anyhow::Result<Self> {
        let nest = bird.nest().to_string();
        anyhow::ensure!(title != "gone", Gone);
        anyhow::ensure!(
            title.strip_prefix("on-").is_none_or(|wanted| wanted == nest),
            "not on this nest"
        );
        let (state, lines, feed) = (bird.state()?, bird.map()?, bird.feed()?);
        Ok(Self {
            title,
            nest,
            state,
            lines,
            index: bird.named_map("index")?,
            feed,
            flock: bird.flock(),
        })
    }

    pub(crate) fn index(&mut self, line: String) {
        let number = self.write(line.clone());
        self.index.insert(line, number);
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
}

impl Publishes for JournalBird {
    type Event = String;
    type Presence = ();
}

impl JournalBird {
    fn write(&mut self, line: String) -> u64 {
        self.state.write().count += 1;
        let number = self.state.read().count;
        self.feed.publish(&line);
        self.lines.insert(number, line);
        number
    }

    fn jobs(&self) -> BTreeMap<String, JobSeen> {
        let all = self.state.jobs().into_iter();
        all.map(|job| (job.key, JobSeen { attempts: job.attempts, is_running: job.is_running }))
            .collect()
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
            index: self.index.read().keys().cloned().collect(),
            outbox: self.state.outbox_len(),
            jobs: self.jobs(),
            reminders: self.state.reminders().len(),
            reminded,
        })
    }
}
