//! The casts and broadcasts of a turn or a transaction wait for its commit.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::calls::{CallError, Cast};
use flock_actix::prelude::*;
use flock_actix::transactions::Transact as _;
use flock_actix::{Builder, Hatching};
use serde::{Deserialize, Serialize};

use crate::bench::*;

type Outcome = Result<(), MethodError>;

/// The id of the sender whose `hatch` casts, and then calls.
const EAGER: u32 = 1000;

/// More casts than fit into a mailbox of [`start_small`].
const CHATTER: u32 = 3000;

#[derive(Hatch)]
struct Listener {
    #[hatch(default)]
    heard: Vec<u32>,
}

#[species("listener", id = u32, in_memory)]
impl Listener {
    #[message(type = Hear)]
    fn hear(&mut self, number: u32) {
        self.heard.push(number);
    }

    fn read(&mut self, text: String) {
        self.heard.push(text.len() as u32);
    }

    fn heard(&self) -> Vec<u32> {
        self.heard.clone()
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Way {
    Direct,
    Router,
    Recipient,
    Broadcast,
    Now,
}

const DEFERRED: [Way; 4] = [Way::Direct, Way::Router, Way::Recipient, Way::Broadcast];

/// Casts 1 to the listener 0, and then calls it from a task.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<u32>")]
struct CastAndAsk;

/// Casts more to the listener 0 than its mailbox takes, and then makes a call that waits for room.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "bool")]
struct ChatterAndAsk;

#[derive(Hatch)]
struct Speaker {
    turns: Stored<u32>,
    flock: Flock,
    #[hatch(data)]
    diary: Diary,
}

#[species("speaker", id = u32, handlers(CastAndAsk, ChatterAndAsk))]
impl Speaker {
    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        let speaker = Self::fill(id, bird)?;
        if id == EAGER {
            let listener = listener(&speaker.flock);
            listener.do_send(Hear { number: 1 });
            speaker.diary.note(format!("hatch: {:?}", listener.heard().await));
        }
        Ok(speaker)
    }

    fn will_end(&mut self, _: Ending, _: &mut Context<Self>) {
        self.diary.note("ends");
    }

    fn say(&mut self, way: Way, number: u32, fails: bool) -> Outcome {
        *self.turns.write() += 1;
        send(&self.flock, way, number);
        if fails { Err("no".into()) } else { Ok(()) }
    }

    fn repeat(&self, number: u32) {
        send(&self.flock, Way::Direct, number);
    }

    fn choke(&mut self) {
        send(&self.flock, Way::Direct, 1);
        panic!("the speaker chokes");
    }

    /// Returns how many casts `try_send` has taken.
    fn flood(&self, bytes: usize) -> usize {
        let listener = listener(&self.flock);
        (0..).take_while(|_| listener.try_send(text(bytes)).is_ok()).count()
    }

    fn chatter(&mut self, way: Way) {
        *self.turns.write() += 1;
        (0..CHATTER).for_each(|number| send(&self.flock, way, number));
    }

    /// The speakers 0 and 1 pass this back and forth.
    fn relay(&mut self, hops: u32) {
        *self.turns.write() += 1;
        self.diary.note("relays");
        if hops > 1 {
            speaker(&self.flock, hops % 2).do_send(SpeakerRelayMessage { hops: hops - 1 });
        }
    }
}

impl Handler<ChatterAndAsk> for Speaker {
    type Result = ResponseFuture<bool>;

    fn handle(&mut self, _: ChatterAndAsk, _: &mut Context<Self>) -> Self::Result {
        self.chatter(Way::Direct);
        let call = listener(&self.flock).send(text(100_000)).wait_when_full().at_once();
        Box::pin(async move { call.await.is_ok() })
    }
}

fn text(bytes: usize) -> ListenerReadMessage {
    ListenerReadMessage { text: "x".repeat(bytes) }
}

impl Handler<CastAndAsk> for Speaker {
    type Result = ResponseFuture<Vec<u32>>;

