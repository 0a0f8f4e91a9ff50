//! Birds that ban guests.

use std::collections::BTreeSet;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::feeds::{Feed, PresenceChange, Publishes};
use flock_actix::{Bird, Hatching, Stored, bird, species};
use serde::{Deserialize, Serialize};

use crate::birds::words;

#[derive(Serialize, Deserialize)]
pub(super) enum Act {
    Say(String),
    Whisper { to: String },
    Ban(String),
    Fail,
    Panic,
}

/// One turn.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
pub(super) struct Do {
    pub(super) acts: Vec<Act>,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
pub(super) struct Enter {
    pub(super) name: String,
}

/// Like [`Enter`], but the answer takes its time.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
pub(super) struct EnterLate(pub(super) String);

impl EnterLate {
    pub(super) const TAKES: Duration = Duration::from_secs(2);
}

/// Answers with the number of followers, and the changes of presence since it was last sent.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "(usize, Vec<String>)")]
pub(super) struct News {}

fn check(banned: &BTreeSet<String>, name: &str) -> Result<(), String> {
    if banned.contains(name) { Err(format!("{name} is banned")) } else { Ok(()) }
}

macro_rules! durable_venue {
    ($bird:ident as $name:tt, $on_ban:expr) => {
        #[derive(flock_actix::Hatch)]
        pub(super) struct $bird {
            banned: Stored<BTreeSet<String>>,
            feed: Feed<Self>,
            #[hatch(default)]
            news: Vec<String>,
        }

        #[species($name, id = u64)]
        impl $bird {
            fn act(&mut self, #[message] turn: Do) -> Result<(), String> {
                for act in turn.acts {
                    match act {
                        Act::Say(text) => self.feed.publish(&text),
                        Act::Whisper { to } => self.feed.publish_to(&to, &"psst".into()),
                        Act::Ban(name) => {
                            self.banned.write().insert(name);
                            $on_ban(&self.feed);
                        }
                        Act::Fail => return Err("as ordered".into()),
                        Act::Panic => panic!("as ordered"),
                    }
                }
                Ok(())
            }

            fn enter(&self, #[message] guest: Enter) -> Result<(), String> {
                check(&self.banned.read(), &guest.name)
            }

            fn news(&mut self, #[message] _news: News, ctx: &mut Context<Self>) -> (usize, Vec<String>) {
                self.feed.report_presence(ctx.address().recipient());
                (self.feed.followers(), std::mem::take(&mut self.news))
            }
        }

        venue!($bird, checks: false);
    };
}

macro_rules! venue {
    ($bird:ident, checks: $checks:literal) => {
        impl Publishes for $bird {
            type Event = String;
            type Presence = String;
            const CHECKS_FOLLOWERS: bool = $checks;
        }

        impl Handler<PresenceChange<String>> for $bird {
            type Result = ();

            fn handle(&mut self, change: PresenceChange<String>, _: &mut Context<Self>) {
                self.news.extend(words(&change));
            }
        }
    };
}

durable_venue!(Club as "club", Feed::recheck_followers);
durable_venue!(Hall as "hall", std::convert::identity);

/// Isn't durable.
pub(super) struct Tent {
    banned: BTreeSet<String>,
    feed: Feed<Self>,
    news: Vec<String>,
}

bird!(Tent as "tent" { Do, Enter, EnterLate, News });
venue!(Tent, checks: true);

impl Actor for Tent {
    type Context = Context<Self>;
}

impl Bird for Tent {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { banned: BTreeSet::new(), feed: bird.feed()?, news: Vec::new() })
    }
}

impl ById for Tent {
    const PREFIX: &str = "tent-";
}

impl Handler<Do> for Tent {
    type Result = Result<(), String>;

    fn handle(&mut self, turn: Do, _: &mut Context<Self>) -> Self::Result {
        for act in turn.acts {
            match act {
                Act::Say(text) => self.feed.publish(&text),
                Act::Whisper { to } => self.feed.publish_to(&to, &"psst".into()),
                Act::Ban(name) => {
                    self.banned.insert(name);
                    self.feed.recheck_followers();
                }
                Act::Fail | Act::Panic => unreachable!("nothing is undone in memory"),
            }
        }
        Ok(())
    }
}

impl Handler<Enter> for Tent {
    type Result = Result<(), String>;

    fn handle(&mut self, guest: Enter, _: &mut Context<Self>) -> Self::Result {
        check(&self.banned, &guest.name)
    }
}

impl Handler<EnterLate> for Tent {
    type Result = ResponseFuture<Result<(), String>>;

    fn handle(&mut self, EnterLate(name): EnterLate, _: &mut Context<Self>) -> Self::Result {
        let verdict = check(&self.banned, &name);
        Box::pin(async move {
            tokio::time::sleep(EnterLate::TAKES).await;
            verdict
        })
    }
}

impl Handler<News> for Tent {
    type Result = MessageResult<News>;

    fn handle(&mut self, _: News, ctx: &mut Context<Self>) -> Self::Result {
        self.feed.report_presence(ctx.address().recipient());
        MessageResult((self.feed.followers(), std::mem::take(&mut self.news)))
    }
}
