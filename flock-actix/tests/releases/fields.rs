//! Fields that a build drops, or seems to have renamed.

use std::fmt::Display;
use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::views::ViewError;
use flock_actix::watching::Problem;
use flock_actix::{Flock, Hatch, Stored, species};
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

use crate::site::Site;
use crate::waiting::eventually;
use crate::wallets::*;

/// Calls a method of a build's wallet.
macro_rules! call {
    ($nest:expr, $build:ident[$id:expr].$($call:tt)*) => {{
        use crate::wallets::$build::{Wallet, WalletCalls};
        $nest.by_id::<Wallet>($id).unwrap().$($call)*.deadline(harness::PATIENCE).await
    }};
}

#[track_caller]
pub(crate) fn assert_says(text: impl Display, words: &[&str]) {
    let text = text.to_string();
    assert!(words.iter().all(|word| text.contains(word)), "{text:?} lacks one of {words:?}");
}

const RENAME: &str = "it has `cents`, which this build would drop, and lacks `balance`";

fn dropped(nest: &Flock) -> Vec<String> {
    let describe = |problem| match problem {
        Problem::FieldDropped { species, field, last, .. } => {
            Some(format!("{species} {field} {last}"))
        }
        _ => None,
    };
    nest.health().problems.into_iter().filter_map(describe).collect()
}

/// Wallet 1 has 5000 in its state, and wallet 2 in an entry.
macro_rules! fill {
    ($site:expr, $build:ident) => {
        let nest = $site.nest::<$build::Wallet>().await;
        call!(nest, $build[1].add($build::sum(5000))).unwrap();
        call!(nest, $build[2].fill("rent".into(), 5000)).unwrap();
        nest.leave().await.unwrap();
    };
}

on!(sqlite, postgres: a_drop_is_a_problem_until_it_is_declared);
async fn a_drop_is_a_problem_until_it_is_declared(site: &Site) {
    fill!(site, wider);
    let nest = site.nest::<narrowed::Wallet>().await;
    call!(nest, narrowed[2].fill("rent".into(), 1)).unwrap();
    assert_eq!(dropped(&nest), [""; 0]);
    nest.leave().await.unwrap();

    fill!(site, wider);
    let nest = site.nest::<first::Wallet>().await;
    call!(nest, first[1].add_one()).unwrap();
    assert_eq!(dropped(&nest), [""; 0]);
    call!(nest, first[2].fill("rent".into(), 1)).unwrap();
    assert_eq!(dropped(&nest), ["wallet bonus wallet-2"]);
    assert!(nest.health().ready);
    assert_says(&nest.health().problems[0], &["wallet", "`bonus`", "DROPPED_FIELDS"]);
    nest.leave().await.unwrap();
}

on!(sqlite, postgres: a_rename_is_refused_and_its_remedy_works);
async fn a_rename_is_refused_and_its_remedy_works(site: &Site) {
    fill!(site, first);
    let nest = site.nest::<renamed::Wallet>().await;
    let error = call!(nest, renamed[1].add_one()).unwrap_err();
    assert_says(error, &[RENAME, "#[serde(rename = \"cents\")]", "FLOCK_ALLOW_RENAMES=wallet"]);
    nest.leave().await.unwrap();

    let nest = site.nest::<mended::Wallet>().await;
    assert_eq!(call!(nest, mended[1].amount()), Ok(5000));
    assert_eq!(dropped(&nest), [""; 0]);
    nest.leave().await.unwrap();
}

#[simulated::test]
async fn a_rename_that_is_allowed_leaves_the_old_field_in_the_store() {
    let site = Site::memory().unwrap();
    fill!(site, first);
    let renamed = || site.builder().species::<renamed::Wallet>();
    for (builder, is_allowed) in [
        (renamed().allow_renames("purse"), false),
        (renamed().allow_renames("wallet"), true),
        (site.builder().species::<lenient::Wallet>(), true),
    ] {
        let nest = builder.local().await.unwrap();
        assert_eq!(call!(nest, first[1].amount().fresh()).ok(), is_allowed.then_some(0));
        nest.leave().await.unwrap();
    }
    let nest = site.nest::<lenient::Wallet>().await;
    call!(nest, lenient[1].add_one()).unwrap();
    nest.leave().await.unwrap();
    let nest = site.nest::<first::Wallet>().await;
    assert_eq!(call!(nest, first[1].amount()), Ok(5000));
}

