//! Settings from variables and from documents.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::nests::{ClusterKey, Settings, StartError};
use harness::TempDir;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::authority::Authority;
use crate::common::{PATIENCE, Warnings, lone, seed};
use crate::fixtures::{TOKEN, api, file, repository_file};

/// The setting as it is shown, after its variable was read.
fn read(setting: &str, value: &str) -> Value {
    let settings = Settings::from_vars([(format!("FLOCK_{}", setting.to_uppercase()), value)]);
    json!(settings.unwrap_or_else(|error| panic!("{value:?}: {error}")))[setting].clone()
}

fn refusal(variables: &[(&str, &str)]) -> String {
    let read = Settings::from_vars(variables.iter().copied());
    read.expect_err(&format!("{variables:?} is refused")).to_string()
}

fn key() -> String {
    ClusterKey::generate().unwrap().reveal()
}

#[test]
fn values_are_read_as_people_write_them() {
    let cores = std::thread::available_parallelism().unwrap();
    for (setting, spellings, meant) in [
        ("cool_down", &["90s", "1m 30s", "1.5m", "90 Seconds", "1M30S"][..], json!("1m 30s")),
        ("cool_down", &["0", "0s"], json!("0s")),
        ("inbox_bytes", &["64 MiB", "64Mi", "64mib", "67108864", "0.0625 GiB"], json!("64 MiB")),
        ("inbox_bytes", &["2 kB", "2K"], json!("2000 B")),
        (
            "seeds",
            &["a:1,[::1]:2", "a:1 [::1]:2", " a:1 ,\n[::1]:2,", r#"["a:1", "[::1]:2"]"#],
            json!(["a:1", "[::1]:2"]),
        ),
        ("labels", &["gpu eu", "\"gpu\", \"eu\"", "[gpu, eu]"], json!(["gpu", "eu"])),
        ("insecure", &["true", "TRUE", "yes", "on", "1"], json!(true)),
        ("insecure", &["False", "no", "off", "0"], json!(false)),
        ("policy", &["quorum:2", "Quorum(2)", "quorum 2"], json!("quorum:2")),
        ("bind", &["[::]:0"], json!("[::]:0")),
        ("workers", &["cores", "Cores"], json!(cores)),
        ("weight", &["", "  ", "\"\""], Value::Null),
    ] {
        for spelling in spellings {
            assert_eq!(read(setting, spelling), meant, "{spelling:?}");
        }
    }
}

#[test]
fn what_shells_and_editors_leave_around_a_value_is_ignored() {
    for left in ["\"a\"", "'a'", " a\t", "a\r", "\u{feff}a", "\" a \"\r\n", "a\u{a0}"] {
        assert_eq!(read("nest", left), "a", "{left:?}");
    }
    let first_line = Settings::from_vars([("\u{feff}FLOCK_NEST ", "a")]).unwrap();
    assert_eq!(first_line.nest.as_deref(), Some("a"));
}

#[test]
fn a_wrong_value_is_refused_with_its_variable_and_the_cause() {
    let (long, many) = ("x".repeat(70_000), "x ".repeat(1001));
    for (variable, value, cause) in [
        ("FLOCK_COOL_DOWN", "30", "write `30s` or `30ms`"),
        ("FLOCK_COOL_DOWN", "-1s", "isn't a time"),
        ("FLOCK_COOL_DOWN", "1,5s", "isn't a time"),
        ("FLOCK_COOL_DOWN", "366 days", "the most is 365 days"),
        ("FLOCK_COOL_DOWN", "30s # was 10s", "comment"),
        ("FLOCK_DELIVER_WITHIN", "8d", "the most is 7 days"),
        ("FLOCK_SNAPSHOT_BYTES", "5 MiB", "the most is 4 MiB"),
        ("FLOCK_INBOX_BYTES", "1,5 MiB", "isn't a size"),
        ("FLOCK_WEIGHT", "65", "from 0 to 64"),
        ("FLOCK_WORKERS", "0", "from 1 to 1024, or `cores`"),
        ("FLOCK_MOVES_AT_ONCE", "1.000", "whole number"),
        ("FLOCK_INSECURE", "maybe", "neither"),
        ("FLOCK_POLICY", "quorum:0", "`quorum:N`"),
        ("FLOCK_SEEDS", "a:1 b", "\"b\" isn't an address: it has no port"),
        ("FLOCK_SEEDS", "a:1;b:2", "semicolon"),
        ("FLOCK_BIND", "7101", "no port"),
        ("FLOCK_ADVERTISE", "$(POD_IP):7101", "wasn't replaced"),
        ("FLOCK_PAGE", "example.org:80", "`ip:port`"),
        ("FLOCK_NEST", "\"a", "one side"),
        ("FLOCK_NEST", "“a”", "typographic"),
        ("FLOCK_NEST", "a\u{200b}", "invisible"),
        ("FLOCK_NEST", "a\x1b[2J", "\"a\\u{1b}[2J\" isn't a name"),
        ("FLOCK_NEST", &long, "64 KiB"),
        ("FLOCK_LABELS", &many, "the most is 1000"),
        ("FLOCK_TLS", "a.pem", "three paths"),
        ("FLOCK_KEY", "", "empty"),
        ("FLOCK_STORE", "\"\"", "empty"),
        ("FLOCK_KEY_FILE", "", "empty"),
        ("FLOCK_STORE_FILE", " ", "empty"),
    ] {
        let text = refusal(&[(variable, value)]);
        assert!(text.starts_with(&format!("{variable}: ")) && text.contains(cause), "{text}");
    }
    let latin = Settings::from_vars([("FLOCK_ZONE", OsString::from_vec(b"K\xf6ln".to_vec()))]);
    assert!(latin.unwrap_err().to_string().starts_with("FLOCK_ZONE: it isn't UTF-8"));
}

#[test]
fn all_mistakes_are_reported_together_as_the_page_shows() {
    let text = refusal(&[("FLOCK_SEED", "a:1"), ("FLOCK_LEAVE_TIMEOUT", "20"), ("HOME", "/")]);
    let page = repository_file("docs/reference/configuration.md");
    assert!(page.contains(&format!("```text\n{text}\n```")), "{text}");
}

#[test]
fn a_misspelled_variable_is_refused_with_the_one_that_was_meant() {
    for (given, meant) in [
        ("FLOCK_SEED", "FLOCK_SEEDS"),
        ("flock_seeds", "FLOCK_SEEDS"),
        ("FLOCK_KEYS", "FLOCK_KEY"),
        ("FLOCK_KEYFILE", "FLOCK_KEY_FILE"),
        ("FLOCK_ADVERTIZE", "FLOCK_ADVERTISE"),
        ("FLOCK_NAME", "FLOCK_NEST"),
        ("FLOCK_PORT", "FLOCK_BIND"),
        ("FLOCK_LEAVE_TIMEOUT_SECONDS", "FLOCK_LEAVE_TIMEOUT"),
    ] {
        let expected = format!("{given}: there is no such setting: write {meant}, or remove it");
        assert_eq!(refusal(&[(given, "1")]), expected);
    }
}

#[test]
fn a_foreign_variable_causes_a_warning_unless_kubernetes_or_a_client_has_set_it() {
    let warnings = Warnings::install();
    let names = [
        "FLOCK_SERVICE_HOST",
        "FLOCK_SERVICE_PORT",
        "FLOCK_SERVICE_PORT_PAGE",
        "FLOCK_PORT",
        "FLOCK_PORT_7101_TCP_ADDR",
        "FLOCK_PAGE_SERVICE_HOST",
        "FLOCK_PAGE_PORT",
        "FLOCK_URL",
        "FLOCK_SHOP_CURRENCY",
    ];
    Settings::from_vars(names.map(|name| (name, "tcp://10.0.0.1:7101"))).unwrap();
    let mut lines = warnings.lines();
    lines.retain(|line| line.contains("is ignored"));
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains("FLOCK_SHOP_CURRENCY") && lines[0].contains("the nearest is FLOCK_"));
}

