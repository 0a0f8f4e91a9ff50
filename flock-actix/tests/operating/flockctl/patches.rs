//! `patch`, and `Flock::patch`.

use std::collections::{BTreeMap, HashSet};

use flock_actix::calls::CallError;
use flock_actix::feeds::Follow;
use flock_actix::testing::MemoryStore;
use flock_actix::transactions::Transact as _;
use flock_actix::{Bird, Flock, Hatching, Stored, species};
use flock_browser::{JSON, fetch};
use harness::TempDir;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::common::{PATIENCE, in_time};
use crate::fixtures::TOKEN;
use crate::flockctl::diary::{Diary, note};
use crate::flockctl::program::{Ctl, row};
use crate::flockctl::purse::first::PurseCalls as _;
use crate::flockctl::stores::{both, on, path, postgres, sqlite};
use crate::flockctl::users::first::{ProfileRow, UserProfileMessage};
use crate::flockctl::users::{User, UserCalls as _, builder, profile, shop, sign_up, user};
use crate::flockctl::{purse, restores};

const RENAME: &str = r#"patch user-0 {"name":"Ada"} --reason T-12"#;

async fn name_in_table(nest: &Flock) -> String {
    nest.view::<ProfileRow>().page(1).await.unwrap().rows.remove(0).name
}

#[tokio::test]
async fn a_patch_shows_its_difference_and_reaches_tables_followers_and_the_audit_log() {
    let folder = TempDir::new().unwrap();
    let server = postgres();
    for store in both(&folder, server.as_ref()) {
        let nest = shop(&store, 1).await;
        let ctl = Ctl::of(&nest);
        let mut follower = user(&nest, 0).follow(UserProfileMessage {}).await.unwrap();
        let mut next_name = async || match in_time(follower.next()).await {
            Some(Follow::Start { snapshot, .. }) => snapshot.name,
            other => panic!("{other:?}"),
        };
        assert_eq!(next_name().await, "Adda");

        let shown = ctl.ok(&format!("{RENAME} --dry-run"));
        assert_eq!(row(&shown, "state"), ["state.name", r#""Adda""#, r#""Ada""#]);
        ctl.fails(RENAME, 8, "--yes");
        assert_eq!(ctl.in_terminal(RENAME, "n\n").0, 8);
        assert_eq!(profile(&nest, 0).await.name, "Adda");

        let (code, screen) = ctl.in_terminal(RENAME, "y\n");
        assert!(code == 0 && screen.contains("Patch user-0? [y/N]"), "{screen}");
        assert_eq!(name_in_table(&nest).await, "Ada");
        assert_eq!(next_name().await, "Ada");
        assert!(ctl.ok("events").contains("patch user-0 because of T-12: done"));
        assert!(ctl.ok("copies user-0").contains("patch: T-12"));
        assert!(ctl.ok(RENAME).contains("has these values already"));

        let undo = screen.split("to undo that: flockctl ").nth(1).unwrap().trim();
        ctl.ok(&format!("{undo} --yes"));
        assert_eq!(next_name().await, "Adda");
        // Nothing but the patch was lost, so the bird needs no attention.
        ctl.ok("flagged");
    }
}

#[tokio::test]
async fn a_sleeping_bird_and_an_entry_are_patched_and_a_later_change_makes_the_undo_a_loss() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "store.db");
    shop(&store, 2).await.leave().await.unwrap();
    let nest = builder(&store).species::<Diary>().local().await.unwrap();
    let ctl = Ctl::of(&nest);
    let undo = |name: &str, done: Value| {
        ctl.json(&format!("restore {name} --copy {} --yes", done["undo"].as_str().unwrap()))
    };

    let entry = r#"patch user-1 {"city":"Paris"} --map addresses --reason T -y --entry"#;
    let done = ctl.json(&format!("{entry} home"));
    let home = async || user(&nest, 1).home().await.unwrap().map(|home| (home.city, home.floor));
    assert_eq!(home().await, Some(("Paris".into(), 2)));
    ctl.fails(&format!("{entry} hom"), 1, "there is no entry addresses[hom]");
    user(&nest, 1).visit().await.unwrap();
    assert_eq!(undo("user-1", done)["loses_changes"], false);
    assert_eq!(home().await, Some(("Pairs".into(), 2)));

    let done = ctl.json(&format!("{RENAME} --yes"));
    user(&nest, 0).visit().await.unwrap();
    assert_eq!(undo("user-0", done)["loses_changes"], true);

    // A species without methods, with a number as its state, and a map without a name.
    note(&nest, "1", "tpyo").await;
    ctl.ok(r#"patch diary-1 "typo" --entry 1 --reason T --yes"#);
    ctl.ok("patch diary-1 0 --reason T --yes");
    assert_eq!(ctl.json("bird diary-1")["stored"]["entries"][0]["value"], "typo");
    assert_eq!(note(&nest, "1", "anew").await, ["anew"]);
}

struct Vault(Stored<u32>);

flock_actix::bird!(Vault as "vault", durable {});

impl actix::Actor for Vault {
    type Context = actix::Context<Self>;
}

impl Bird for Vault {
    type Args = ();
    const SHOWS_STATE: bool = false;

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let mut vault = Self(bird.state()?);
        *vault.0.write() = 4711;
        Ok(vault)
    }
}

