//! The fields of `Settings`, their `FLOCK_*` variables, and their names in a configuration file.

use std::time::Duration;

use flock_actix::nests::{Policy, Rebalancing, Settings};
use serde_json::json;

/// Checks that a field has this type, and gets this value from each of these texts.
macro_rules! reads {
    ($($($field:ident),+: $type:ty = $texts:expr => $value:expr;)+) => {$($(
        for text in $texts {
            for settings in read(stringify!($field), text) {
                let expected: Option<$type> = Some($value);
                assert_eq!(settings.$field, expected, "{}={text}", stringify!($field));
            }
        }
    )+)+};
}

/// Reads one setting from its variable, and from a document.
fn read(field: &str, text: &str) -> [Settings; 2] {
    let variable = Settings::from_vars([(format!("FLOCK_{}", field.to_uppercase()), text)]);
    [variable.expect(field), serde_json::from_value(json!({ field: text })).expect(field)]
}

#[test]
fn each_released_variable_sets_its_field() {
    let list = |entries: [&str; 2]| entries.map(String::from).to_vec();
    reads! {
        nest, app_version, zone: String = ["east"] => "east".into();
        bind, advertise: String = ["127.0.0.1:7101"] => "127.0.0.1:7101".into();
        seeds: Vec<String> = ["a:1,b:2", "a:1 b:2"] => list(["a:1", "b:2"]);
        labels, allow_renames: Vec<String> = ["gpu,eu", r#"["gpu", "eu"]"#] => list(["gpu", "eu"]);
        join_only, insecure, ready_when_alone: bool = ["true", "YES", "on", "1"] => true;
        join_only, insecure, ready_when_alone: bool = ["false", "no", "off", "0"] => false;
        revive_after, shed_after: Duration = ["0s"] => Duration::ZERO;
        keep_copies_for, revive_after, shed_after,
            form_after, wait_for_name, keep_keys_for, deliver_within, cool_down, stable_after,
            clock_skew, restart_window, drain_timeout, leave_timeout: Duration =
            ["90s", "1m 30s", "1.5 minutes", "90000ms"] => Duration::from_secs(90);
        weight, moves_per_second, expect, restarts: u32 = ["64"] => 64;
        weight, expect, restarts: u32 = ["0"] => 0;
        moves_at_once, workers: usize = ["1024"] => 1024;
        workers: usize = ["cores"] => std::thread::available_parallelism().map_or(1, usize::from);
        snapshot_bytes, inbox_bytes, standby_bytes: usize = ["4 MiB", "4Mi", "4194304"] => 4 << 20;
        snapshot_bytes, inbox_bytes, standby_bytes: usize = ["2 MB", "2000K"] => 2_000_000;
        memory_bytes: usize = ["64 MiB"] => 64 << 20;
        rebalancing: Rebalancing = ["active"] => Rebalancing::Active;
        rebalancing: Rebalancing = ["passive"] => Rebalancing::Passive;
        policy: Policy = ["available"] => Policy::Available;
        policy: Policy = ["majority"] => Policy::Majority;
        policy: Policy = ["quorum:3"] => Policy::Quorum(3);
        page: String = ["127.0.0.1:9101"] => "127.0.0.1:9101".into();
        page_hosts: Vec<String> = ["a.test,b.test"] => list(["a.test", "b.test"]);
    }
}

#[test]
fn each_released_secret_is_read_from_its_variable_or_its_file() {
    use std::os::unix::fs::PermissionsExt as _;

    use flock_actix::nests::ClusterKey;
    use flock_actix::store::StoreSource;

    let path = format!("{}/secret-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    let read_secret = |field: &str, text: &str| {
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        let all = [read(field, text), read(&format!("{field}_file"), &path)].concat();
        std::fs::remove_file(&path).unwrap();
        all
    };
    let keys = [(); 2].map(|()| ClusterKey::generate().expect("a key").reveal());
    for settings in read_secret("key", &keys.join(",")) {
        let read: Vec<ClusterKey> = settings.key.expect("it is set");
        assert!(read.iter().map(ClusterKey::reveal).eq(keys.clone()));
    }
    for settings in read_secret("token", "0123456789abcdef") {
        assert_eq!(settings.token, Some(String::from("0123456789abcdef")));
    }
    for url in ["sqlite:hotel.db", "postgres://ada:secret@127.0.0.1/hotel"] {
        for settings in read_secret("store", url) {
            let _: StoreSource = settings.store.expect("it is set");
        }
    }
}

#[test]
fn the_released_variable_for_certificates_names_their_files() {
    let _: Option<flock_actix::nests::Tls> = Settings::default().tls;
    let read = Settings::from_vars([("FLOCK_TLS", "no-ca.pem,no-nest.pem,no-key.pem")]);
    let error = read.expect_err("the files are missing");
    assert!(error.variables().eq(["FLOCK_TLS"]) && error.to_string().contains(".pem"), "{error}");
}
