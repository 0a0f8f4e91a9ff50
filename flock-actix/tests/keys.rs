//! Only nests that have the flock's key may join.
#![cfg(feature = "noise")]

use std::process::Command;
use std::time::Duration;

use crate::common::caller::Caller;
use crate::common::*;
use flock_actix::nests::{ClusterKey, KeyError, StartError};
use flock_actix::testing::TestFlock;
use flock_actix::{Builder, Flock};

fn new_key() -> ClusterKey {
    ClusterKey::generate().expect("the system has randomness")
}

#[simulated::test]
async fn nests_with_one_key_are_one_flock() {
    let key = new_key();
    let keyed = move |nest: Builder| nest.key(key.clone()).species::<Counter>();
    let mut flock = TestFlock::with(3, keyed).await;
    start_all(flock.nest(0), &names("bird", 30)).await;
    for nest in flock.nests() {
        for name in names("bird", 30) {
            assert!(counter(nest, &name).send(Add(1)).await.is_ok());
        }
    }
    assert_eq!(counter(flock.nest(1), "bird-7").send(Add(0)).await, Ok(3));
    flock.kill(2).await;
    flock.agree().await;
    for name in names("bird", 30) {
        assert!(counter(flock.nest(1), &name).send(Add(1)).deadline(PATIENCE).await.is_ok());
    }
}

#[simulated::test]
async fn nests_with_another_key_or_none_are_refused_and_both_nests_report_it() {
    let inside = lone("keys").name("inside").key(new_key()).join().await.expect("up");
    let mut told = inside.events();
    let stranger = |name: &str| lone("keys").name(name).seeds([seed(&inside)]);
    for (stranger, here, there) in [
        (stranger("other").key(new_key()), "another key", "another key"),
        (
            stranger("none"),
            "has no key, and this nest has one",
            "has a key, and this nest has none",
        ),
    ] {
        let mut heard = stranger.events();
        let stranger = stranger.join().await.expect("it forms its own flock");
        let refused = until(&mut told, why).await;
        assert!(refused.contains(here), "{refused}");
        let refused = until(&mut heard, why).await;
        assert!(refused.contains(there) && refused.contains("this nest was refused"), "{refused}");
        for nest in [&inside, &stranger] {
            assert_eq!(nest.nests().await.len(), 1);
        }
    }
}

#[simulated::test]
async fn a_nest_with_a_key_does_not_join_a_flock_without_one() {
    let open = lone("keys").name("open").join().await.expect("up");
    let mut told = open.events();
    let keyed = lone("keys").name("keyed").key(new_key()).seeds([seed(&open)]);
    let mut heard = keyed.events();
    let keyed = keyed.join().await.expect("it forms its own flock");
    assert!(until(&mut told, why).await.contains("it has a key, and this nest has none"));
    assert!(until(&mut heard, why).await.contains("it has no key, and this nest has one"));
    assert_eq!((open.nests().await.len(), keyed.nests().await.len()), (1, 1));
}

/// A flock whose nests are restarted one after the other while a task keeps calling its birds.
struct House {
    nests: Vec<Flock>,
    caller: Caller,
}

impl House {
    async fn of(nests: usize, key: &ClusterKey) -> Self {
        let mut up: Vec<Flock> = Vec::new();
        for n in 0..nests {
            up.push(Self::nest(n, vec![key.clone()], up.iter().map(seed).collect()).await);
        }
        let birds = names("bird", 24);
        start_all(&up[0], &birds).await;
        Self { caller: Caller::of(up[0].clone(), birds), nests: up }
    }

    async fn nest(n: usize, keys: Vec<ClusterKey>, seeds: Vec<String>) -> Flock {
        let form_after = if seeds.is_empty() { Duration::ZERO } else { PATIENCE };
        let nest = Flock::builder("house").name(format!("nest-{n}")).keys(keys).seeds(seeds);
        nest.species::<Counter>().form_after(form_after).join().await.expect("up")
    }

    /// Restarts one nest after the other with these keys.
    async fn restart(&mut self, keys: &[&ClusterKey]) {
        for n in 0..self.nests.len() {
            self.caller.move_to(self.nests[(n + 1) % self.nests.len()].clone());
            self.caller.wait_for_answers(2).await;
            self.nests[n].leave().await.expect("it leaves");
            let others = self.nests.iter().enumerate().filter(|(i, _)| *i != n);
            let seeds = others.map(|(_, nest)| seed(nest)).collect();
            self.nests[n] =
                Self::nest(n, keys.iter().map(|&key| key.clone()).collect(), seeds).await;
            self.caller.wait_for_answers(48).await;
        }
        for nest in &self.nests {
            let seen = nest.nests().await;
            assert_eq!(seen.len(), self.nests.len(), "{seen:?}");
        }
    }
}

#[simulated::test]
async fn a_key_can_be_replaced_nest_by_nest_without_failed_calls() {
    let (old, new) = (new_key(), new_key());
    let mut house = House::of(3, &old).await;
    house.restart(&[&old, &new]).await;
    house.restart(&[&new, &old]).await;
    house.restart(&[&new]).await;
    // A nest that has only the old key can't join.
    let mut told = house.nests[0].events();
    let late = lone("house").name("late").key(old).seeds([seed(&house.nests[0])]);
    let late = late.join().await.expect("it forms its own flock");
    assert!(until(&mut told, why).await.contains("another key"));
    assert_eq!(late.nests().await.len(), 1);
}

