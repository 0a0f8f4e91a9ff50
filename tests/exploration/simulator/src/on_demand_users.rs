//! Users who call birds on demand, durable or not.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use tokio::task::spawn_local;

use super::birds::diary::{Diary, KeyedWrite, Line, TwoTurnWrite, Visit};
use super::birds::on_demand::{Hoard, Hoarder, Lodge, Lodger};
use super::expected_state::LATE;
use super::ledger::{self, DiaryCall};
use super::scenario_runner::ScenarioRunner;

/// The number of birds of each species. There are few, so that calls meet.
pub(super) const IDS: u64 = 4;

/// The deadline of calls, in milliseconds.
const WITHIN: u64 = 5_000;

/// The deadline of keyed calls, which Flock repeats, in milliseconds.
const KEYED_WITHIN: u64 = 15_000;

/// A reminder is due within this many milliseconds.
const REMIND_WITHIN: u64 = 6_000;

impl ScenarioRunner<'_> {
    /// Sometimes calls a bird on demand.
    pub(super) fn on_demand_step(&mut self) {
        let Some(user) = self.some_up() else { return };
        let id = self.rng.below(IDS);
        match self.rng.below(8) {
            0..=1 => self.lodge(user, id),
            2 => {
                let millis = self.rng.below(300);
                self.hoard(user, id, millis);
            }
            _ => {}
        }
    }

    fn lodge(&mut self, user: usize, id: u64) {
        let call = ledger::called(self.nodes[user].name(), &format!("lodger-{id}"), true, WITHIN);
        let remind_at = self.rng.one_in(3).then(|| ledger::now() + self.rng.below(REMIND_WITHIN));
        self.nodes[user].with_nest(move |nest| {
            let bird = nest.by_id::<Lodger>(id).expect("the id is valid");
            let reply = bird.send(Lodge { call, remind_at }).deadline(millis(WITHIN)).at_once();
            spawn_local(async move { ledger::call_ended(call, reply.await) });
        });
    }

    pub(super) fn hoard(&mut self, user: usize, id: u64, pause: u64) {
        let call = ledger::called(self.nodes[user].name(), &format!("hoarder-{id}"), true, WITHIN);
        self.nodes[user].with_nest(move |nest| {
            let bird = nest.by_id::<Hoarder>(id).expect("the id is valid");
            let reply = bird.send(Hoard { call, millis: pause }).deadline(millis(WITHIN)).at_once();
            spawn_local(async move { ledger::call_ended(call, reply.await) });
        });
    }

    /// Sometimes calls, follows or stops a durable bird, or makes the store fail.
    pub(super) fn durable_step(&mut self) {
        let Some(user) = self.some_up() else { return };
        let diary = self.rng.below(IDS);
        match self.rng.below(100) {
            0..=34 => self.some_diary_call(user, diary),
            35..=46 => self.up().into_iter().for_each(|user| self.some_diary_call(user, diary)),
            47..=54 => self.repeat_keyed_call(user),
            55 => {
                let line = Some(Line::Doomed(ledger::next_call()));
                self.call_diary(user, DiaryCall { diary, line, is_keyed_or_fresh: false });
            }
            56 => self.stop_diary(user, diary),
            57..=60 => self.fail_store(),
            61..=64 if self.has_followers => self.add_reader(diary),
            _ => {}
        }
    }

    pub(super) fn some_diary_call(&mut self, user: usize, diary: u64) {
        let number = ledger::next_call();
        let line = match self.rng.below(9) {
            0..=2 => None,
            3..=4 => Some(Line::Plain(number)),
            5..=6 => Some(Line::Sent(number, self.rng.below(IDS))),
            7 => Some(Line::Closed(number)),
            _ => Some(Line::Planned(number, ledger::now() + self.rng.below(REMIND_WITHIN))),
        };
        let diary_call = DiaryCall { diary, line, is_keyed_or_fresh: self.rng.one_in(2) };
        self.call_diary(user, diary_call);
        if diary_call.is_keyed_or_fresh && line.is_some() {
            self.keyed.push(diary_call);
        }
    }

    /// Repeats a keyed call. It is mostly a recent one, which may still be in progress.
    fn repeat_keyed_call(&mut self, user: usize) {
        let old = if self.rng.one_in(4) { 0 } else { self.keyed.len().saturating_sub(2) };
        if let Some(&diary_call) = self.rng.pick(&self.keyed[old..]) {
            self.call_diary(user, diary_call);
        }
    }

    /// Returns the number of the call.
    pub(super) fn call_diary(&mut self, user: usize, diary_call: DiaryCall) -> u64 {
        let within = if diary_call.is_keyed_or_fresh && diary_call.line.is_some() {
            KEYED_WITHIN
        } else {
            WITHIN
        };
        let bird = format!("diary-{}", diary_call.diary);
        let call = ledger::called(self.nodes[user].name(), &bird, true, within);
        let begun = ledger::diary_call_begins(call, diary_call);
        self.nodes[user].with_nest(move |nest| {
            let answer = visit(nest, call, diary_call, millis(within));
            spawn_local(async move {
                ledger::diary_call_ends(call, diary_call, begun, answer.await.as_deref());
            });
        });
        call
    }

    /// The next call starts the diary again, with its lines but without its reminders.
    fn stop_diary(&mut self, user: usize, diary: u64) {
        let host = self.nodes[user].name().to_owned();
        ledger::note(&host, format_args!("Stop diary-{diary}"));
        ledger::diary_may_stop(diary, ledger::now() + LATE);
        self.nodes[user].with_handle(async move |nest| {
            let outcome = nest.stop(&format!("diary-{diary}")).await;
            ledger::note(&host, format_args!("Stop diary-{diary}: {outcome:?}"));
        });
    }
}

pub(super) fn visit(
    nest: &Flock,
    call: u64,
    DiaryCall { diary, line, is_keyed_or_fresh }: DiaryCall,
    within: Duration,
) -> impl Future<Output = Result<Vec<Line>, CallError>> + use<> {
    let bird = nest.by_id::<Diary>(diary).expect("the id is valid");
    async move {
        let answer = match line {
            Some(Line::Closed(number)) => {
                let reply = bird.send(TwoTurnWrite(number));
                let answer = if is_keyed_or_fresh {
                    reply.once(number.to_string()).deadline(within).await
                } else {
                    reply.deadline(within).await
                };
                ledger::unnoted_call_ended(call, answer.as_ref().err());
                return answer;
            }
            Some(line) if is_keyed_or_fresh => {
                let key = format!("{line:?}");
                let answer = bird.send(KeyedWrite(line)).once(key).deadline(within).await;
                ledger::unnoted_call_ended(call, answer.as_ref().err());
                return answer;
            }
            None if is_keyed_or_fresh => {
                bird.send(Visit { call, line }).fresh().deadline(within).await
            }
            _ => bird.send(Visit { call, line }).deadline(within).await,
        };
        ledger::call_ended(call, answer.clone().map(|(noted, _)| noted));
        answer.map(|(_, lines)| lines)
    }
}

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
