//! Schedules, views that continue, the check, axum, and the feature `testing`.

use std::fmt::Debug;
use std::hash::Hash;

use flock_actix::check::{Finding, Report, Verdict, ViewReport, ViewVerdict};
use flock_actix::views::{ViewRow, view};
use flock_actix::{BirdName, Builder, Feed, Hatching, Publishes};
use serde::{Deserialize, Serialize};

use super::wallet::{Cents, Wallet};
use crate::is;

implement!(ViewReport => Clone, Debug, Send, Sync);
implement!(ViewVerdict => Copy, Debug, Eq, Hash, Send, Sync);

#[derive(ViewRow, Serialize, Deserialize)]
struct Balance {
    #[key]
    id: u32,
}

#[view("balances", of = Wallet, continues = "7c1d52e08a9b3f64-5d0e6a7f-9b2e41c6")]
fn balances(id: u32, _: &Cents) -> Balance {
    Balance { id }
}

async fn birds<B: Publishes>(bird: &Hatching, feed: &Feed<B>) -> anyhow::Result<bool> {
    let () = feed.recheck_followers();
    bird.is_first_of_its_name().await
}

fn check(nest: Builder, report: Report, finding: Finding) -> Vec<BirdName> {
    use ViewVerdict::{Filled, Kept, Refused, Unchecked, Unknown};

    drop(nest.check().log::<Wallet, i64>("ledger"));
    let _ =
        ([Verdict::Irreversible, Verdict::Stranded], [Kept, Filled, Refused, Unchecked, Unknown]);
    for ViewReport { name, verdict, birds, continues, why, .. } in is::<Vec<_>>(report.views) {
        let _: (&'static str, ViewVerdict, u64, Option<String>, String) =
            (name, verdict, birds, continues, why);
    }
    finding.birds
}

#[cfg(feature = "cron")]
pub(super) mod with_cron {
    use std::time::SystemTime;

    use flock_actix::{Cron, Hatch, MethodError, Stored, species};

    const _: fn(&Cron) -> Option<String> = Cron::warning;

    #[derive(Hatch)]
    pub(crate) struct Office(Stored<u32>);

    #[species("office")]
    impl Office {
        #[schedule("0 3 * * *", zone = "Europe/Berlin")]
        fn night(&mut self) {
            *self.0.write() += 1;
        }

        #[schedule("0 8 * * MON", zone = "UTC")]
        fn week(&mut self, _due: SystemTime) -> Result<(), MethodError> {
            Ok(())
        }

        pub(crate) fn schedules(&self) -> usize {
            self.0.reminders().len()
        }
    }
}

#[cfg(feature = "axum")]
mod with_axum {
    use axum_core::extract::{FromRequestParts, OptionalFromRequestParts};
    use axum_core::response::IntoResponse;
    use flock_actix::logs::LogError;
    use flock_actix::views::ViewError;
    use flock_actix::web::{HttpError, IdempotencyKey, Sse};
    use flock_actix::{CallError, FollowError, MethodError, RequestError};

    implement!(CallError, FollowError, HttpError, LogError, MethodError, RequestError, Sse, ViewError => IntoResponse);
    implement!(IdempotencyKey => FromRequestParts<(), Rejection = HttpError>, OptionalFromRequestParts<()>);
}

#[cfg(feature = "actix-web")]
implement!(flock_actix::logs::LogError => actix_web::ResponseError);

#[cfg(feature = "testing")]
mod with_testing {
    use std::time::Duration;

    use flock_actix::store::conformance::{Failures, WatchedStore, check_wrapper};
    use flock_actix::testing::{Advanced, Insertion, MemoryStore, TestFlock};

    use crate::v0_1_4::wallet::Export;

    const _: fn(&MemoryStore, &str, &str, &str, &str) -> Insertion = MemoryStore::insert_into_inbox;
    const _: fn(Insertion) = Insertion::commit;

    async fn tests(flock: &TestFlock) {
        let _: Advanced = flock.advance_while_hanging::<Export>(Duration::ZERO).await;
        let _: Result<(), Failures> = check_wrapper(|store: WatchedStore| store).await;
    }
}