#[test]
fn secrets_are_read_from_files_however_they_were_saved() {
    let (folder, old, new) = (TempDir::new().unwrap(), key(), key());
    let utf16 = format!("\u{feff}{TOKEN}\r\n");
    let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let assigned = format!("# the page\nexport FLOCK_TOKEN=\"{TOKEN}\"\n");
    for content in [format!("{TOKEN}\n").into_bytes(), utf16, assigned.into_bytes()] {
        let read = Settings::from_vars([("FLOCK_TOKEN_FILE", file(&folder, "t", 0o600, content))]);
        assert_eq!(read.unwrap().token.as_deref(), Some(TOKEN));
    }
    let lines = file(&folder, "keys", 0o400, format!("{old}\r\n{new}\r\n"));
    for variable in [("FLOCK_KEY_FILE", lines), ("FLOCK_KEY", format!("{old}, {new}"))] {
        let keys = Settings::from_vars([variable]).unwrap().key.unwrap();
        assert_eq!(keys.iter().map(ClusterKey::reveal).collect::<Vec<_>>(), [&*old, &*new]);
    }
}

#[test]
fn no_error_and_no_output_shows_a_secret() {
    let (folder, key) = (TempDir::new().unwrap(), key());
    let url = "postgres://ada:hunter2@db/hotel";
    let (open, closed) = (file(&folder, "open", 0o644, url), file(&folder, "closed", 0o600, url));
    for (variables, cause) in [
        (&[("FLOCK_TOKEN", "hunter2")][..], "at least 16"),
        (&[("FLOCK_KEY", "hunter2")], "FLOCK_KEY: "),
        (&[("FLOCK_KEY", &format!("{key} hunter2"))], "key 2: "),
        (&[("FLOCK_KEY", &format!("{key} ").repeat(9))], "not 9"),
        (&[("FLOCK_STORE", "mysql://ada:hunter2@db")], "must begin with"),
        (&[("FLOCK_STOR", url)], "write FLOCK_STORE"),
        (&[("FLOCK_STORE_FILE", url)], "it doesn't exist"),
        (&[("FLOCK_STORE_FILE", &open)], "open to others (mode 644)"),
        (&[("FLOCK_STORE", url), ("FLOCK_STORE_FILE", &closed)], "given twice"),
    ] {
        let text = refusal(variables);
        assert!(
            text.contains(cause) && !text.contains("hunter2") && !text.contains(&key),
            "{text}"
        );
    }
    let all = [("FLOCK_STORE", url), ("FLOCK_KEY", &key), ("FLOCK_TOKEN", TOKEN)];
    let settings = Settings::from_vars(all).unwrap();
    let shown = format!("{} {:?}", json!(settings), Flock::builder("a").settings(settings.clone()));
    assert_eq!(shown.matches("(hidden)").count(), 6, "{shown}");
    assert!(["hunter2", &key, TOKEN].iter().all(|secret| !shown.contains(secret)), "{shown}");
}

