//! Birds that are members of a group while they move, crash, sleep and lose their nests.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Hatching;
use flock_actix::groups::{BirdGroups, Group};
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::{Builder, Hatch};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::common::waiting::eventually;
use crate::common::*;

const ROOMS: u32 = 12;
const IDLE_AFTER: Duration = Duration::from_millis(500);
const MS: Duration = Duration::from_millis(1);

/// The sender, and its number for the broadcast.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Ban(usize, u64);

/// The numbers that each room has got from each sender.
type Heard = BTreeMap<(u32, usize), Vec<u64>>;

/// What all instances share with the test.
#[derive(Clone, Default)]
struct Shared {
    heard: Arc<Mutex<Heard>>,
    /// How many broadcasts have come to one instance twice.
    repeats: Arc<AtomicU64>,
    hatch_millis: Arc<AtomicU64>,
    hatches: Arc<AtomicU64>,
    /// Rooms with a lower id don't join.
    joins_from: Arc<AtomicU64>,
}

struct Room {
    id: u32,
    groups: BirdGroups,
    shared: Shared,
    bans: BTreeSet<(usize, u64)>,
}

// It doesn't pause after a heal, so its mailbox stays short.
#[species("room", id = u32, in_memory, keeps_instance, handlers(Ban, Boom))]
impl Room {
    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        let shared = bird.data::<Shared>()?.clone();
        shared.hatches.fetch_add(1, Relaxed);
        sleep(Duration::from_millis(shared.hatch_millis.load(Relaxed))).await;
        Ok(Self { id, groups: bird.groups(), shared, bans: BTreeSet::new() })
    }

    fn started(&mut self, ctx: &mut Context<Self>) {
        if u64::from(self.id) >= self.shared.joins_from.load(Relaxed) {
            // This fails on a nest that is just being killed.
            let _ = self.groups.join::<Ban>("rooms", ctx);
        }
    }

    fn stopped(&mut self, ctx: &mut Context<Self>) {
        self.groups.leave::<Ban>("rooms", ctx);
    }

    pub(crate) fn open(&self) {}

    pub(crate) fn quit(&mut self, ctx: &mut Context<Self>) -> bool {
        self.groups.leave::<Ban>("rooms", ctx)
    }
}

impl Handler<Ban> for Room {
    type Result = ();
    fn handle(&mut self, Ban(sender, number): Ban, _: &mut Context<Self>) {
        self.shared.heard.lock().unwrap().entry((self.id, sender)).or_default().push(number);
        self.shared.repeats.fetch_add(u64::from(!self.bans.insert((sender, number))), Relaxed);
    }
}

impl Handler<Boom> for Room {
    type Result = ();
    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        panic!("as the test wants");
    }
}

#[derive(Hatch)]
struct Hall {
    bans: Stored<u64>,
    groups: BirdGroups,
}

#[species("hall", id = u32, handlers(Ban))]
impl Hall {
    fn started(&mut self, ctx: &mut Context<Self>) {
        let _ = self.groups.join::<Ban>("rooms", ctx);
    }

    pub(crate) fn bans(&self) -> u64 {
        *self.bans.read()
    }
}

impl Handler<Ban> for Hall {
    type Result = ();
    fn handle(&mut self, _: Ban, _: &mut Context<Self>) {
        *self.bans.write() += 1;
    }
}

impl Shared {
    fn build(&self) -> impl Fn(Builder) -> Builder + Send + Sync + use<> {
        let shared = self.clone();
        move |nest| {
            let nest = nest.data(shared.clone()).species::<Room>().species::<Hall>();
            nest.idle_after::<Room>(IDLE_AFTER).idle_after::<Hall>(IDLE_AFTER)
        }
    }

    /// Waits for the last broadcast, and checks that each room has got each once, and in order.
    async fn all_hear(&self, sender: usize, count: u64) {
        for room in 0..ROOMS {
            let heard = || self.heard.lock().unwrap().get(&(room, sender)).cloned();
            eventually(async || heard().is_some_and(|all| all.contains(&(count - 1)))).await;
            assert_eq!(heard().unwrap(), Vec::from_iter(0..count), "room {room}");
        }
    }
}

async fn rooms(nests: usize) -> (TestFlock, Shared) {
    let shared = Shared::default();
    let flock = TestFlock::with(nests, shared.build()).await;
    for id in 0..ROOMS {
        flock.nest(0).by_id::<Room>(id).unwrap().open().await.unwrap();
    }
    (flock, shared)
}

fn group(nest: &Flock) -> Group<Ban> {
    nest.group("rooms").unwrap()
}

/// Broadcasts from each of these nests until `change` is over. Returns how many broadcasts each has sent.
async fn broadcast_during(senders: &[Flock], every: Duration, change: impl Future) -> u64 {
    let sent = Cell::new(0);
    let broadcast = || {
        for (sender, nest) in senders.iter().enumerate() {
            group(nest).broadcast(Ban(sender, sent.get()));
        }
        sent.set(sent.get() + 1);
    };
    let stream = async {
        loop {
            broadcast();
            sleep(every).await;
        }
    };
    tokio::select! {
        biased;
        () = stream => {}
        _ = change => broadcast(),
    }
    sent.get()
}

