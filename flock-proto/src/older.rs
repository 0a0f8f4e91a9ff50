//! What this crate has only for nests of older releases.
//!
//! Version 0.1.0 drops the fields of a record that it doesn't know. So newer facts travel in the
//! fields that it does know, encoded as the constants below describe. Only the codecs use these
//! encodings: the rest of the crate sees [`Record`](crate::Record), [`Arguments`](crate::Arguments)
//! and [`Profile`](crate::Profile). No store holds them.
//!
//! A rule that older nests would break is a variant of [`Capability`]. Besides, two files exist for
//! flocks of several builds:
//!
//! - `nest/membership/plain_ring.rs` keeps the placement of version 0.1.0 after its nests are gone,
//!   until birds may move.
//! - `placement/non_durable_hosts.rs` keeps out nests that would run durable birds without their
//!   store.

use bytes::Bytes;

use crate::base::diversion::Diversion;
use crate::{BuildId, NestId, SpeciesId};

/// A bird that is being stopped is sent as grounded, with this reason and crash count. Real counts
/// are at least 1.
pub(crate) const STOPPING: (&str, u32) = ("the bird is being stopped", 0);

/// Version 0.1.0 grounds a bird whose arguments it can't decode, with a reason that begins like
/// this.
pub(crate) const UNDECODABLE: &str = "its arguments are not decodable";

/// A bird that a call has started is sent with this idempotency key.
pub(crate) const ON_DEMAND: u64 = u64::from_le_bytes(*b"ondemand");

/// The need for a store, and a nest's durable species, are sent as labels that begin like this.
/// Users' labels have no control characters.
const DURABLE: &str = "\u{1}durable:";

/// A [`Diversion`] is sent as a label that begins like this. Version 0.1.6 and older would find no nest
/// with that label, so `nest/birds/diversions.rs` removes it when such a nest joins.
const DIVERTED: &str = "\u{1}diverted:";

/// A bird's labels are sent in front of its arguments: this prefix, the labels one per line, and a
/// zero byte. No user's arguments begin like this.
const LABELLED: &[u8] = b"\xc1\xffon:";

pub(crate) fn durable_label(species: SpeciesId) -> String {
    format!("{DURABLE}{:016x}", species.0)
}

pub(crate) fn is_durable_label(label: &str) -> bool {
    label.starts_with(DURABLE)
}

pub(crate) fn diversion_label(diversion: &Diversion) -> String {
    let Diversion { to, left, by, after_seal } = diversion;
    let numbers = [by.0, *after_seal, to.0].into_iter().chain(left.iter().map(|build| build.0));
    let numbers: Vec<_> = numbers.map(|number| format!("{number:x}")).collect();
    [DIVERTED, &numbers.join(",")].concat()
}

pub(crate) fn is_diversion_label(label: &str) -> bool {
    label.starts_with(DIVERTED)
}

pub(crate) fn read_diversion(label: &str) -> Option<Diversion> {
    let texts = label.strip_prefix(DIVERTED)?.split(',');
    let mut numbers = texts.map(|text| u64::from_str_radix(text, 16).ok());
    Some(Diversion {
        by: NestId(numbers.next()??),
        after_seal: numbers.next()??,
        to: BuildId(numbers.next()??),
        left: numbers.map(|number| number.map(BuildId)).collect::<Option<_>>()?,
    })
}

/// Puts labels in front of a bird's arguments.
pub(crate) fn join_labels(labels: &[String], args: Bytes) -> Bytes {
    if labels.is_empty() {
        return args;
    }
    [LABELLED, labels.join("\n").as_bytes(), &[0], &args].concat().into()
}

/// Returns the labels in front of a bird's arguments, one per line, and where the arguments begin.
pub(crate) fn split_labels(joined: &[u8]) -> (&str, usize) {
    let labels = joined
        .strip_prefix(LABELLED)
        .and_then(|rest| std::ffi::CStr::from_bytes_until_nul(rest).ok()?.to_str().ok());
    labels.map_or(("", 0), |labels| (labels, LABELLED.len() + labels.len() + 1))
}