#[simulated::test]
async fn without_a_key_an_address_that_others_can_reach_is_an_error_with_two_remedies() {
    let error = lone("open").bind("192.0.2.1:0").join().await.expect_err("no");
    assert!(matches!(error, StartError::NotLoopback { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("may join"), "{text}");
    assert!(text.contains(".key(") && text.contains(".insecure()"), "{text}");
}

#[simulated::test]
async fn insecure_warns_at_every_start_and_a_key_never() {
    let warnings = Warnings::install();
    let warned = |of: &str| {
        let lines = warnings.lines_of_this_thread();
        lines.iter().filter(|line| line.contains("may join") && line.contains(of)).count()
    };
    let everywhere =
        |flock: &str| lone(flock).bind("0.0.0.0:0").advertise("127.0.0.1:1").name("everywhere");
    for starts in 1..=2 {
        everywhere("warned").insecure().join().await.expect("up");
        assert_eq!(warned("0.0.0.0:0"), starts);
    }
    everywhere("keyed").key(new_key()).join().await.expect("a key is enough");
    everywhere("keyed").key(new_key()).insecure().join().await.expect("up");
    assert_eq!(warned("0.0.0.0:0"), 2);
}

#[simulated::test]
async fn zero_or_nine_keys_are_a_start_up_error() {
    for count in [0, 9] {
        let keys = std::iter::repeat_with(new_key).take(count);
        let error = lone("ring").keys(keys).join().await.expect_err("no");
        assert!(matches!(error, StartError::BadKeyring(n) if n == count), "{error}");
    }
    lone("ring").keys(std::iter::repeat_with(new_key).take(8)).join().await.expect("up");
}

#[simulated::test]
async fn no_debug_output_of_a_nest_contains_its_key() {
    let key = new_key();
    let builder = lone("discreet").key(key.clone());
    let shown = format!("{builder:?}");
    let shown = format!("{shown} {:?}", builder.join().await.expect("up"));
    assert!(shown.contains(r#"key: "(hidden)""#), "{shown}");
    assert!(!shown.contains(&key.reveal()) && !shown.contains(&key.reveal()[..8]));
}

#[test]
fn a_key_is_read_from_a_file_and_errors_do_not_contain_it() {
    let path = std::env::temp_dir().join(format!("flock-key-{}", std::process::id()));
    let key = new_key();
    for (text, good) in [(format!("{}\n", key.reveal()), true), ("hunter2hunter2".into(), false)] {
        std::fs::write(&path, text).expect("it is written");
        set_mode(&path, 0o600);
        match ClusterKey::from_file(&path) {
            Ok(read) => assert!(good && read.reveal() == key.reveal()),
            Err(e) => assert!(!good && !format!("{e} {e:?}").contains("hunter"), "{e}"),
        }
    }
    std::fs::remove_file(&path).expect("it was there");
    assert!(matches!(ClusterKey::from_file(&path), Err(KeyError::File { .. })));
}

#[cfg(unix)]
#[test]
fn a_key_in_a_file_that_others_can_read_is_refused_with_what_to_do() {
    let path = std::env::temp_dir().join(format!("flock-open-key-{}", std::process::id()));
    std::fs::write(&path, new_key().reveal()).expect("it is written");
    for (mode, good) in [(0o400, true), (0o600, true), (0o644, false), (0o660, false)] {
        set_mode(&path, mode);
        match ClusterKey::from_file(&path) {
            Ok(_) => assert!(good, "{mode:o}"),
            Err(e) => {
                assert!(!good && matches!(e, KeyError::OpenToOthers { .. }), "{mode:o}: {e}");
                assert!(e.to_string().contains(&format!("{mode:o}): `chmod 600`")), "{e}");
            }
        }
    }
    std::fs::remove_file(&path).expect("it was there");
}

fn set_mode(path: &std::path::Path, mode: u32) {
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let permissions = std::fs::Permissions::from_mode(mode);
        std::fs::set_permissions(path, permissions).expect("its mode is set");
    }
}

#[test]
#[ignore = "starts processes"]
fn a_key_is_read_from_the_environment() {
    // The test runs itself again, with the variable.
    if std::env::var_os("FLOCK_KEY_HERE").is_some() {
        ClusterKey::from_env("FLOCK_KEY_HERE").expect("a key");
        return;
    }
    let (good, weak) = (new_key().reveal(), "ab".repeat(32));
    for (text, reads) in [(&good, true), (&weak, false)] {
        let this = std::env::current_exe().expect("the path of this program");
        let mut child = Command::new(this);
        child.args(["--exact", "keys::a_key_is_read_from_the_environment", "--ignored"]);
        let output = child.env("FLOCK_KEY_HERE", text).output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(said.contains("running 1 test"), "{said}");
        assert_eq!(output.status.success(), reads, "{said}");
        assert!(!said.contains(text), "{said}");
    }
}
