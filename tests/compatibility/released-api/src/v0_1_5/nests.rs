//! Shedding, the schema, shutting down, feeds, logs, `until_some`, and the times of other crates.

use std::fmt::Debug;
use std::time::Duration;

use flock_actix::calls::MaybeOutcome;
use flock_actix::jobs::{Attempt, CheckpointType};
use flock_actix::logs::{LogError, LogPage, LogReader, StoredLog};
use flock_actix::{
    BirdRef, Builder, CallError, Feed, Flock, FollowRequest, Hears, Publishes, StartError, Wire,
};

use super::jar::{Jar, JarCalls as _};
use crate::v0_1_2::settings::read;
use crate::{gives, is};

implement!(CheckpointType => Copy, Debug, Send, Sync);
implement!(Option<u8> => MaybeOutcome<Outcome = u8>);
implement!(Result<Option<u8>, String> => MaybeOutcome<Outcome = Result<u8, String>>);

const _: fn(Builder, Duration) -> Builder = Builder::shed_after;
const _: fn(&Flock) = Flock::end_streams;

#[test]
fn each_released_variable_sets_its_field() {
    for (text, millis) in [("200ms", 200), ("0s", 0)] {
        for settings in read("shed_after", text) {
            assert_eq!(settings.shed_after, Some(Duration::from_millis(millis)));
        }
    }
}

async fn schema(nest: Builder) -> Result<String, StartError> {
    nest.pending_ddl().await
}

fn shut_down(nest: &Flock) -> impl Future<Output = ()> + Send + 'static {
    nest.shutdown_signal()
}

fn feeds<B: Publishes + Hears<M>, M: Wire>(
    feed: &Feed<B>,
    event: &B::Event,
    follower: FollowRequest<B, M>,
) -> FollowRequest<B, M> {
    let () = feed.publish_to("ada", event);
    let () = feed.publish_transient(event);
    follower.as_user("ada")
}

fn logs(
    log: &StoredLog<i64>,
    reader: &LogReader<i64>,
) -> impl DoubleEndedIterator<Item = i64> + ExactSizeIterator + 'static {
    gives::<Result<LogPage<i64>, LogError>>(reader.last_page(1_usize));
    log.newest_first()
}

fn report_borrowed(attempt: &Attempt, text: &str) {
    gives::<anyhow::Result<()>>(attempt.report(text));
}

fn outcomes(jar: &BirdRef<Jar>) {
    gives::<Result<Result<i64, String>, CallError>>(jar.at_least(1).until_some());
    is::<Option<u8>>(Some(1).into_outcome());
}

#[cfg(feature = "key-types")]
implement!(
    chrono::DateTime<chrono::Utc>, chrono::DateTime<chrono::FixedOffset>, jiff::Timestamp, jiff::ZonedDateTime,
    time::OffsetDateTime, time::UtcDateTime,
    => Into<flock_actix::Schedule>, flock_actix::When
);