#[test]
fn settings_can_be_a_part_of_the_programs_own_configuration() {
    #[derive(Deserialize)]
    struct Flat {
        currency: String,
        #[serde(flatten)]
        flock: Settings,
    }
    let document = json!({
        "currency": "EUR", "seeds": ["a:1"], "labels": "x y", "workers": 4, "insecure": true,
        "cool_down": "2s", "inbox_bytes": 1024, "zone": null,
    });
    let Flat { currency, flock } = serde_json::from_value(document.clone()).unwrap();
    assert_eq!((&*currency, flock.workers, flock.inbox_bytes), ("EUR", Some(4), Some(1024)));
    assert_eq!((flock.cool_down, flock.insecure), (Some(Duration::from_secs(2)), Some(true)));
    let again: Settings = serde_json::from_value(json!(flock)).unwrap();
    assert_eq!((json!(again), again.labels.unwrap().len()), (json!(flock), 2));

    let error = |document| serde_json::from_value::<Settings>(document).unwrap_err().to_string();
    assert_eq!(
        error(json!({ "seed": [] })),
        "`seed`: there is no such setting; the nearest is `seeds`"
    );
    assert!(error(json!({ "cool_down": 2 })).starts_with("`cool_down`: \"2\" needs a unit"));
    assert_eq!(error(json!({ "nest": ["a"] })), "`nest`: it takes one value, not a list");
}

