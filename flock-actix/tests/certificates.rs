//! Tests admission by certificate. To join, a nest needs a certificate from the flock's CA, and
//! must use the name in that certificate.
//!
//! These tests run in real time, because TLS checks certificates against the machine's clock.
#![cfg(feature = "tls")]

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::authority::{Authority, Papers};
use crate::common::caller::Caller;
use crate::common::*;
use flock_actix::Builder;
use flock_actix::nests::{StartError, Tls, TlsError};
use flock_actix::testing::TestFlock;
use flock_actix::watching::Event;

/// Starts nests that each have a certificate of their own.
async fn certified(nests: usize) -> TestFlock {
    let (authority, next) = (Authority::new(), AtomicUsize::new(0));
    let certify = move |nest: Builder| {
        let name = format!("nest-{}", next.fetch_add(1, Ordering::Relaxed));
        nest.tls(authority.tls(&[&name])).workers(2).species::<Counter>()
    };
    TestFlock::with(nests, certify).await
}

#[tokio::test]
async fn nests_with_certificates_stay_one_flock_when_nests_die_leave_or_are_cut_off() {
    let mut flock = certified(3).await;
    let birds = names("bird", 30);
    start_all(flock.nest(0), &birds).await;
    for nest in flock.nests() {
        for name in &birds {
            assert!(counter(nest, name).send(Add(1)).await.is_ok());
        }
    }
    assert_eq!(counter(flock.nest(1), "bird-7").send(Add(0)).await, Ok(3));

    flock.partition(&[0], &[1, 2]);
    let both_sides = || async {
        let [a, b, c] = [0, 1, 2].map(|i| flock.nest(i).local_birds());
        let (a, b, c) = (a.await, b.await, c.await);
        a.len() == 30 && b.len() + c.len() == 30
    };
    flock.eventually(PATIENCE, both_sides).await;
    for name in &birds {
        assert!(counter(flock.nest(1), name).send(Add(1)).deadline(PATIENCE).await.is_ok());
    }
    flock.heal();
    flock.agree().await;
    flock.one_life_each(30, PATIENCE).await;

    flock.kill(2).await;
    flock.agree().await;
    flock.one_life_each(30, PATIENCE).await;
    flock.start_nest("nest-3").await;
    flock.agree().await;
    flock.nest(0).leave().await.expect("it leaves");
    for name in &birds {
        for nest in [1, 3] {
            assert!(counter(flock.nest(nest), name).send(Add(1)).deadline(PATIENCE).await.is_ok());
        }
    }
}

#[tokio::test]
async fn a_nest_without_a_valid_certificate_is_refused_and_both_nests_report_it() {
    let (authority, other) = (Authority::new(), Authority::new());
    let inside = lone("papers").tls(authority.tls(&["inside"])).join().await.expect("up");
    assert_eq!(inside.name(), "inside", "the only name of its certificate");
    let mut told = inside.events();
    let stranger = |name: &str| lone("papers").name(name).seeds([seed(&inside)]);
    let mut cases = vec![
        (stranger("other").tls(other.tls(&["other"])), "doesn't accept", "authority"),
        (stranger("none"), "it has no certificate, and", "it has a certificate, and"),
    ];
    #[cfg(feature = "noise")]
    {
        let key = flock_actix::nests::ClusterKey::generate().expect("randomness");
        let keyed = stranger("keyed").key(key);
        cases.push((keyed, "it has no certificate, and", "it has a certificate, and"));
    }
    let refused = cases.len() as u64;
    for (stranger, here, there) in cases {
        let mut heard = stranger.events();
        let stranger = stranger.join().await.expect("it forms its own flock");
        let refused = until(&mut told, why).await;
        assert!(refused.contains(here), "{refused}");
        let refused = until(&mut heard, why).await;
        assert!(refused.contains(there), "{refused}");
        for nest in [&inside, &stranger] {
            assert_eq!(nest.nests().await.len(), 1);
        }
    }
    assert!(inside.counters().await.refused >= refused, "{:?}", inside.counters().await);
}

#[tokio::test]
async fn a_nest_whose_certificate_is_for_another_doesn_t_start() {
    let authority = Authority::new();
    let tls = authority.tls(&["one", "two"]);
    let error = lone("papers").name("three").tls(tls.clone()).join().await.expect_err("no");
    assert!(matches!(error, StartError::NotCertified { .. }), "{error}");
    assert!(error.to_string().contains("for one, two, but the nest is named three"), "{error}");
    let error = lone("papers").tls(tls.clone()).join().await.expect_err("which of the two?");
    assert!(error.to_string().contains("has no name"), "{error}");
    lone("papers").name("two").tls(tls).join().await.expect("up");
}

