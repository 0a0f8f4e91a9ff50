//! `DiaryBird`: a species that has different state formats in two builds.

use actix::{Actor, Context, Handler, Message, MessageResult};
use flock_actix::{Bird, Hatching, Migrate, SnapshotError};
use serde::{Deserialize, Serialize};

/// Appends a text to the diary.
#[derive(Clone, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub struct Write(pub String);

/// Returns the whole text.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "String")]
pub struct Read;

/// The first build's diary: one text.
#[derive(Debug)]
pub struct DiaryBird(String);

/// The first build's state format.
#[derive(Debug, Serialize, Deserialize)]
pub struct Pages {
    text: String,
    lines: u32,
}

impl Actor for DiaryBird {
    type Context = Context<Self>;
}

impl Bird for DiaryBird {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(String::new()))
    }
}

impl Migrate for DiaryBird {
    type Snapshot = Pages;

    fn snapshot(&mut self) -> Pages {
        Pages { text: self.0.clone(), lines: 1 }
    }

    fn restore((): (), pages: Result<Pages, SnapshotError>, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(pages?.text))
    }
}

flock_actix::bird!(DiaryBird as "diary", migrates { Write, Read });

impl Handler<Write> for DiaryBird {
    type Result = ();

    fn handle(&mut self, Write(what): Write, _: &mut Context<Self>) {
        self.0.push_str(&what);
    }
}

impl Handler<Read> for DiaryBird {
    type Result = MessageResult<Read>;

    fn handle(&mut self, _: Read, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.0.clone())
    }
}

/// The second build of the species.
pub mod later {
    use super::{
        Actor, Bird, Context, Deserialize, Handler, Hatching, MessageResult, Migrate, Read,
        Serialize, SnapshotError, Write,
    };

    /// The second build's diary: a list of lines.
    #[derive(Debug, Default)]
    pub struct DiaryBird(Vec<String>);

    /// The second build's state format.
    #[derive(Debug, Serialize, Deserialize)]
    pub struct Pages {
        lines: Vec<String>,
    }

    impl Actor for DiaryBird {
        type Context = Context<Self>;
    }

    impl Bird for DiaryBird {
        type Args = ();

        async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
            Ok(Self::default())
        }
    }

    impl Migrate for DiaryBird {
        type Snapshot = Pages;

        fn snapshot(&mut self) -> Pages {
            Pages { lines: self.0.clone() }
        }

        /// `pages` is an error if the snapshot has the old format. If the bird's name starts with
        /// "dear", the bird converts the old snapshot. Any other bird returns the error, and so
        /// starts afresh from its arguments.
        fn restore(
            (): (),
            pages: Result<Pages, SnapshotError>,
            bird: &Hatching,
        ) -> anyhow::Result<Self> {
            match pages {
                Err(error) if bird.name().as_str().starts_with("dear") => {
                    let old: super::Pages = rmp_serde::from_slice(error.bytes())?;
                    Ok(Self(vec![old.text, error.to_string()]))
                }
                pages => Ok(Self(pages?.lines)),
            }
        }
    }

    flock_actix::bird!(DiaryBird as "diary", migrates { Write, Read });

    impl Handler<Write> for DiaryBird {
        type Result = ();

        fn handle(&mut self, Write(what): Write, _: &mut Context<Self>) {
            self.0.push(what);
        }
    }

    impl Handler<Read> for DiaryBird {
        type Result = MessageResult<Read>;

        fn handle(&mut self, _: Read, _: &mut Context<Self>) -> Self::Result {
            MessageResult(self.0.join("|"))
        }
    }
}