#[tokio::test]
async fn a_patch_that_does_not_fit_is_refused_and_changes_nothing() {
    let folder = TempDir::new().unwrap();
    let nest = builder(sqlite(&folder, "store.db")).species::<Vault>().local().await.unwrap();
    sign_up(&nest, 0..1).await;
    nest.start::<Vault>("vault", ()).await.unwrap();
    let bird = user(&nest, 0);
    let claimed = bird.transaction("claim", "key", &());
    claimed.run(async |tx| tx.claim("name", "ada", 0).await).await.unwrap().unwrap();
    let claim = nest.claims_of("name", 0).await.unwrap().remove(0);
    let before = profile(&nest, 0).await;
    // This starts an instance, but creates no bird.
    profile(&nest, 8).await;

    let ctl = Ctl::of(&nest);
    let too_long_for_a_row = format!(r#"user-0 {{"name":"{}"}}"#, "a".repeat(9000));
    let fields: BTreeMap<_, _> = (0..257).map(|field| (field.to_string(), 1)).collect();
    for (arguments, code, words) in [
        (r#"user-0 {"name":"Ada","nmae":"Ada"}"#, 1, "`state.nmae` isn't a field"),
        (r#"user-0 {"cuontry":null}"#, 1, "`state.cuontry` isn't a field"),
        (r#"user-0 {"cents":"many"}"#, 1, "expected i64"),
        (r#"user-0 {"cents":1.5}"#, 1, "expected i64"),
        (r#"user-0 {"name":null}"#, 1, "`state.name` can't be null"),
        (r#"user-0 {"floor":256} --map addresses --entry home"#, 1, "expected u8"),
        (r#"user-0 {} --map adresses --entry home"#, 1, "doesn't have the map"),
        (&too_long_for_a_row, 1, "8 KiB"),
        ("user-0 {name}", 2, "isn't JSON"),
        (&format!("user-0 {}", json!(fields)), 2, "256 fields"),
        (r#"user-8 {"name":"Ada"}"#, 3, "no durable bird"),
        (r#"user-9 {"name":"Ada"}"#, 3, "no durable bird"),
        ("vault 1", 1, "hides its state"),
        (&format!(r#"{claim} "1""#), 1, "Flock's own"),
    ] {
        let said = ctl.fails(&format!("patch {arguments} --reason T --yes"), code, words);
        assert!(!said.contains("4711"), "{said}");
    }
    ctl.fails(r#"patch user-0 {} --reason="#, 2, "needs a reason");
    assert_eq!(profile(&nest, 0).await, before);
    assert_eq!(ctl.json("copies user-0")["copies"], json!([]));
    assert_eq!(nest.stored_birds::<User>(None, 9).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_patch_fails_only_if_its_own_fields_have_changed_since_they_were_shown() {
    let nest = shop(MemoryStore::new(), 1).await;
    let shown = Ctl::of(&nest).json(r#"patch user-0 {"cents":5} --reason T --dry-run"#);
    let apply = |key: &str| {
        let body = json!({
            "name": "user-0", "changes": r#"{"cents":5}"#, "reason": "T", "apply": true, "key": key,
            "expect": shown["digest"],
        });
        let url = format!("http://{}/api/patch", nest.http_address().unwrap());
        fetch(&url, &[JSON, ("authorization", &format!("Bearer {TOKEN}"))], &body.to_string())
    };
    user(&nest, 0).raise(1).await.unwrap().unwrap();
    let (status, text) = apply("a");
    assert!(status == 409 && text.contains("changed since"), "{text}");

    user(&nest, 0).raise(-1).await.unwrap().unwrap();
    user(&nest, 0).visit().await.unwrap();
    assert_eq!(apply("a").0, 200);
    // The repeat of a key leaves a later change alone.
    assert_eq!(user(&nest, 0).raise(1).await, Ok(Ok(6)));
    assert_eq!(apply("a").0, 200);
    assert_eq!(profile(&nest, 0).await.cents, 6);
}

#[tokio::test]
async fn the_audit_log_has_no_value_of_a_refused_patch_or_call() {
    let nest = shop(MemoryStore::new(), 1).await;
    let ctl = Ctl::of(&nest);
    let folder = TempDir::new().unwrap();
    let each = format!("--reason T --species user --yes --progress {}", path(&folder, "run"));
    let run = ctl.run(&format!(r#"each patch {{"cents":"secret"}} {each}"#));
    assert!(run.out.contains("secret"), "{run:?}");
    ctl.fails(r#"call user-0 raise {"cents":"secret"}"#, 2, "secret");
    let log = ctl.ok("events");
    assert!(log.matches("refused").count() == 2 && !log.contains("secret"), "{log}");
}

#[derive(Debug, Default, Serialize, Deserialize)]
enum Status {
    #[default]
    Open,
    Paid {
        cents: u32,
    },
    Refunded(String),
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Inner {
    depth: f64,
}

/// Has what JSON can't show, or shows in another way than the store.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Oddities {
    seats: BTreeMap<(u8, u8), Option<Option<u8>>>,
    ratio: f32,
    large: u64,
    id: uuid::Uuid,
    scores: BTreeMap<u32, u32>,
    status: Status,
    nickname: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lines: Vec<Inner>,
    #[serde(flatten)]
    inner: Inner,
    tags: HashSet<u8>,
}

struct Oddity {
    state: Stored<Oddities>,
    /// Derived from the state.
    scores_at_hatch: usize,
}

#[species("oddity", id = u32)]
impl Oddity {
    async fn hatch(_: u32, bird: &Hatching) -> anyhow::Result<Self> {
        let state = bird.state::<Oddities>()?;
        let scores_at_hatch = state.read().scores.len();
        Ok(Self { state, scores_at_hatch })
    }

    fn fill(&mut self) {
        let seats = [((1, 2), Some(None))].into();
        *self.state.write() =
            Oddities { seats, ratio: f32::NAN, tags: (0..50).collect(), ..Oddities::default() };
    }

    fn show(&self) -> (String, usize) {
        (format!("{:?}", self.state.read()), self.scores_at_hatch)
    }
}

#[tokio::test]
async fn a_patch_keeps_what_json_cannot_show_and_the_bird_hatches_again() {
    let nest = builder(MemoryStore::new()).species::<Oddity>().local().await.unwrap();
    let ctl = Ctl::of(&nest);
    let bird = nest.by_id::<Oddity>(1).unwrap();
    bird.fill().await.unwrap();
    let id = "67e55044-10b1-426f-9247-bb680e5fe0c8";
    for (json, result) in [
        (r#"{"large":18446744073709551615}"#, "large: 18446744073709551615"),
        (&format!(r#"{{"id":"{id}"}}"#), id),
        (r#"{"scores":{"7":1,"8":2}}"#, "scores: {7: 1, 8: 2}"),
        (r#"{"scores":{"7":null,"9":3}}"#, "scores: {8: 2, 9: 3}"),
        (r#"{"status":{"Paid":{"cents":5}}}"#, "Paid { cents: 5 }"),
        (r#"{"status":{"Paid":null,"Refunded":"late"}}"#, r#"Refunded("late")"#),
        (r#"{"nickname":"A"}"#, r#"nickname: Some("A")"#),
        (r#"{"nickname":null}"#, "nickname: None"),
        (r#"{"lines":[{"depth":2}]}"#, "lines: [Inner { depth: 2.0 }]"),
        (r#"{"lines":[]}"#, "lines: []"),
        (r#"{"depth":51.248178375505404}"#, "depth: 51.248178375505404"),
    ] {
        let done = ctl.json(&format!("patch oddity-1 {json} --reason T --yes"));
        assert!(!done["differences"].to_string().contains("tags"), "{done}");
        let (state, _) = bird.show().await.unwrap();
        assert!(state.contains(result), "{json}: {state}");
        assert!(state.contains("seats: {(1, 2): Some(None)}, ratio: NaN"), "{json}: {state}");
    }
    assert_eq!(bird.show().await.unwrap().1, 2);
    // The instance that applies the patch has the set in another order than the one that has shown it.
    assert_eq!(ctl.in_terminal(r#"patch oddity-1 {"tags":[1]} --reason T"#, "y\n").0, 0);
    for (json, words) in [
        (r#"{"dpeth":1}"#, "`state.dpeth` isn't a field"),
        (r#"{"liens":[]}"#, "`state.liens` isn't a field"),
        (r#"{"lines":[{"depth":1,"width":1}]}"#, "`state.lines[0].width` isn't a field"),
        (r#"{"large":null}"#, "`state.large` can't be null"),
        (r#"{"status":"Lost"}"#, "unknown variant"),
    ] {
        ctl.fails(&format!("patch oddity-1 {json} --reason T --yes"), 1, words);
    }
}

#[tokio::test]
async fn a_patch_has_the_fields_of_the_running_version() {
    let folder = TempDir::new().unwrap();
    let nest = restores::upgraded(&sqlite(&folder, "store.db"), 0..1).await;
    let ctl = Ctl::of(&nest);
    ctl.ok(r#"patch purse-0 {"coins":{"a":1},"is_upgraded":false} --reason T --yes"#);
    let stored = &ctl.json("bird purse-0")["stored"];
    assert_eq!(stored["state"], json!({ "coins": { "a": 1, "b": 1 }, "is_upgraded": false }));
    assert_eq!(stored["state_version"], 2);
    // The patch counts as a change since the upgrade, which must not be lost in silence.
    nest.leave().await.unwrap();
    let old = purse::nest(&sqlite(&folder, "store.db"), "first").await;
    Ctl::of(&old).fails("undo-upgrade purse 2 --yes", 7, "--changed");
}

#[tokio::test]
async fn undoing_a_patch_needs_force_once_a_job_has_begun() {
    let folder = TempDir::new().unwrap();
    let nest = purse::nest(&sqlite(&folder, "store.db"), "first").await;
    let ctl = Ctl::of(&nest);
    restores::put(&nest, 0, "a").await;
    let done = ctl.json(r#"patch purse-0 {"coins":{"a":2}} --reason T --yes"#);
    let undo = format!("restore purse-0 --copy {}", done["undo"].as_str().unwrap());
    ctl.fails(&undo, 8, "--yes");
    purse::purse(&nest, 0).mail().await.unwrap().unwrap();
    ctl.fails(&undo, 1, "jobs or messages have begun");
}

#[tokio::test]
async fn a_patch_waits_for_the_transaction_that_holds_its_bird() {
    let nest = shop(MemoryStore::new(), 1).await;
    let bird = user(&nest, 0);
    let (holds, is_held) = oneshot::channel();
    let holds = std::sync::Mutex::new(Some(holds));
    let may_end = tokio::sync::Semaphore::new(0);
    let undone = bird.transaction("raise", "key", &()).run(async |tx| {
        tx.call(bird.raise(1)).await.unwrap();
        holds.lock().unwrap().take().map(|holds| holds.send(()));
        drop(may_end.acquire().await);
        Err::<(), ()>(())
    });
    let patched = async {
        is_held.await.unwrap();
        let mut patch = Box::pin(nest.patch(&bird, r#"{"name": "Ada"}"#, "T-12", "key 2"));
        assert!(futures_util::poll!(&mut patch).is_pending());
        may_end.add_permits(1);
        patch.await
    };
    assert_eq!(tokio::join!(undone.into_future(), patched), (Ok(Err(())), Ok(true)));
    let after = profile(&nest, 0).await;
    assert_eq!((&*after.name, after.cents), ("Ada", 100));
}

#[tokio::test]
async fn a_program_patches_once_for_each_key_and_creates_no_bird() {
    let nest = shop(MemoryStore::new(), 1).await;
    let patch = async |id, json| nest.patch(&user(&nest, id), json, "T-12", "key").await;
    assert!(matches!(patch(0, r#"{"cnets": 5}"#).await, Err(CallError::NotDecodable(_))));
    assert_eq!(patch(0, r#"{"cents": 5}"#).await, Ok(true));
    user(&nest, 0).raise(1).deadline(PATIENCE).await.unwrap().unwrap();
    assert_eq!(patch(0, r#"{"cents": 5}"#).await, Ok(true));
    assert_eq!(profile(&nest, 0).await.cents, 6);
    assert_eq!(patch(1, r#"{"cents": 5}"#).await, Err(CallError::NoSuchBird));
}

/// The fixture never changes. Version 0.1.7 has made it with [`RENAME`].
#[tokio::test]
async fn the_copy_of_a_released_patch_is_listed_and_undoes_it() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "store.db");
    let export = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/fixtures/patch-1.jsonl");
    on(&store).ok(&format!("store import {export}"));
    let nest = builder(&store).local().await.unwrap();
    let ctl = Ctl::of(&nest);
    let copy = &ctl.json("copies user-0")["copies"][0];
    assert_eq!(copy["reason"], "patch: T-12");
    let undone = ctl.json(&format!("restore user-0 --copy {} --yes", copy["id"].as_str().unwrap()));
    assert_eq!(undone["loses_changes"], false);
    assert_eq!(profile(&nest, 0).await.name, "Adda");
}