#[cfg(feature = "noise")]
#[tokio::test]
async fn a_key_beside_certificates_is_a_start_up_error() {
    let authority = Authority::new();
    let key = flock_actix::nests::ClusterKey::generate().expect("randomness");
    let both = lone("papers").tls(authority.tls(&["both"])).key(key);
    let error = both.join().await.expect_err("no");
    assert!(matches!(error, StartError::KeyAndCertificate), "{error}");
}

#[tokio::test]
async fn with_certificates_a_nest_listens_everywhere_and_nothing_warns() {
    let warnings = Warnings::install();
    let authority = Authority::new();
    let everywhere = lone("wide").bind("0.0.0.0:0").advertise("127.0.0.1:1");
    everywhere.tls(authority.tls(&["wide"])).join().await.expect("up");
    let lines = warnings.lines_of_this_thread();
    assert!(!lines.iter().any(|line| line.contains("may join")), "{lines:?}");
}

#[test]
fn certificates_that_other_nests_would_refuse_are_refused_when_they_are_loaded() {
    let (authority, other) = (Authority::new(), Authority::new());
    let read = |ca, papers: &Papers| {
        let error = Tls::from_pem_files(ca, &papers.certificate, &papers.key).expect_err("no");
        error.to_string()
    };
    let good = authority.papers(&["nest"]);
    let mixed = |certificate: &Papers, key: &Papers| Papers {
        certificate: certificate.certificate.clone(),
        key: key.key.clone(),
        serial: good.serial.clone(),
    };
    let empty = authority.at("empty");
    fs::write(&empty, "nothing").expect("it is written");
    let serves = authority.unusual(&["nest"], |params| {
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    });
    for (ca, papers, why) in [
        (other.file(), &good, "not signed by the flock's authority"),
        (authority.file(), &authority.expired(&["nest"]), "expired"),
        (authority.file(), &authority.papers(&[]), "no DNS name"),
        (authority.file(), &authority.papers(&["*.nest"]), "no DNS name"),
        (authority.file(), &authority.papers(&["10.0.0.7"]), "no DNS name"),
        (authority.file(), &serves, "would refuse"),
        (authority.file(), &mixed(&good, &other.papers(&["nest"])), "private key"),
        (authority.at("gone"), &good, "can't read"),
        (empty.clone(), &good, "holds no certificate"),
        (good.key.clone(), &good, "holds no certificate"),
    ] {
        let told = read(ca, papers);
        assert!(told.contains(why), "{why}: {told}");
    }
    assert!(authority.tls_with(&good).revoked(&empty).is_err());
    let error = authority.tls_with(&good).revoked(authority.revoke(&[&good])).expect_err("no");
    assert!(error.to_string().contains("revoked"), "{error}");
}

