//! The command line.

use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};

use crate::kinds::{KINDS, Kind};

const USAGE: &str = "\
usage: tests/search [--release] [KIND...] [OPTION...]
  --for TIME       begins scenarios for this long, such as 90s, 10m or 1h
  --seeds N        runs at most N scenarios of each kind
  --first SEED     the first seed of each kind; random by default
  --patience TIME  a scenario that takes longer has failed; 10m by default
  --story PATH     the program that runs a scenario; by default the `story` of this build
Without a KIND, all kinds are searched.";

/// Random seeds begin above those of the tests.
const LEAST_FRESH_SEED: u64 = 1_000_000;

pub(crate) fn usage() -> String {
    let mut lines = vec![USAGE.to_owned()];
    for kinds in KINDS.chunk_by(|one, other| one.group == other.group) {
        let names: Vec<_> = kinds.iter().map(|kind| kind.name).collect();
        lines.push(format!("`{}` stands for: {}", kinds[0].group, names.join(" ")));
    }
    lines.join("\n")
}

#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) kinds: Vec<Kind>,
    pub(crate) time: Option<Duration>,
    pub(crate) seeds: Option<u64>,
    pub(crate) first: u64,
    pub(crate) patience: Duration,
    pub(crate) story: PathBuf,
}

impl Options {
    pub(crate) fn read(mut words: impl Iterator<Item = String>) -> anyhow::Result<Self> {
        let mut options = Self {
            kinds: KINDS.to_vec(),
            time: None,
            seeds: None,
            first: LEAST_FRESH_SEED + (RandomState::new().hash_one(0) >> 32),
            patience: Duration::from_secs(600),
            story: std::env::current_exe()?.with_file_name("story"),
        };
        let mut selected = Vec::new();
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("{word} needs a value"));
            match word.as_str() {
                "--for" => options.time = Some(time(&value()?)?),
                "--seeds" => options.seeds = Some(number(&value()?)?),
                "--first" => options.first = number(&value()?)?,
                "--patience" => options.patience = time(&value()?)?,
                "--story" => options.story = value()?.into(),
                _ if KINDS.iter().any(|kind| kind.is_selected_by(&word)) => selected.push(word),
                _ => bail!("{word:?} is neither a kind nor an option"),
            }
        }
        ensure!(options.time.is_some() || options.seeds.is_some(), "give --for or --seeds");
        ensure!(options.seeds != Some(0), "--seeds must be at least 1");
        if !selected.is_empty() {
            options.kinds.retain(|kind| selected.iter().any(|word| kind.is_selected_by(word)));
        }
        Ok(options)
    }
}

fn number(text: &str) -> anyhow::Result<u64> {
    text.parse().ok().with_context(|| format!("{text:?} isn't a whole number"))
}

fn time(text: &str) -> anyhow::Result<Duration> {
    humantime::parse_duration(text).with_context(|| format!("{text:?} isn't a time such as 10m"))
}
