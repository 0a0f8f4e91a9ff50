//! How each kind of value is written, and its limits.

use std::marker::PhantomData;
use std::time::Duration;

use bytesize::ByteSize;
use flock_proto::{NestName, Policy, Rebalancing, Shown};

use crate::api::settings::field::{Kind, Output};
use crate::api::settings::text;
use crate::base::runtime::sockets::address;
use crate::base::runtime::threads;

/// The most entries of a list.
const MAX_ITEMS: usize = 1000;

fn refused<T>(text: &str, why: impl std::fmt::Display) -> Result<T, String> {
    Err(format!("\"{}\" {why}", Shown(text)))
}

/// The name of a nest, a label, a zone or a host.
pub(super) struct Name;

impl Kind<String> for Name {
    fn parse(text: &str) -> Result<String, String> {
        match NestName::new(text) {
            Ok(_) => Ok(text.to_owned()),
            Err(_) => refused(text, "isn't a name: write 1 to 255 bytes"),
        }
    }

    fn show(value: &String) -> Output {
        Output::Text(value.clone())
    }
}

/// An address that nests dial.
pub(super) struct Dial;

impl Kind<String> for Dial {
    fn parse(text: &str) -> Result<String, String> {
        let refuse = |why| refused(text, format_args!("isn't an address: {why}"));
        address::fault(text).map_or_else(|| Ok(text.to_owned()), refuse)
    }

    fn show(value: &String) -> Output {
        Name::show(value)
    }
}

/// An address to listen on. Port 0 means any free port.
pub(super) struct Listen;

impl Kind<String> for Listen {
    fn parse(text: &str) -> Result<String, String> {
        let with_port = text.strip_suffix(":0").map(|host| format!("{host}:1"));
        match address::fault(with_port.as_deref().unwrap_or(text)) {
            None => Ok(text.to_owned()),
            Some(why) => refused(text, format_args!("isn't an address: {why}")),
        }
    }

    fn show(value: &String) -> Output {
        Name::show(value)
    }
}

#[cfg(feature = "http")]
pub(super) struct HttpAddress;

#[cfg(feature = "http")]
impl Kind<String> for HttpAddress {
    fn parse(text: &str) -> Result<String, String> {
        match address::without_lookup(text) {
            Some(_) => Ok(text.to_owned()),
            None => refused(text, "isn't `ip:port`: write `0.0.0.0:9101` or `127.0.0.1:9101`"),
        }
    }

    fn show(value: &String) -> Output {
        Name::show(value)
    }
}

/// Entries that are separated by commas or white space.
pub(super) struct List<K>(PhantomData<K>);

impl<K: Kind<String>> Kind<Vec<String>> for List<K> {
    fn parse(text: &str) -> Result<Vec<String>, String> {
        Self::parse_list(&text::items(text)?)
    }

    fn parse_list(items: &[String]) -> Result<Vec<String>, String> {
        if items.len() > MAX_ITEMS {
            return Err(format!("it has {} entries: the most is {MAX_ITEMS}", items.len()));
        }
        items.iter().map(|item| K::parse(item)).collect()
    }

    fn show(value: &Vec<String>) -> Output {
        Output::List(value.iter().map(K::show).collect())
    }
}

pub(super) struct Switch;

impl Kind<bool> for Switch {
    fn parse(text: &str) -> Result<bool, String> {
        match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok(true),
            "false" | "no" | "off" | "0" => Ok(false),
            _ => refused(text, "is neither `true` nor `false`"),
        }
    }

    fn show(value: &bool) -> Output {
        Output::Switch(*value)
    }
}

pub(super) struct Count<const MIN: u32, const MAX: u32>;

impl<T, const MIN: u32, const MAX: u32> Kind<T> for Count<MIN, MAX>
where
    T: Copy + TryFrom<u32> + TryInto<u64>,
{
    fn parse(text: &str) -> Result<T, String> {
        let number = text.parse().ok().filter(|number| (MIN..=MAX).contains(number));
        match number.map(T::try_from) {
            Some(Ok(number)) => Ok(number),
            _ => refused(text, format_args!("isn't a whole number from {MIN} to {MAX}")),
        }
    }

    fn show(value: &T) -> Output {
        Output::Number((*value).try_into().unwrap_or(u64::MAX))
    }
}

