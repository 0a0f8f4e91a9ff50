//! A nest that fails to join must not look healthy. The reason must appear in the result of `join`
//! or in the log.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::common::*;
use flock_actix::Flock;
use flock_actix::nests::StartError;
use flock_actix::watching::Event;
use tokio::time::Instant;

/// How long a nest looks for a flock before it founds one. Long enough for a handshake on a busy machine.
const FORM_AFTER: Duration = Duration::from_secs(3);

/// An address of this machine where no process listens.
fn closed_port() -> String {
    free_address().to_string()
}

#[track_caller]
fn not_joined(joined: Result<Flock, StartError>) -> (Vec<String>, String) {
    let error = joined.expect_err("it must not be up");
    let text = error.to_string();
    let StartError::NotJoined { seeds } = error else { panic!("{text}") };
    (seeds.into_keys().collect(), text)
}

#[simulated::test]
async fn a_seed_without_a_port_is_an_error_at_once() {
    let begun = Instant::now();
    let nest = Flock::builder("shop").seeds(["127.0.0.1:1", "127.0.0.1"]).form_after(PATIENCE * 9);
    let error = nest.join().await.expect_err("it can't be dialled");
    assert!(matches!(&error, StartError::BadSeed { seed, .. } if seed == "127.0.0.1"), "{error}");
    assert!(error.to_string().contains("no port"), "{error}");
    assert!(begun.elapsed() < PATIENCE);
}

