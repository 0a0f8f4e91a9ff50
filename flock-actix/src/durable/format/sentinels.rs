//! The states that have no stored field of their own, and are stored as sentinel values. Stored records have
//! these values, so they must not change. They are translated when a record is read or written.
//!
//! | state | sentinel |
//! |---|---|
//! | a reminder or a row of the inbox is [suspected of a crash](crate::durable::deaths) | its error is [`DIED`] |
//! | the same for the method that takes a job's result | its error is [`DIED_IN_RESULT`] |
//! | a job is parked | it pauses for exactly a century |
//!
//! An ordinary error or pause that equals a sentinel is stored with a slight change.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A hundred years, in microseconds.
pub(crate) const CENTURY: i64 = 36_525 * 86_400 * 1_000_000;

const DIED: &str = "its nest has died while it ran; it may end its process, for example by running \
                    out of memory";

const DIED_IN_RESULT: &str = "the method that takes its result has failed: its nest has died while it \
                              ran; it may end its process, for example by running out of memory";

/// Why work is stored as failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub(crate) enum Cause {
    Error(Box<str>),
    /// The work was suspected of crashing a nest, so it was stored as failed just before it ran. Its success removes
    /// this marker, so whoever finds it knows that the work hasn't finished.
    CrashMarker,
}

impl Cause {
    /// What operators see for a reminder, or a row of the inbox.
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Error(why) => why,
            Self::CrashMarker => DIED,
        }
    }

    /// What they see for a job.
    pub(crate) fn text_for_job(&self) -> &str {
        if *self == Self::CrashMarker { DIED_IN_RESULT } else { self.text() }
    }
}

impl From<String> for Cause {
    fn from(stored: String) -> Self {
        if stored == DIED { Self::CrashMarker } else { Self::Error(stored.into()) }
    }
}

impl From<Cause> for String {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::Error(why) if why.ends_with(DIED) => format!("{why}."),
            cause => cause.text().into(),
        }
    }
}

pub(crate) fn write_job_error<S: Serializer>(
    cause: &Option<Cause>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match cause {
        Some(Cause::CrashMarker) => Some(DIED_IN_RESULT).serialize(serializer),
        cause => cause.serialize(serializer),
    }
}

pub(crate) fn read_job_error<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Cause>, D::Error> {
    let stored = Option::<Box<str>>::deserialize(deserializer)?;
    Ok(stored
        .map(|text| if *text == *DIED_IN_RESULT { Cause::CrashMarker } else { Cause::Error(text) }))
}

/// The time that a parked job has in its record, and in its row's `wake_at`.
pub(crate) const fn parked_until(failed_at: i64) -> i64 {
    failed_at.saturating_add(CENTURY)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use crate::durable::format::sentinels::*;
    use crate::durable::jobs::stored::{Stage, StoredJob};

    const RELEASED: &str = "its nest has died while it ran; it may end its process, for example by running out of memory";

    /// Reads a job as version 0.1.4 has stored it, and checks that it is stored alike.
    fn released_job(error: &str, stage: &Value) -> StoredJob {
        let stored = json!({
            "name": "hold", "key": "k", "message": "Done<Hold>", "input": [], "started_at": 1, "trace": null,
            "attempts": 1, "error": error, "failed_at": 7, "ends_as": null, "stage": stage,
        });
        let job: StoredJob = from_value(stored.clone()).unwrap();
        assert_eq!(json!(job), stored);
        job
    }

    #[test]
    fn marks_have_their_released_sentinels_and_no_error_passes_for_one() {
        assert_eq!(json!(Cause::CrashMarker), RELEASED);
        assert_eq!(from_value::<Cause>(json!(RELEASED)).unwrap(), Cause::CrashMarker);
        assert_ne!(
            from_value::<Cause>(json!(Cause::Error(RELEASED.into()))).unwrap(),
            Cause::CrashMarker
        );

        let error = format!("the method that takes its result has failed: {RELEASED}");
        let stage = json!({ "ended": { "result": { "Ok": [] }, "failures": 1, "until": 9 } });
        let job = released_job(&error, &stage);
        assert!(job.has_crash_marker());
        let failed = StoredJob { error: Some(Cause::Error(error.into())), ..job };
        assert!(!from_value::<StoredJob>(json!(failed)).unwrap().has_crash_marker());
    }

    #[test]
    fn a_parked_job_has_its_released_sentinel_and_no_pause_passes_for_it() {
        let until = 3_155_760_000_000_007_i64;
        let job = released_job("too old", &json!({ "pausing": { "until": until } }));
        assert_eq!(job.stage, Stage::Parked);
        let pausing = StoredJob { stage: Stage::Pausing { until }, ..job };
        assert_ne!(from_value::<StoredJob>(json!(pausing)).unwrap().stage, Stage::Parked);
    }
}