#[simulated::test]
async fn a_bird_gets_each_broadcast_once_and_in_order_through_a_deploy() {
    let (mut flock, shared) = rooms(4).await;
    let senders = [flock.nest(2).clone(), flock.nest(3).clone()];
    for hall in 0..ROOMS {
        flock.nest(0).by_id::<Hall>(hall).unwrap().bans().await.unwrap();
    }
    let deploys = async {
        for nest in [0, 1, 0] {
            flock.deploy(nest, shared.build()).await;
        }
    };
    let sent = broadcast_during(&senders, 5 * MS, deploys).await;
    shared.all_hear(0, sent).await;
    shared.all_hear(1, sent).await;
    for hall in 0..ROOMS {
        let hall = senders[0].by_id::<Hall>(hall).unwrap();
        eventually(async || hall.bans().await.unwrap() >= 2 * sent).await;
        assert_eq!(hall.bans().await, Ok(2 * sent));
    }
    assert_eq!(senders[0].counters().await.lost_casts, 0);
}

#[simulated::test(virtual_only)]
async fn a_leave_waits_for_a_slow_hatch_and_passes_on_more_broadcasts_than_a_mailbox_takes() {
    let (flock, shared) = rooms(2).await;
    shared.hatch_millis.store(3000, Relaxed);
    let sent = broadcast_during(&[flock.nest(0).clone()], MS, flock.nest(1).leave()).await;
    assert!(sent > 1024, "{sent}");
    shared.all_hear(0, sent).await;
}

#[simulated::test(virtual_only)]
async fn a_leave_uses_most_of_its_time_to_wait_for_a_member() {
    let (flock, shared) = rooms(2).await;
    shared.hatch_millis.store(20_000, Relaxed);
    let sent = broadcast_during(&[flock.nest(0).clone()], 100 * MS, flock.nest(1).leave()).await;
    shared.all_hear(0, sent).await;
}

#[simulated::test(virtual_only)]
async fn a_leave_that_cannot_wait_for_a_hatch_warns_and_passes_on_what_it_has() {
    let log = Warnings::install();
    let (mut flock, shared) = rooms(2).await;
    let build = shared.build();
    flock.deploy(1, move |nest| build(nest).leave_timeout(3000 * MS)).await;
    eventually(async || flock.nest(1).counters().await.group_members > 0).await;
    sleep(1000 * MS).await;
    shared.hatch_millis.store(5000, Relaxed);
    let senders = [flock.nest(0).clone()];
    let (left, sent) =
        tokio::join!(flock.nest(1).leave(), broadcast_during(&senders, 10 * MS, sleep(500 * MS)));
    assert_eq!(left.unwrap().left_behind, []);
    assert!(log.lines_of_this_thread().iter().any(|line| line.contains("may miss broadcasts")));
    shared.all_hear(0, sent).await;
}

#[simulated::test(virtual_only)]
async fn a_bird_that_moves_back_and_forth_gets_each_broadcast_once_and_in_order() {
    let (flock, shared) = rooms(3).await;
    let moves = async {
        for step in 0..30 {
            shared.hatch_millis.store(step % 3 * 10, Relaxed);
            flock.nest(step as usize / 2 % 2).set_weight(step as u32 % 2).await.unwrap();
            sleep(step as u32 * 4 * MS).await;
        }
    };
    let senders = [flock.nest(0).clone(), flock.nest(2).clone()];
    let sent = broadcast_during(&senders, 2 * MS, moves).await;
    assert!(flock.nest(0).counters().await.moves > u64::from(ROOMS));
    shared.all_hear(0, sent).await;
    shared.all_hear(1, sent).await;
}

#[simulated::test(virtual_only)]
async fn a_call_to_all_reaches_each_bird_once_while_a_nest_leaves() {
    let (flock, shared) = rooms(3).await;
    shared.hatch_millis.store(300, Relaxed);
    let (group, mut calls) = (group(flock.nest(0)), Vec::new());
    let call = async {
        loop {
            let members = tokio::spawn(group.members());
            calls.push((members, tokio::spawn(group.call_all(Ban(0, calls.len() as u64)))));
            sleep(5 * MS).await;
        }
    };
    tokio::select! {
        () = call => {}
        left = flock.nest(1).leave() => assert_eq!(left.unwrap().left_behind, []),
    }
    let sent = calls.len() as u64;
    for (members, call) in calls {
        assert_eq!(outcome(members).await.unwrap().len(), ROOMS as usize);
        let answers = outcome(call).await.unwrap().members.into_iter().map(|(_, answer)| answer);
        assert_eq!(Vec::from_iter(answers), vec![Ok(()); ROOMS as usize]);
    }
    shared.heard.lock().unwrap().values_mut().for_each(|heard| heard.sort_unstable());
    shared.all_hear(0, sent).await;
}