/// A number of threads, or `cores`.
pub(super) struct Workers;

type WorkerCount = Count<1, 1024>;

impl Kind<usize> for Workers {
    fn parse(text: &str) -> Result<usize, String> {
        if text.eq_ignore_ascii_case("cores") {
            return Ok(threads::cores());
        }
        WorkerCount::parse(text).map_err(|why| format!("{why}, or `cores`"))
    }

    fn show(value: &usize) -> Output {
        WorkerCount::show(value)
    }
}

/// A time with its unit, up to `MAX_DAYS`.
pub(super) struct Span<const MAX_DAYS: u64 = 365>;

impl<const MAX_DAYS: u64> Kind<Duration> for Span<MAX_DAYS> {
    fn parse(text: &str) -> Result<Duration, String> {
        // In lower case, because humantime would read `5M` as five months.
        match humantime::parse_duration(&text.to_lowercase()) {
            Ok(span) if span <= Duration::from_hours(24 * MAX_DAYS) => Ok(span),
            Ok(_) => refused(text, format_args!("is too long: the most is {MAX_DAYS} days")),
            Err(_) if text.parse::<f64>().is_ok_and(|number| number > 0.0) => {
                refused(text, format_args!("needs a unit: write `{text}s` or `{text}ms`"))
            }
            Err(_) => refused(text, "isn't a time: write it like `500ms`, `1.5s` or `1h 30m`"),
        }
    }

    fn show(value: &Duration) -> Output {
        Output::Text(humantime::format_duration(*value).to_string())
    }
}

/// A number of bytes, up to `MAX`.
pub(super) struct Size<const MAX: u64>;

impl<const MAX: u64> Kind<usize> for Size<MAX> {
    fn parse(text: &str) -> Result<usize, String> {
        let Ok(ByteSize(bytes)) = text.parse() else {
            return refused(text, "isn't a size: write it like `512 KiB`, `1.5 MiB` or `2 GB`");
        };
        match usize::try_from(bytes) {
            Ok(size) if bytes <= MAX => Ok(size),
            _ => refused(text, format_args!("is too large: the most is {}", exact_size(MAX))),
        }
    }

    fn show(value: &usize) -> Output {
        Output::Text(exact_size(*value as u64))
    }
}

/// Writes a size in the largest unit that needs no rounding.
fn exact_size(bytes: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    let fitting = units.into_iter().find(|(_, bits)| bytes > 0 && bytes.trailing_zeros() >= *bits);
    let (unit, bits) = fitting.unwrap_or(("B", 0));
    format!("{} {unit}", bytes >> bits)
}

/// One of a few words.
pub(super) struct Choice;

impl Kind<Rebalancing> for Choice {
    fn parse(text: &str) -> Result<Rebalancing, String> {
        match text.to_ascii_lowercase().as_str() {
            "active" => Ok(Rebalancing::Active),
            "passive" => Ok(Rebalancing::Passive),
            _ => refused(text, "is neither `active` nor `passive`"),
        }
    }

    fn show(value: &Rebalancing) -> Output {
        Output::Text(format!("{value:?}").to_lowercase())
    }
}

impl Kind<Policy> for Choice {
    fn parse(text: &str) -> Result<Policy, String> {
        let word = text.to_ascii_lowercase();
        let nests = word.strip_prefix("quorum").map(|rest| rest.trim_matches([':', ' ', '(', ')']));
        match (word.as_str(), nests.map(str::parse)) {
            ("available", _) => Ok(Policy::Available),
            ("majority", _) => Ok(Policy::Majority),
            (_, Some(Ok(nests @ 1..=1000))) => Ok(Policy::Quorum(nests)),
            _ => refused(text, "isn't `available`, `majority`, or `quorum:N` with 1 to 1000 nests"),
        }
    }

    fn show(value: &Policy) -> Output {
        Output::Text(match value {
            Policy::Quorum(nests) => format!("quorum:{nests}"),
            other => format!("{other:?}").to_lowercase(),
        })
    }
}