/// A wallet that has never stored a state, but an entry.
#[derive(Hatch)]
struct Pots(#[hatch(map = "pots")] flock_actix::state::StoredMap<String, first::Sum>);

#[species("wallet", id = u32)]
impl Pots {
    fn open(&mut self) {
        self.0.insert("rent".into(), first::sum(5000));
    }
}

#[simulated::test]
async fn the_error_of_an_entry_names_bird_map_and_key() {
    let site = Site::memory().unwrap();
    let nest = site.nest::<Pots>().await;
    nest.by_id::<Pots>(2).unwrap().open().deadline(PATIENCE).await.unwrap();
    nest.leave().await.unwrap();
    let entry = "the entry \"rent\" in the map \"pots\" of wallet-2";

    let nest = site.nest::<renamed::Wallet>().await;
    assert_says(call!(nest, renamed[2].amount()).unwrap_err(), &[entry, RENAME]);
    nest.leave().await.unwrap();
    let nest = site.nest::<retyped::Wallet>().await;
    assert_says(call!(nest, retyped[2].amount()).unwrap_err(), &[entry, "expected a string"]);
}

#[simulated::test]
async fn neither_a_view_nor_a_read_of_the_store_makes_a_zero_of_a_renamed_field() {
    let site = Site::memory().unwrap();
    fill!(site, first);
    let nest = site.builder().view::<renamed::ByAmount>().species::<renamed::Wallet>();
    let nest = nest.local().await.unwrap();
    eventually(async || format!("{:?}", nest.health().problems).contains(RENAME)).await;
    let rows = nest.view::<renamed::ByAmount>().all().await;
    assert!(matches!(rows, Err(ViewError::Incomplete { .. })), "{rows:?}");
    let wallet = nest.by_id::<renamed::Wallet>(1).unwrap();
    assert_says(nest.stored_state::<renamed::Sum>(&wallet).await.unwrap_err(), &[RENAME]);
}

/// Reads the old state as one type if `PARTS` is 1, and also its other field if it is 2.
#[derive(Default, Serialize, Deserialize)]
struct Total<const PARTS: u8>(u64);

fn total<const PARTS: u8>(old: &OldState) -> anyhow::Result<Total<PARTS>> {
    #[derive(Deserialize)]
    struct Cents {
        cents: u64,
    }
    #[derive(Deserialize)]
    struct Bonus {
        bonus: u64,
    }
    let bonus = if PARTS == 2 { old.decode::<Bonus>()?.bonus } else { 0 };
    Ok(Total(old.decode::<Cents>()?.cents + bonus))
}

macro_rules! upgrading {
    ($bird:ident, $parts:literal) => {
        #[versioned]
        impl Versioned for Total<$parts> {
            const VERSION: u32 = 2;

            fn upgrade(old: OldState) -> anyhow::Result<Self> {
                total(&old)
            }
        }

        #[derive(Hatch)]
        pub(crate) struct $bird(Stored<Total<$parts>>);

        #[species("wallet", id = u32)]
        impl $bird {
            fn amount(&self) -> u64 {
                self.0.read().0
            }
        }
    };
}
upgrading!(Forgetful, 1);
upgrading!(Thorough, 2);

#[simulated::test]
async fn an_upgrade_drops_the_fields_that_none_of_its_types_has() {
    async fn dropped_by<B: flock_actix::Bird>() -> Vec<String> {
        let site = Site::memory().unwrap();
        fill!(site, wider);
        let nest = site.nest::<B>().await;
        assert_eq!(call!(nest, first[1].amount().fresh()), Ok(5000));
        dropped(&nest)
    }
    assert_eq!(dropped_by::<Forgetful>().await, ["wallet bonus wallet-1"]);
    assert_eq!(dropped_by::<Thorough>().await, [""; 0]);
}

#[simulated::test]
async fn a_renamed_message_is_not_handled_and_a_renamed_answer_says_that_its_call_was() {
    let site = Site::memory().unwrap();
    let host = site.builder().form_after(Duration::ZERO).species::<first::Wallet>();
    let host = host.join().await.unwrap();
    let caller = site.builder().weight(0).join().await.unwrap();

    let refused = [
        call!(caller, renamed[1].add(renamed::sum(5000))),
        call!(caller, renamed[1].add_plain(5000)),
        call!(caller, renamed[1].add(renamed::sum(5000)).once("a")),
    ];
    for error in refused.map(Result::unwrap_err) {
        assert!(matches!(error, CallError::NotDecodable(_)), "{error}");
        assert_says(error, &["wasn't handled", "it has `balance`", "lacks `cents`"]);
    }
    assert_eq!(call!(caller, wider[1].add(wider::sum(100)).once("a")), Ok(()));

    let refused = [
        call!(caller, renamed[1].add_one()),
        call!(caller, renamed[1].add_one().once("b")),
        call!(caller, renamed[1].add_one().once("b")),
    ];
    for error in refused.map(Result::unwrap_err) {
        assert_says(error, &["the call has taken effect", RENAME]);
    }
    assert_eq!(call!(host, first[1].amount()), Ok(102));

    let allowing = site.builder().weight(0).allow_renames("wallet").join().await.unwrap();
    assert!(call!(allowing, renamed[1].add_one()).is_ok());
}

/// Keeps a plain number, so that its state is the same in all builds.
macro_rules! clerk {
    ($build:ident, $field:ident) => {
        mod $build {
            use std::time::Duration;

            use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
            use flock_actix::reminders::{Due, Schedule};
            use flock_actix::*;

            #[derive(Default, serde::Serialize, serde::Deserialize)]
            #[serde(tag = "type")]
            pub(super) enum Bill {
                #[default]
                None,
                Open {
                    #[serde(default)]
                    $field: u64,
                },
            }

            impl Bill {
                const fn amount(&self) -> u64 {
                    if let Self::Open { $field } = self { *$field } else { 0 }
                }
            }

            impl Job for Bill {
                type Output = ();

                async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
                    attempt.data::<bool>()?;
                    Ok(())
                }
            }

            #[derive(Hatch)]
            pub(super) struct Clerk(Stored<Vec<u64>>);

            #[species("clerk", args = Bill)]
            impl Clerk {
                pub(super) fn plan(&mut self) {
                    let soon = Schedule::after(Duration::ZERO);
                    self.0.remind_with("later", soon, &Bill::Open { $field: 1 }).unwrap();
                    self.0.run("charge", Bill::Open { $field: 2 }).unwrap();
                }

                pub(super) fn seen(&self) -> Vec<u64> {
                    self.0.read().clone()
                }

                /// Fails until the job is done.
                fn later(&mut self, due: Due<Bill>) -> Result<(), &'static str> {
                    self.0.read().first().ok_or("too early")?;
                    self.0.write().push(due.value.amount());
                    Ok(())
                }

                fn charged(&mut self, done: Done<Bill>) {
                    self.0.write().push(done.job.amount());
                }
            }
        }
    };
}
clerk!(old, cents);
clerk!(new, balance);