#[simulated::test]
async fn the_error_of_a_nest_that_every_seed_refused_has_the_reasons_and_a_remedy() {
    let other = lone("other").join().await.expect("up");
    let (seed, silent) = (seed(&other), closed_port());
    let nest = Flock::builder("shop").seeds([&seed, &silent]).form_after(FORM_AFTER);
    let (seeds, text) = not_joined(nest.join().await);
    assert_eq!(seeds.len(), 2, "{text}");
    for part in [&*seed, "flock other", "same flock name", &silent, "refused"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert_eq!(other.nests().await.len(), 1);
}

#[tokio::test]
async fn the_error_for_a_seed_that_is_a_web_server_says_so() {
    let server = TcpListener::bind("127.0.0.1:0").expect("a port");
    let seed = server.local_addr().expect("an address").to_string();
    std::thread::spawn(move || {
        for stream in server.incoming() {
            let mut stream = stream.expect("a connection");
            let _ = stream.read(&mut [0; 2000]);
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n");
        }
    });
    let nest = Flock::builder("shop").seeds([&seed]).form_after(FORM_AFTER).join_only();
    let (_, text) = not_joined(nest.join().await);
    assert!(text.contains("this port speaks HTTP") && !text.contains("bytes"), "{text}");
}

#[cfg(feature = "noise")]
#[simulated::test]
async fn wrong_missing_and_unexpected_keys_are_errors_that_name_the_cause() {
    use flock_actix::nests::ClusterKey;
    let key = || ClusterKey::generate().expect("randomness");
    let (keyed, open) =
        (lone("shop").key(key()).join().await.expect("up"), lone("shop").join().await.expect("up"));
    let nest = |of: &Flock| Flock::builder("shop").seeds([seed(of)]).form_after(FORM_AFTER);
    for (joined, why, remedy) in [
        (nest(&keyed).key(key()).join().await, "another key", "same key"),
        (nest(&keyed).join().await, "it has a key, and this nest has none", ".key("),
        (nest(&open).key(key()).join().await, "it has no key, and this nest has one", "the same"),
    ] {
        let (_, text) = not_joined(joined);
        assert!(text.contains(why) && text.contains(remedy), "{why}: {text}");
    }
}

#[simulated::test]
async fn a_nest_joins_if_one_of_its_seeds_accepts_it() {
    let (other, right) = (lone("other").join().await.expect("up"), lone("shop").join().await);
    let right = right.expect("up");
    let nest = Flock::builder("shop").species::<Counter>().seeds([seed(&other), seed(&right)]);
    let nest = nest.form_after(FORM_AFTER).join().await.expect("up");
    assert_eq!(nest.nests().await.len(), 2);
}

#[simulated::test]
async fn a_first_nest_founds_the_flock_and_reports_each_seed_that_does_not_answer() {
    let seeds = [closed_port(), closed_port()];
    let nest = Flock::builder("shop").seeds(&seeds).form_after(Duration::from_millis(200));
    let mut events = nest.events();
    let nest = nest.join().await.expect("the first nest of a deployment");
    let alone = |event: &Event| matches!(event, Event::Alone { .. }).then(|| event.to_string());
    let told = until(&mut events, alone).await;
    assert!(seeds.iter().all(|seed| told.contains(seed)), "{told}");
    assert_eq!(nest.nests().await.len(), 1);
}

#[simulated::test]
async fn a_nest_that_is_not_among_its_seeds_fails_after_a_minute_and_says_what_to_do() {
    let seeds = [closed_port(), closed_port()];
    let begun = Instant::now();
    let (named, text) = not_joined(Flock::builder("shop").seeds(&seeds).join().await);
    assert!(begun.elapsed() >= Duration::from_secs(60), "{:?}", begun.elapsed());
    assert!(seeds.iter().all(|seed| named.contains(seed) && text.contains(seed)), "{text}");
    assert!(text.ends_with("add its own address to its seeds"), "{text}");
}

#[simulated::test]
async fn a_nest_joins_a_seed_that_answers_late_and_founds_no_flock_meanwhile() {
    let seed = closed_port();
    let joining = actix::spawn(Flock::builder("shop").seeds([&seed]).join());
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert!(!joining.is_finished());
    let _first = up(lone("shop").bind(seed)).await;
    assert_eq!(outcome(joining).await.expect("up").nests().await.len(), 2);
}

#[tokio::test]
async fn a_first_nest_founds_the_flock_if_its_seed_resolves_to_itself_and_to_a_closed_port() {
    let all = ports(2);
    let nest = Flock::builder("shop").bind(all[0].to_string()).seeds([EVERYWHERE]);
    up(nest.resolver(move |_| Ok(all.clone()))).await;
}

#[tokio::test]
async fn a_nest_with_join_only_fails_without_an_answer_and_frees_its_port() {
    let (here, seed) = (closed_port(), closed_port());
    let nest = Flock::builder("shop").bind(&here).seeds([&seed]).form_after(FORM_AFTER);
    let (seeds, text) = not_joined(nest.join_only().join().await);
    assert_eq!(seeds, [seed], "{text}");
    let begun = Instant::now();
    while TcpStream::connect(&here).is_ok() {
        assert!(begun.elapsed() < PATIENCE, "the failed nest still listens");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let (_, text) = not_joined(Flock::builder("shop").join_only().join().await);
    assert!(text.contains(".seeds("), "{text}");

    let first = lone("shop").join().await.expect("up");
    let nest = Flock::builder("shop").species::<Counter>().seeds([crate::common::seed(&first)]);
    let nest = nest.join_only().form_after(PATIENCE).join().await.expect("up");
    assert_eq!(nest.nests().await.len(), 2);
}

/// The one seed that all nests of a deployment share.
const EVERYWHERE: &str = "flock:7101";

fn ports(count: usize) -> Vec<SocketAddr> {
    (0..count).map(|_| harness::reserve_address()).collect()
}

async fn sees(nest: &Flock, count: usize) {
    let begun = Instant::now();
    while nest.nests().await.len() != count {
        assert!(begun.elapsed() < PATIENCE, "{:?}", nest.nests().await);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn nests_that_share_one_seed_form_one_flock_even_if_each_reaches_itself_first() {
    let all = ports(3);
    let nests = all.iter().enumerate().map(|(n, own)| {
        let mut found = all.clone();
        found.rotate_left(n);
        let nest = Flock::builder("shop").bind(own.to_string()).seeds([EVERYWHERE]);
        nest.species::<Counter>().resolver(move |_| Ok(found.clone())).join()
    });
    // A nest that is dropped leaves, so all are kept until the last has seen the others.
    for nest in &futures(nests).await {
        sees(nest.as_ref().expect("up"), 3).await;
    }
}

/// Runs all futures at the same time and returns their results in order.
async fn futures<T: Send + 'static>(
    all: impl IntoIterator<Item = impl Future<Output = T> + Send + 'static>,
) -> Vec<T> {
    let tasks: Vec<_> = all.into_iter().map(tokio::spawn).collect();
    let mut results = Vec::new();
    for task in tasks {
        results.push(task.await.expect("no panic"));
    }
    results
}

#[tokio::test]
async fn a_load_balancer_works_as_a_seed_even_if_it_leads_back_to_the_nest_at_first() {
    let [own, other] = ports(2)[..] else { panic!("two") };
    let first = lone("shop").bind(other.to_string()).join().await.expect("up");
    let looks = AtomicUsize::new(0);
    let balancer = move |_: &str| {
        let look = looks.fetch_add(1, Ordering::Relaxed);
        Ok(vec![if look < 5 { own } else { other }])
    };
    let nest = Flock::builder("shop").bind(own.to_string()).seeds([EVERYWHERE]);
    let nest = nest.species::<Counter>().resolver(balancer).form_after(PATIENCE);
    let nest = nest.join().await.expect("up");
    sees(&nest, 2).await;
    sees(&first, 2).await;
}

#[tokio::test]
async fn a_nest_waits_for_the_name_of_its_seed_and_says_so_instead_of_founding_a_flock() {
    let first = lone("shop").join().await.expect("up");
    let record = Arc::new(OnceLock::new());
    let cached = record.clone();
    let resolver = move |_: &str| cached.get().cloned().ok_or(io::Error::other("no such name"));
    let nest = Flock::builder("shop").species::<Counter>().seeds([EVERYWHERE]).resolver(resolver);
    let mut events = nest.events();
    let joining = tokio::spawn(nest.join());
    let alone = |event: &Event| matches!(event, Event::Alone { .. }).then(|| event.to_string());
    let told = until(&mut events, alone).await;
    assert!(told.contains("waits up to 60s") && told.contains("no such name"), "{told}");
    record.set(first.address().into_iter().collect::<Vec<_>>()).expect("it is set once");
    let nest = joining.await.expect("no panic").expect("up");
    assert_eq!(nest.nests().await.len(), 2);
}

#[simulated::test]
async fn once_join_returns_the_other_nests_give_the_new_one_its_share() {
    let first = lone("shop").name("first").join().await.expect("up");
    let second = Flock::builder("shop").name("second").species::<Counter>().seeds([seed(&first)]);
    let second = second.form_after(PATIENCE).join().await.expect("up");
    for name in (0..50).map(|n| format!("robin-{n}")) {
        let [there, here] = [&first, &second].map(|nest| nest.nest_for::<Counter>(&name, &[]).ok());
        assert_eq!(there, here, "{name}");
    }
}

#[tokio::test]
async fn form_after_also_limits_the_wait_for_the_name_of_a_seed() {
    let nest = Flock::builder("shop").seeds([EVERYWHERE]).form_after(Duration::ZERO);
    let nest = nest.resolver(|_: &str| Err(io::Error::other("no such name")));
    let mut events = nest.events();
    let _nest = nest.join().await.expect("up");
    let alone = |event: &Event| matches!(event, Event::Alone { .. }).then(|| event.to_string());
    let told = until(&mut events, alone).await;
    assert!(told.contains("has founded a flock"), "{told}");
}

#[tokio::test]
async fn flocks_that_formed_apart_behind_one_seed_find_each_other() {
    let one = lone("shop").name("one").join().await.expect("up");
    let apart = lone("shop").name("apart").join().await.expect("up");
    let [first, second] = [&one, &apart].map(|nest| nest.address().expect("an address"));
    let looks = AtomicUsize::new(0);
    let balancer = move |_: &str| {
        let look = looks.fetch_add(1, Ordering::Relaxed);
        Ok(vec![if look == 0 { first } else { second }])
    };
    let nest = Flock::builder("shop").name("two").seeds([EVERYWHERE]).resolver(balancer);
    let nest = nest.species::<Counter>().form_after(PATIENCE).join().await.expect("up");
    sees(&nest, 3).await;
}

#[tokio::test]
async fn a_nest_listens_on_every_address_of_the_name_that_it_binds() {
    let both = ports(2);
    let found = both.clone();
    let nest = lone("shop").bind(EVERYWHERE).resolver(move |_| Ok(found.clone()));
    let nest = nest.join().await.expect("up");
    for address in both {
        let other = Flock::builder("shop").species::<Counter>().seeds([address.to_string()]);
        let other = other.form_after(PATIENCE).join().await.expect("up");
        sees(&nest, 2).await;
        other.leave().await.expect("it leaves");
        sees(&nest, 1).await;
    }
}

#[tokio::test]
async fn a_name_server_that_does_not_answer_delays_neither_a_join_nor_a_leave() {
    // Resolving the seed's address blocks until `hold` is dropped at the end of the test.
    let (hold, held) = std::sync::mpsc::channel::<()>();
    let held = std::sync::Mutex::new(held);
    let nest = lone("shop").seeds([EVERYWHERE]).resolver(move |_| {
        let _ = held.lock().map(|held| held.recv());
        Ok(Vec::new())
    });
    let nest = tokio::time::timeout(PATIENCE, nest.join())
        .await
        .expect("it ends before the timeout")
        .expect("up");
    let left = tokio::time::timeout(PATIENCE, nest.leave()).await;
    left.expect("it ends before the timeout").expect("it leaves");
    drop(hold);
}