#[tokio::test]
async fn what_is_set_later_wins_and_reaches_the_nest() {
    let variables = [
        ("FLOCK_NEST", "from-variable"),
        ("FLOCK_LABELS", "b"),
        ("FLOCK_WEIGHT", "3"),
        ("FLOCK_POLICY", "majority"),
        ("FLOCK_EXPECT", "1"),
        ("FLOCK_LEAVE_TIMEOUT", "1m"),
        ("FLOCK_RESTART_WINDOW", "2s"),
        ("FLOCK_INBOX_BYTES", "1 KiB"),
        ("FLOCK_PAGE", "localhost:0"),
        ("FLOCK_TOKEN", TOKEN),
    ];
    let before = lone("layers").name("from-code").label("a").zone("kept");
    let nest = before.settings(Settings::from_vars(variables).unwrap()).weight(2).join();
    let nest = nest.await.unwrap();

    let me = &api(&nest, "nests")[0];
    let expected = json!(["from-variable", ["b"], "kept", 2]);
    assert_eq!(json!([me["name"], me["labels"], me["zone"], me["weight"]]), expected);
    // `config` reads these fields from the running nest, so they show that the values took effect.
    let config = api(&nest, "config");
    let used = ["policy", "leave_timeout_seconds", "restart_window_seconds", "inbox_bytes"];
    assert_eq!(json!(used.map(|key| &config[key])), json!(["Majority", 60.0, 2.0, 1024]));
    assert_eq!(config["settings"]["inbox_bytes"], "1 KiB");
}

#[tokio::test]
async fn only_a_nest_that_knows_the_size_of_its_flock_may_found_one_with_a_majority() {
    let majority = || Settings::from_vars([("FLOCK_POLICY", "majority")]).unwrap();
    let unsized_flock = lone("sizes").settings(majority()).join().await;
    assert!(matches!(unsized_flock, Err(StartError::MajorityWithoutSize)), "{unsized_flock:?}");
    let empty_flock = lone("sizes").settings(majority()).expect(0).join().await;
    assert!(matches!(empty_flock, Err(StartError::MajorityWithoutSize)), "{empty_flock:?}");
    let first = lone("sizes").settings(majority()).expect(1).join().await.unwrap();
    let second = Flock::builder("sizes").settings(majority()).seeds([seed(&first)]).join_only();
    second.join().await.unwrap();
}

#[tokio::test]
async fn nests_with_keys_or_certificates_from_variables_admit_only_each_other() {
    let (authority, key) = (Authority::new(), key());
    let certificates = |name: &str| {
        let papers = authority.papers(&[name]);
        let paths = [authority.file(), papers.certificate, papers.key];
        ("FLOCK_TLS", paths.map(|path| path.display().to_string()).join(", "))
    };
    let keys = [("FLOCK_KEY", key.clone()), ("FLOCK_KEY", key)];
    for [one, other] in [keys, [certificates("a"), certificates("b")]] {
        let first = lone("closed").settings(Settings::from_vars([one]).unwrap());
        let first = first.join().await.unwrap();
        let joining = [("FLOCK_SEEDS", seed(&first)), ("FLOCK_JOIN_ONLY", "true".into())];
        let nest =
            || Flock::builder("closed").settings(Settings::from_vars(joining.clone()).unwrap());

        let stranger = nest().form_after(Duration::from_millis(200)).join().await;
        assert!(matches!(stranger, Err(StartError::NotJoined { .. })), "{stranger:?}");
        let second = nest().form_after(PATIENCE).settings(Settings::from_vars([other]).unwrap());
        assert_eq!(second.join().await.unwrap().nests().await.len(), 2);
    }
}

#[tokio::test]
async fn the_page_lists_every_setting_with_its_default() {
    let nest = Flock::builder("defaults").http("127.0.0.1:0").join().await.unwrap();
    let mut settings = api(&nest, "config")["settings"].take();
    settings["page"].take();
    // These defaults depend on the machine.
    settings["memory_bytes"].take();
    settings["inbox_bytes"].take();
    let default = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    };
    let settings = settings.as_object().unwrap().iter();
    let in_code: BTreeMap<_, _> =
        settings.map(|(name, value)| (name.clone(), default(value))).collect();

    let page = repository_file("docs/reference/configuration.md");
    let rows = page.lines().filter_map(|line| {
        let (name, rest) = line.strip_prefix("| `FLOCK_")?.split_once('`')?;
        let default = rest.strip_suffix("` |").and_then(|cells| cells.rsplit_once("| `"));
        Some((name.to_lowercase(), default.map(|(_, value)| value.to_owned())))
    });
    assert_eq!(rows.collect::<BTreeMap<_, _>>(), in_code, "documented (left), in the code (right)");
}