#[simulated::test]
async fn renamed_arguments_reminders_and_jobs_wait_for_a_build_that_reads_them() {
    use old::ClerkCalls;

    let site = Site::memory().unwrap();
    let nest = site.nest::<old::Clerk>().await;
    nest.start::<old::Clerk>("bob", old::Bill::Open { cents: 9 }).await.unwrap();
    let ada = nest.start::<old::Clerk>("ada", old::Bill::None).await.unwrap();
    ada.plan().deadline(PATIENCE).await.unwrap();
    nest.leave().await.unwrap();

    let builder = site.builder().species::<new::Clerk>().data(true);
    let mut events = builder.events();
    let nest = builder.local().await.unwrap();
    let mut awaited = vec!["its arguments", "the job is refused", "the message is refused"];
    while !awaited.is_empty() {
        let event = tokio::time::timeout(PATIENCE, events.recv()).await;
        let text =
            event.unwrap_or_else(|_| panic!("no event has {awaited:?}")).unwrap().to_string();
        awaited.retain(|expected| !(text.contains(expected) && text.contains(RENAME)));
    }
    nest.leave().await.unwrap();

    let nest = site.builder().species::<old::Clerk>().data(true).local().await.unwrap();
    let ada = nest.bird::<old::Clerk>("ada").unwrap();
    eventually(async || ada.seen().await == Ok(vec![2, 1])).await;
}