#[cfg(unix)]
#[test]
fn a_private_key_that_others_can_read_is_refused() {
    use std::os::unix::fs::PermissionsExt;
    let authority = Authority::new();
    let papers = authority.papers(&["nest"]);
    fs::set_permissions(&papers.key, fs::Permissions::from_mode(0o644)).expect("its mode is set");
    let read = Tls::from_pem_files(authority.file(), &papers.certificate, &papers.key);
    let error = read.expect_err("no");
    assert!(matches!(error, TlsError::OpenToOthers { mode: 0o644, .. }), "{error}");
    assert!(error.to_string().contains("chmod 600"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authority_is_replaced_without_a_restart_and_no_call_fails() {
    let (old, new) = (Authority::new(), Authority::new());
    let join = async |name: &str, seeds: Vec<String>| {
        let papers = old.papers(&[name]);
        // Each nest has its own copy of the files, because the test overwrites them.
        let ca = old.at(&format!("{name}-ca.pem"));
        fs::copy(old.file(), &ca).expect("it is copied");
        let tls =
            Tls::from_pem_files(&ca, &papers.certificate, &papers.key).expect("valid certificates");
        let nest = lone("house").name(name).seeds(seeds).tls(tls.clone()).form_after(PATIENCE);
        (nest, tls, ca, papers)
    };
    let (one, one_tls, one_ca, one_papers) = join("one", Vec::new()).await;
    let one = one.form_after(Duration::ZERO).join().await.expect("up");
    let (two, two_tls, two_ca, two_papers) = join("two", vec![seed(&one)]).await;
    let two = two.join().await.expect("up");
    let birds = names("bird", 24);
    start_all(&one, &birds).await;
    let caller = Caller::of(one.clone(), birds);
    caller.wait_for_answers(48).await;

    let nests = [("one", &one_tls, &one_ca, &one_papers), ("two", &two_tls, &two_ca, &two_papers)];
    // Rotate the CA in three steps: trust both CAs, switch to certificates from the new CA, then
    // stop trusting the old CA.
    for (_, tls, ca, _) in nests {
        fs::write(ca, format!("{}{}", old.pem, new.pem)).expect("it is written");
        tls.reload().expect("both authorities are trusted");
    }
    for (name, tls, _, papers) in nests {
        let fresh = new.papers(&[name]);
        fs::copy(fresh.certificate, &papers.certificate).expect("it is copied");
        fs::copy(fresh.key, &papers.key).expect("it is copied");
        tls.reload().expect("the new certificate is valid");
    }
    for (_, tls, ca, _) in nests {
        fs::write(ca, &new.pem).expect("it is written");
        tls.reload().expect("the new authority is enough");
    }
    caller.wait_for_answers(48).await;
    let mut told = one.events();
    let late = lone("house").name("late").tls(old.tls(&["late"])).seeds([seed(&one)]);
    let late = late.join().await.expect("it forms its own flock");
    assert!(until(&mut told, why).await.contains("doesn't accept this nest's certificate"));
    assert_eq!(late.nests().await.len(), 1);
    // A third nest can join with a certificate from the new CA.
    let third = lone("house").name("third").tls(new.tls(&["third"])).seeds([seed(&two)]);
    let third = third.form_after(PATIENCE).join().await.expect("up");
    assert_eq!(third.nests().await.len(), 3);
    caller.wait_for_answers(48).await;
}

#[tokio::test]
async fn a_failed_reload_changes_nothing() {
    let authority = Authority::new();
    let papers = authority.papers(&["nest", "extra"]);
    let tls = authority.tls_with(&papers);
    let put = |new: &Papers| {
        fs::copy(&new.certificate, &papers.certificate).expect("it is copied");
        fs::copy(&new.key, &papers.key).expect("it is copied");
    };
    put(&authority.papers(&["nest"]));
    let error = tls.reload().expect_err("no");
    assert!(matches!(&error, TlsError::NameGone(name) if name == "extra"), "{error}");
    put(&authority.expired(&["nest", "extra"]));
    tls.reload().expect_err("no");
    let inside = lone("papers").name("extra").tls(tls.clone()).join().await.expect("up");
    let friend = lone("papers").tls(authority.tls(&["friend"])).seeds([seed(&inside)]);
    let friend = friend.form_after(PATIENCE).join().await.expect("up");
    assert_eq!(friend.nests().await.len(), 2);
    put(&authority.papers(&["extra", "nest", "more"]));
    tls.reload().expect("the new certificate has all names");
}

#[tokio::test]
async fn a_nest_whose_certificate_is_revoked_is_refused() {
    let authority = Authority::new();
    let traitor = authority.papers(&["traitor"]);
    let list = authority.revoke(&[]);
    let tls = authority.tls(&["inside"]).revoked(&list).expect("an empty list");
    let inside = lone("papers").tls(tls.clone()).join().await.expect("up");
    let comes = |form_after| {
        let nest = lone("papers").tls(authority.tls_with(&traitor)).seeds([seed(&inside)]);
        nest.form_after(form_after).join()
    };
    let within = comes(PATIENCE).await.expect("up");
    assert_eq!(within.nests().await.len(), 2);
    within.leave().await.expect("it leaves");
    authority.revoke(&[&traitor]);
    tls.reload().expect("a valid revocation list");
    let mut told = inside.events();
    let without = comes(Duration::ZERO).await.expect("it forms its own flock");
    assert!(until(&mut told, why).await.contains("revoked"));
    assert_eq!(without.nests().await.len(), 1);
}

#[tokio::test]
async fn a_revocation_ends_the_open_links_of_its_nest_and_no_others() {
    let authority = Authority::new();
    let traitor = authority.papers(&["traitor"]);
    let list = authority.revoke(&[]);
    let revocable = |name| authority.tls(&[name]).revoked(&list).expect("an empty list");
    let insiders = [revocable("one"), revocable("two")];
    let one = lone("papers").tls(insiders[0].clone()).join().await.expect("up");
    let join = |tls| lone("papers").tls(tls).seeds([seed(&one)]).form_after(PATIENCE).join();
    let _two = join(insiders[1].clone()).await.expect("up");
    let _traitor = join(authority.tls_with(&traitor)).await.expect("up");
    let mut events = one.events();
    authority.revoke(&[&traitor]);
    insiders.iter().for_each(|tls| tls.reload().expect("a valid revocation list"));
    let dead = |event: &Event| match event {
        Event::NestDown(nest) => Some(nest.to_string()),
        _ => None,
    };
    assert_eq!(until(&mut events, dead).await, "traitor");
    assert_eq!(one.nests().await.len(), 2);
}

#[tokio::test]
async fn a_revocation_list_affects_only_certificates_of_its_own_authority() {
    let (old, new) = (Authority::new(), Authority::new());
    let traitor = old.papers(&["traitor"]);
    let both = old.at("both.pem");
    fs::write(&both, format!("{}{}", old.pem, new.pem)).expect("it is written");
    let tls = |papers: &Papers| {
        Tls::from_pem_files(&both, &papers.certificate, &papers.key).expect("valid certificates")
    };
    let inside = tls(&old.papers(&["inside"]))
        .revoked(old.revoke(&[&traitor]))
        .expect("a valid revocation list");
    let inside = lone("papers").tls(inside).join().await.expect("up");
    let nest = |papers: &Papers| lone("papers").tls(tls(papers)).seeds([seed(&inside)]);
    let friend = nest(&new.papers(&["friend"])).form_after(PATIENCE).join().await.expect("up");
    assert_eq!(friend.nests().await.len(), 2);
    let out = nest(&traitor).form_after(Duration::from_secs(1)).join().await.expect_err("no");
    assert!(out.to_string().contains("evoked"), "{out}");
}

#[test]
fn certificates_and_keys_are_read_in_all_pem_variants_and_errors_name_other_formats() {
    let authority = Authority::new();
    let papers = authority.papers(&["nest"]);
    let read = || Tls::from_pem_files(authority.file(), &papers.certificate, &papers.key);
    let files = [&authority.file(), &papers.certificate, &papers.key];
    let texts = files.map(|file| fs::read_to_string(file).expect("PEM"));
    let save = |bytes: fn(&str) -> Vec<u8>| {
        for (file, text) in files.iter().zip(&texts) {
            fs::write(file, bytes(text)).expect("it is written");
        }
    };
    let ways: [fn(&str) -> Vec<u8>; 4] = [
        |text| format!("\u{feff}{text}").into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.replace('\n', "\r").into(),
        |text| text.replace('\n', " \r\n  ").into(),
    ];
    for way in ways {
        save(way);
        read().unwrap_or_else(|e| panic!("{:?}: {e}", way("-----BEGIN\n")));
    }
    save(|text| text.into());
    fs::write(&papers.certificate, [0x30, 0x82, 1, 2, 3]).expect("it is written");
    let error = read().expect_err("a binary file").to_string();
    assert!(error.contains("DER") && error.contains("openssl"), "{error}");
    fs::write(&papers.certificate, &texts[1]).expect("it is written");
    let locked = texts[2].replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    fs::write(&papers.key, locked).expect("it is written");
    assert!(read().expect_err("no passphrase").to_string().contains("encrypted"));
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn the_openssl_commands_in_the_documentation_make_working_certificates() {
    if !flock_browser::is_available("openssl", Command::new("openssl").arg("version")) {
        return;
    }
    let book = include_str!("../../examples/starter/operations/certificates.md");
    let (_, behind) =
        book.split_once("```sh\n# certificates\n").expect("the documentation has the commands");
    let (commands, _) = behind.split_once("```").expect("the code block has an end");
    let dir = std::env::temp_dir().join(format!("flock-openssl-{}", std::process::id()));
    fs::create_dir_all(&dir).expect("a directory");
    let run = |script: &str| {
        let output = Command::new("sh").args(["-euc", script]).current_dir(&dir).output();
        let output = output.expect("it runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    run(commands);
    let (_, again) =
        commands.split_once("# for each nest\n").expect("the commands have a part for each nest");
    run(&again.replace("nest-1", "nest-2"));
    let tls = |name: &str| {
        let file = |end: &str| dir.join(format!("{name}.{end}"));
        Tls::from_pem_files(dir.join("flock-ca.pem"), file("pem"), file("key"))
            .expect("valid certificates")
    };
    let one = lone("book").tls(tls("nest-1")).join().await.expect("up");
    let two = lone("book").tls(tls("nest-2")).seeds([seed(&one)]).form_after(PATIENCE);
    let two = two.join().await.expect("up");
    assert_eq!(two.nests().await.len(), 2);
    fs::remove_dir_all(&dir).expect("it was there");
}