#[simulated::test(virtual_only)]
async fn broadcasts_wait_for_a_bird_that_has_crashed_and_end_if_it_does_not_join_again() {
    let (flock, shared) = rooms(2).await;
    let room = flock.nest(0).by_id::<Room>(0).unwrap();
    shared.hatch_millis.store(100, Relaxed);
    let crash = async || {
        room.send(Boom).await.unwrap_err();
        room.open().await.unwrap();
    };
    shared.all_hear(0, broadcast_during(&[flock.nest(1).clone()], 5 * MS, crash()).await).await;
    shared.joins_from.store(1, Relaxed);
    crash().await;
    assert_eq!(group(flock.nest(0)).members().await.unwrap().len(), ROOMS as usize - 1);
}

#[simulated::test(virtual_only)]
async fn a_bird_gets_broadcasts_again_if_its_old_nest_dies_in_the_handover() {
    let (mut flock, shared) = rooms(3).await;
    shared.hatch_millis.store(500, Relaxed);
    flock.nest(1).set_weight(0).await.unwrap();
    eventually(async || shared.hatches.load(Relaxed) > u64::from(ROOMS)).await;
    flock.kill(1).await;
    sleep(1000 * MS).await;
    shared
        .all_hear(0, broadcast_during(&[flock.nest(0).clone()], 50 * MS, flock.agree()).await)
        .await;
}

#[simulated::test(virtual_only)]
async fn a_heal_repeats_only_the_broadcasts_in_the_mailbox_of_a_rival() {
    let (flock, shared) = rooms(2).await;
    let members = async |nest| flock.nest(nest).counters().await.group_members;
    // The last join must reach the other nest.
    sleep(IDLE_AFTER).await;
    flock.partition(&[0], &[1]);
    eventually(async || members(0).await + members(1).await == 2 * u64::from(ROOMS)).await;
    flock.heal();
    let healed = eventually(async || members(0).await + members(1).await == u64::from(ROOMS));
    broadcast_during(&[flock.nest(0).clone()], MS, healed).await;
    group(flock.nest(0)).call_all(Ban(1, 0)).await.unwrap();
    shared.all_hear(1, 1).await;
    // A mailbox has at most the broadcast of the last millisecond.
    let repeats = shared.repeats.load(Relaxed);
    assert!(repeats <= u64::from(ROOMS), "{repeats}");
}

#[simulated::test(virtual_only)]
async fn a_stop_in_a_handover_ends_the_membership_and_the_bird_stays_stopped() {
    let (flock, shared) = rooms(2).await;
    shared.hatch_millis.store(500, Relaxed);
    let mut moving = Vec::new();
    for member in group(flock.nest(0)).members().await.unwrap() {
        moving.extend(member.bird().filter(|_| member.nest().as_str() == "nest-1").cloned());
    }
    let move_and_stop = async {
        flock.nest(1).set_weight(0).await.unwrap();
        eventually(async || shared.hatches.load(Relaxed) == u64::from(ROOMS) + moving.len() as u64)
            .await;
        for bird in &moving {
            flock.nest(0).stop(bird.as_str()).await.unwrap();
        }
        sleep(3000 * MS).await;
    };
    broadcast_during(&[flock.nest(0).clone()], 5 * MS, move_and_stop).await;
    let members = group(flock.nest(0)).members().await.unwrap();
    assert_eq!(members.len(), ROOMS as usize - moving.len());
    assert!(!moving.is_empty() && flock.nest(1).counters().await.group_members == 0);
}

#[simulated::test]
async fn members_that_may_sleep_hatch_again_after_each_death_of_their_nest() {
    let (mut flock, shared) = rooms(4).await;
    for hall in 0..ROOMS {
        flock.nest(0).by_id::<Hall>(hall).unwrap().bans().await.unwrap();
    }
    let group = group(flock.nest(0));
    for nest in [1, 2] {
        sleep(2 * IDLE_AFTER).await;
        flock.kill(nest).await;
        flock.agree().await;
        eventually(async || group.members().await.unwrap().len() == 2 * ROOMS as usize).await;
    }
    group.broadcast(Ban(0, 0));
    shared.all_hear(0, 1).await;
}

#[simulated::test]
async fn a_bird_that_has_left_its_group_sleeps_and_is_forgotten() {
    let (flock, _) = rooms(2).await;
    for id in 0..ROOMS {
        assert_eq!(flock.nest(0).by_id::<Room>(id).unwrap().quit().await, Ok(true));
    }
    eventually(async || homes(&flock).await.is_empty()).await;
    for id in 0..ROOMS {
        eventually(async || owner(flock.nest(0), &format!("room-{id}")).await.is_none()).await;
    }
    let counters = [flock.nest(0).counters().await, flock.nest(1).counters().await];
    assert_eq!(counters[0].hatches + counters[1].hatches, u64::from(ROOMS));
}
