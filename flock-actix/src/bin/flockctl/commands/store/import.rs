//! `store import`: adds the flocks of an export to a store, in one transaction.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use flock_actix::store::StoreSource;
use flock_actix::store::transfer::{Counts, Item, Session};
use serde_json::{Value, json};

use crate::commands::store::lines::{FORMAT, Header, Line, sum_up};
use crate::failure::{Code, Failure, Result};
use crate::output::Output;

/// Has room for the largest state and arguments of a bird, and its outbox, in base64.
const MAX_LINE: u64 = 128 << 20;

/// A batch is written once it has this many rows, or bytes of input.
const BATCH_ROWS: usize = 1000;
const BATCH_BYTES: usize = 4 << 20;

pub(super) async fn run(output: &Output, store: StoreSource, file: Option<&Path>) -> Result {
    let mut input = Input::open(file)?;
    // Before the store is opened, so that a wrong file leaves no tables behind.
    let header = input.header()?;
    let session = Session::for_writing(&store).await?;
    session.warnings().iter().for_each(|warning| output.note(format!("warning: {warning}")));
    check_target(&session, &header).await?;
    let copied = copy(output, &mut input, &session, &header).await;
    copied.map_err(|it| Failure { text: format!("nothing was imported: {}", it.text), ..it })?;
    session.commit().await?;
    let summary = format!("imported {}", header.summary());
    output.result(&json!({ "done": true, "flocks": header.flocks }), summary)
}

/// Two histories of one flock can't be merged, so the store must have none.
async fn check_target(session: &Session, header: &Header) -> Result {
    let present = session.flocks().await?;
    for flock in header.flocks.keys() {
        if let Some(counts) = present.get(flock) {
            let text = format!("the store already has the flock {flock} ({})", sum_up(counts));
            return Err(Code::Refused.because(text).hint("import into a new database or file"));
        }
        if session.has_nests(flock).await? {
            let text = format!("nests of the flock {flock} are running on this store");
            return Err(Code::Refused
                .because(text)
                .hint("stop them, and wait 10 s if they were killed"));
        }
    }
    Ok(())
}

async fn copy(output: &Output, input: &mut Input, session: &Session, header: &Header) -> Result {
    let (bar, mut batch) = (output.progress("importing", header.total()), Batch::default());
    let mut found: BTreeMap<_, _> =
        header.flocks.keys().map(|it| (it, Counts::default())).collect();
    while let Some(text) = input.line()? {
        let line: Line = serde_json::from_str(&text).map_err(|why| input.fault(why))?;
        let (flock, item) = line.into_item().map_err(|why| input.fault(why))?;
        let counts =
            found.get_mut(&flock).ok_or_else(|| input.fault("the header lacks its flock"))?;
        counts.add(item.table(), 1);
        if flock != batch.flock || batch.items.len() >= BATCH_ROWS || batch.bytes >= BATCH_BYTES {
            session.write(&batch.flock, &batch.items).await?;
            batch = Batch { flock, ..Batch::default() };
        }
        batch.bytes += text.len();
        batch.items.push(item);
        bar.inc(1);
    }
    for ((flock, announced), found) in header.flocks.iter().zip(found.values()) {
        if announced != found {
            let (announced, found) = (sum_up(announced), sum_up(found));
            let text =
                format!("the header announces {announced} for {flock}, but there are {found}");
            return Err(Code::Refused
                .because(text)
                .hint("the file is incomplete: export it again"));
        }
    }
    Ok(session.write(&batch.flock, &batch.items).await?)
}

#[derive(Default)]
struct Batch {
    flock: String,
    items: Vec<Item>,
    bytes: usize,
}

struct Input {
    reader: Box<dyn BufRead>,
    /// The number of the last line that was read.
    number: u64,
}

impl Input {
    fn open(file: Option<&Path>) -> Result<Self> {
        let reader: Box<dyn BufRead> = match file {
            None => Box::new(io::stdin().lock()),
            Some(path) => Box::new(BufReader::new(File::open(path).map_err(|why| {
                // It may be a store's URL in the wrong place, so the error doesn't repeat it.
                let failure = Code::NotFound.because(format!("can't open the export: {why}"));
                failure.hint("name the file, and the store with --store")
            })?)),
        };
        Ok(Self { reader, number: 0 })
    }

    fn header(&mut self) -> Result<Header> {
        let first = self.line()?.and_then(|line| serde_json::from_str::<Value>(&line).ok());
        let first = first.unwrap_or_default();
        match first["flock_export"].as_u64() {
            Some(format) if format > u64::from(FORMAT) => {
                let text = format!("the export has format {format}, but this build knows {FORMAT}");
                Err(Code::Refused.because(text).hint("use the version of flockctl that wrote it"))
            }
            Some(_) => serde_json::from_value(first).map_err(|why| self.fault(why)),
            None => {
                let failure =
                    Code::Refused.because("the input doesn't begin with an export's header");
                Err(failure.hint("`flockctl store export` writes one"))
            }
        }
    }

    /// Returns the next line that isn't empty.
    fn line(&mut self) -> Result<Option<String>> {
        loop {
            let mut bytes = Vec::new();
            self.number += 1;
            let read = self.reader.by_ref().take(MAX_LINE + 1).read_until(b'\n', &mut bytes);
            if read.map_err(|why| self.fault(why))? as u64 > MAX_LINE {
                return Err(self.fault("it is longer than 128 MiB"));
            }
            let Ok(text) = str::from_utf8(&bytes) else {
                let hint = "unpack the file if it is compressed, or convert it from UTF-16";
                return Err(self.fault("it isn't UTF-8").hint(hint));
            };
            match text.trim_start_matches('\u{feff}').trim() {
                "" if text.is_empty() => return Ok(None),
                "" => {}
                line => return Ok(Some(line.to_owned())),
            }
        }
    }

    fn fault(&self, why: impl Display) -> Failure {
        // serde_json sees each line alone, and calls it the first.
        let why = why.to_string().replace(" at line 1 column", " at column");
        Code::Refused.because(format!("line {}: {why}", self.number)).hint("export the store again")
    }
}
