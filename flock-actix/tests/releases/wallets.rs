//! Builds of the species `wallet`. All that it stores, takes and answers is a `Sum`, whose fields differ.

/// Defines a build from the fields of `Sum`, the field with the amount, and the species' constants.
macro_rules! build {
    ($build:ident { $($fields:tt)* } $amount:ident $($constants:tt)*) => {
        #[allow(dead_code, reason = "each test uses its own part of a build")]
        pub(crate) mod $build {
            use std::time::Duration;

            use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
            use flock_actix::views::{ViewRow, view};
            use flock_actix::reminders::{Due, Schedule};
            use flock_actix::state::StoredMap;
            use flock_actix::*;
            use serde::{Deserialize, Serialize};

            #[derive(Debug, Default, Serialize, Deserialize)]
            #[serde(default)]
            pub(crate) struct Sum { $($fields)* }

            pub(crate) fn sum(amount: u64) -> Sum {
                let mut sum = Sum::default();
                sum.$amount += amount;
                sum
            }

            /// Waits for ever on a nest that lacks this data.
            pub(crate) struct Open;

            impl Job for Sum {
                type Output = u64;

                async fn run(self, attempt: Attempt) -> Result<u64, AttemptError> {
                    attempt.data::<Open>()?;
                    Ok(self.$amount)
                }
            }

            #[derive(Hatch)]
            pub(crate) struct Wallet {
                state: Stored<Sum>,
                #[hatch(map = "pots")]
                pots: StoredMap<String, Sum>,
                flock: Flock,
            }

            #[species("wallet", id = u32)]
            impl Wallet {
                $($constants)*

                pub(crate) fn add(&mut self, sum: Sum) {
                    self.state.write().$amount += sum.$amount;
                }

                pub(crate) fn add_plain(&mut self, #[serde(default)] $amount: u64) {
                    self.state.write().$amount += $amount;
                }

                pub(crate) fn add_one(&mut self) -> Sum {
                    self.state.write().$amount += 1;
                    sum(self.state.read().$amount)
                }

                pub(crate) fn amount(&self) -> u64 {
                    self.state.read().$amount + self.pots.read().values().map(|pot| pot.$amount).sum::<u64>()
                }

                pub(crate) fn fill(&mut self, pot: String, amount: u64) {
                    self.pots.insert(pot, sum(amount));
                }

                /// Leaves a reminder, a job and an outbox message to the wallet `to`.
                pub(crate) fn plan(&mut self, amount: u64, wait: Duration, to: u32) {
                    self.state.remind_with("later", Schedule::after(wait), &sum(amount)).unwrap();
                    self.state.run("charge", sum(amount)).unwrap();
                    let to = self.flock.by_id::<Self>(to).unwrap();
                    self.state.deliver(&to, WalletAddMessage { sum: sum(amount) }).unwrap();
                }

                fn later(&mut self, due: Due<Sum>) {
                    self.state.write().$amount += due.value.$amount;
                }

                fn charged(&mut self, done: Done<Sum>) {
                    self.state.write().$amount += done.result.unwrap();
                }
            }

            #[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
            pub(crate) struct ByAmount {
                #[key]
                pub(crate) amount: u64,
            }

            #[view("by_amount", of = Wallet)]
            fn by_amount(_: u32, state: &Sum) -> Option<ByAmount> {
                Some(ByAmount { amount: state.$amount })
            }
        }
    };
}

build!(first { cents: u64 } cents);
build!(wider { cents: u64, bonus: u8 } cents);
build!(narrowed { cents: u64 } cents const DROPPED_FIELDS: &[&str] = &["bonus"];);
build!(renamed { balance: u64 } balance);
build!(lenient { balance: u64 } balance const REFUSES_RENAMES: bool = false;);
build!(mended { #[serde(rename = "cents")] balance: u64 } balance);
build!(retyped { #[serde(rename = "cents")] text: String, amount: u64 } amount);
build!(with_token { cents: u64, #[serde(default = "crate::varying::random")] token: u64 } cents);