    fn handle(&mut self, _: CastAndAsk, _: &mut Context<Self>) -> Self::Result {
        *self.turns.write() += 1;
        let listener = listener(&self.flock);
        listener.do_send(Hear { number: 1 });
        Box::pin(async move { listener.heard().await.unwrap() })
    }
}

fn listener(flock: &Flock) -> BirdRef<Listener> {
    flock.by_id::<Listener>(0).unwrap()
}

fn speaker(flock: &Flock, id: u32) -> BirdRef<Speaker> {
    flock.by_id::<Speaker>(id).unwrap()
}

fn send(flock: &Flock, way: Way, number: u32) {
    let listener = listener(flock);
    let message = Hear { number };
    match way {
        Way::Direct => listener.do_send(message),
        Way::Router => flock.router().do_send(Cast::new(&listener, message)),
        Way::Recipient => Recipient::from(listener).do_send(message),
        Way::Broadcast => flock.group::<Hear>("listeners").unwrap().broadcast(message),
        Way::Now => flock_actix::calls::send_now(|| listener.do_send(message)),
    }
}

fn species(nest: Builder) -> Builder {
    nest.species::<Listener>().species::<Speaker>()
}

async fn start(nests: usize) -> Bench {
    with_group(Bench::with(nests, species).await)
}

async fn start_small() -> Bench {
    with_group(Bench::with(1, |nest| species(nest).inbox_bytes(200_000)).await)
}

fn with_group(bench: Bench) -> Bench {
    let group = bench.nest(0).group::<Hear>("listeners").unwrap();
    group.join(Recipient::from(listener(bench.nest(0)))).unwrap();
    bench
}

/// What the listener has heard, once all that is on its way has arrived.
async fn heard(bench: &Bench) -> Vec<u32> {
    tokio::time::sleep(Duration::from_secs(1)).await;
    listener(bench.nest(0)).heard().await.unwrap()
}

async fn lost(bench: &Bench) -> u64 {
    let mut sum = 0;
    for nest in bench.flock.nests() {
        sum += nest.counters().await.lost_casts;
    }
    sum
}

#[simulated::test]
async fn the_casts_of_an_undone_turn_never_leave() {
    let bench = start(2).await;
    for (id, way) in (0..).zip(DEFERRED) {
        let speaker = speaker(bench.nest(0), id);
        assert!(speaker.say(way, 100, true).await.unwrap().is_err());
        assert_eq!(speaker.choke().await, Err(CallError::Crashed));
        assert_eq!(speaker.say(way, id, false).await, Ok(Ok(())));
        assert_eq!(heard(&bench).await, Vec::from_iter(0..=id));
    }
    assert_eq!(lost(&bench).await, 0);
}

#[simulated::test]
async fn casts_wait_for_the_commit_in_their_order_and_arrive_before_the_answer() {
    let bench = start(1).await;
    let speaker = speaker(bench.nest(0), 1);
    bench.store.set(Commits::Wait);
    let said = DEFERRED.map(|way| speaker.say(way, way as u32, false).at_once());
    let repeated = speaker.repeat(4).at_once();
    assert_eq!(heard(&bench).await, [0; 0]);
    bench.store.set(Commits::Pass);
    assert_eq!(repeated.await, Ok(()));
    assert_eq!(listener(bench.nest(0)).heard().await, Ok(vec![0, 1, 2, 3, 4]));
    drop(said);
}

#[simulated::test]
async fn a_cast_that_is_sent_now_leaves_although_its_turn_is_undone() {
    let bench = start(1).await;
    assert!(speaker(bench.nest(0), 1).say(Way::Now, 1, true).await.unwrap().is_err());
    assert_eq!(heard(&bench).await, [1]);
}

#[simulated::test]
async fn a_call_from_a_task_waits_behind_the_casts_of_its_bird() {
    let bench = start(1).await;
    bench.store.set(Commits::Wait);
    let asked = speaker(bench.nest(0), 1).send(CastAndAsk).at_once();
    assert_eq!(heard(&bench).await, [0; 0]);
    bench.store.set(Commits::Pass);
    assert_eq!(asked.await, Ok(vec![1]));
}

#[simulated::test]
async fn a_call_that_would_wait_for_the_end_of_its_own_hatch_is_refused() {
    let bench = start(1).await;
    speaker(bench.nest(0), EAGER).repeat(2).await.unwrap();
    assert!(bench.diary.lines("hatch: Err")[0].contains("send_now"));
    assert_eq!(heard(&bench).await, [1, 2]);
}

#[simulated::test]
async fn the_casts_of_a_commit_that_the_store_refuses_never_leave() {
    let bench = start(1).await;
    let speaker = speaker(bench.nest(0), 1);
    speaker.say(Way::Direct, 1, false).await.unwrap().unwrap();
    bench.store.overwrite(bench.store.row("speaker-1").await.unwrap()).await;
    let refused = speaker.say(Way::Direct, 2, false).await;
    assert!(matches!(refused, Err(CallError::NotStored { .. })), "{refused:?}");
    assert_eq!((heard(&bench).await, lost(&bench).await), (vec![1], 0));
}

#[simulated::test]
async fn the_casts_of_a_commit_with_an_unknown_outcome_are_counted_as_lost() {
    let bench = start(1).await;
    let speaker = speaker(bench.nest(0), 1);
    speaker.say(Way::Direct, 1, false).await.unwrap().unwrap();
    bench.store.set(Commits::LandAndWait);
    let said = speaker.say(Way::Direct, 2, false).deadline(PATIENCE).at_once();
    bench.store.holds().await;
    let stopped = actix::spawn(bench.nest(0).stop("speaker-1").into_future());
    assert_eq!(said.await, Err(CallError::OutcomeUnknown));
    bench.store.set(Commits::Pass);
    drop(stopped.await);
    assert_eq!((heard(&bench).await, lost(&bench).await), (vec![1], 1));
}

#[simulated::test]
async fn a_bird_that_moves_sends_its_waiting_casts_first() {
    let bench = start(2).await;
    let home = |name: &str| bench.nest(0).nest_for::<Speaker>(name, &[]).unwrap();
    let leaver = usize::from(home("listener-0").as_str() == "nest-0");
    let is_there = |id: &u32| home(&format!("speaker-{id}")).as_str() == bench.nest(leaver).name();
    let stayer = bench.nest(1 - leaver);
    let speaker = speaker(stayer, (0..EAGER).find(is_there).unwrap());
    speaker.say(Way::Direct, 0, false).await.unwrap().unwrap();
    bench.store.set(Commits::Wait);
    speaker.do_send(SpeakerSayMessage { way: Way::Direct, number: 1, fails: false });
    bench.store.holds().await;
    let leaver = bench.nest(leaver).clone();
    let left = actix::spawn(async move { leaver.leave().await });
    bench.diary.has("ends", 1).await;
    let repeated = speaker.repeat(2).at_once();
    assert_eq!(listener(stayer).heard().await, Ok(vec![0]));
    bench.store.set(Commits::Pass);
    repeated.await.unwrap();
    left.await.unwrap().unwrap();
    eventually(async || listener(stayer).heard().await.unwrap().len() == 3).await;
    assert_eq!(listener(stayer).heard().await, Ok(vec![0, 1, 2]));
}

#[simulated::test]
async fn try_send_refuses_casts_that_would_not_fit_after_the_commit() {
    for bytes in [0, 50_000] {
        let bench = Bench::with(1, |nest| species(nest).inbox_bytes(1 << 20)).await;
        let taken = speaker(bench.nest(0), 1).flood(bytes).await.unwrap();
        assert!(taken > 0);
        assert_eq!((heard(&bench).await.len(), lost(&bench).await), (taken, 0));
    }
}

#[simulated::test]
async fn casts_that_wait_for_a_commit_are_lost_beyond_their_memory() {
    for way in [Way::Direct, Way::Broadcast] {
        let bench = start_small().await;
        bench.store.set(Commits::Wait);
        let said = speaker(bench.nest(0), 1).chatter(way).deadline(PATIENCE).at_once();
        bench.store.holds().await;
        assert!(lost(&bench).await > 0);
        bench.store.set(Commits::Pass);
        said.await.unwrap();
        let heard = heard(&bench).await;
        assert!(!heard.is_empty() && heard.is_sorted());
        assert_eq!(heard.len() as u64 + lost(&bench).await, u64::from(CHATTER));
    }
}

#[simulated::test]
async fn a_call_behind_waiting_casts_can_wait_for_room() {
    let bench = start_small().await;
    assert_eq!(speaker(bench.nest(0), 1).send(ChatterAndAsk).await, Ok(true));
}

#[simulated::test]
async fn the_last_nest_lets_a_chain_of_casts_finish() {
    let bench = start(1).await;
    bench.store.memory.set_delay(Duration::from_millis(10));
    speaker(bench.nest(0), 1).do_send(SpeakerRelayMessage { hops: 30 });
    bench.nest(0).leave().await.unwrap();
    assert_eq!(bench.diary.lines("relays").len(), 30);
}

#[simulated::test]
async fn the_casts_of_a_transaction_and_of_its_methods_leave_only_if_it_commits() {
    let bench = start(2).await;
    let nest = bench.nest(0);
    let speaker = speaker(nest, 1);
    let mut expected = Vec::new();
    for (number, way) in (0..).zip(DEFERRED) {
        for outcome in [Err(()), Ok(())] {
            let key = format!("{number} {outcome:?}");
            let ran = speaker.transaction("test", key, &()).run(async |tx| {
                tx.call(speaker.say(way, number, false)).await.unwrap();
                send(nest, way, 10 + number);
                if matches!(way, Way::Direct) {
                    let refused = listener(nest).heard().await;
                    assert!(matches!(refused, Err(CallError::NotEncodable(_))), "{refused:?}");
                }
                outcome
            });
            assert_eq!(ran.await, Ok(outcome));
            expected.extend(outcome.iter().flat_map(|()| [number, 10 + number]));
            let mut heard = heard(&bench).await;
            heard.sort_unstable();
            expected.sort_unstable();
            assert_eq!(heard, expected);
        }
    }
    assert_eq!(lost(&bench).await, 0);
}
