//! Checks the starter's files for containers, and the page on production, against the code.
//! `.ci/run` checks the files against their schemas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::nests::{ClusterKey, Settings};
use harness::TempDir;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::fixtures::{TOKEN, api, file, get, repository_file};

type Variables = BTreeMap<String, String>;

fn starter(path: &str) -> String {
    repository_file(&format!("examples/starter/{path}"))
}

fn documents(text: &str) -> Vec<Value> {
    let read = |document| {
        let mut value = serde_yaml_ng::Value::deserialize(document).unwrap();
        value.apply_merge().unwrap();
        json!(value)
    };
    serde_yaml_ng::Deserializer::from_str(text).map(read).collect()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is no list"))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    let found = text.split_once(before).and_then(|(_, rest)| rest.split_once(after));
    found.unwrap_or_else(|| panic!("there is no {before}…{after}")).0
}

fn image_variables() -> Variables {
    let dockerfile = starter("Dockerfile");
    let pairs = dockerfile.lines().filter_map(|line| line.strip_prefix("ENV ")?.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// The port on which a container listens because of this variable.
fn port(variable: &str) -> u16 {
    let address = image_variables()[variable].clone();
    address.strip_prefix("0.0.0.0:").expect("all addresses").parse().unwrap()
}

/// Checks that the program reads each variable, and that they suffice for a nest on a network.
fn check_variables(variables: &Variables) {
    let settings = json!(Settings::from_vars(variables).unwrap_or_else(|why| panic!("{why}")));
    for name in variables.keys() {
        let setting = name.strip_prefix("FLOCK_").map(|rest| rest.trim_end_matches("_FILE"));
        match setting {
            Some(setting) => assert!(!settings[setting.to_lowercase()].is_null(), "{name}"),
            None => assert!(starter("src/main.rs").contains(&format!("\"{name}\"")), "{name}"),
        }
    }
    for needed in ["nest", "store", "key", "token"] {
        assert!(!settings[needed].is_null(), "{needed} isn't set");
    }
}

/// Checks that the nest's budget and its full queues leave room for the program in a container of this
/// size.
fn check_memory(variables: &Variables, limit: &str) {
    const PROGRAM: usize = 128 << 20;
    let limit = Settings::from_vars([("FLOCK_MEMORY_BYTES", limit)]).unwrap().memory_bytes.unwrap();
    let settings = Settings::from_vars(variables).unwrap();
    let budget = settings.memory_bytes.unwrap_or(limit / 2);
    assert_eq!(
        settings.inbox_bytes, None,
        "the default follows the limit, and a lower one would lose casts"
    );
    let messages = limit / 4;
    let checkpoints = settings.standby_bytes.expect("the default doesn't fit");
    assert!(budget + messages + checkpoints + PROGRAM <= limit, "{settings:?}");
}

async fn nest() -> Flock {
    Flock::builder("starter").http("127.0.0.1:0").http_token(TOKEN).local().await.unwrap()
}

/// The longest time from SIGTERM to the starter's exit, in seconds.
fn time_to_stop(nest: &Flock) -> u64 {
    let web: u64 = between(&starter("src/main.rs"), "shutdown_timeout(", ")").parse().unwrap();
    web + api(nest, "config")["leave_timeout_seconds"].as_f64().unwrap() as u64
}

#[tokio::test]
async fn the_image_runs_the_starter_on_its_ports() {
    let (dockerfile, nest) = (starter("Dockerfile"), nest().await);
    let program = between(&starter("Cargo.toml"), "name = \"", "\"").to_owned();
    assert!(dockerfile.contains(&format!("target/release/{program} /out/{program}")));
    assert_eq!(between(&dockerfile, "ENTRYPOINT [\"", "\"]"), program);
    assert_eq!(between(&dockerfile, "FROM rust:", "-"), env!("CARGO_PKG_RUST_VERSION"));

    let ports = ["WEB", "FLOCK_BIND", "FLOCK_PAGE"].map(|name| port(name).to_string());
    assert_eq!(between(&dockerfile, "EXPOSE ", "\n"), ports.join(" "));
    let probe = between(&dockerfile, &format!("http://127.0.0.1:{}", port("FLOCK_PAGE")), "\"");
    assert_eq!(get(&nest, probe).1.lines().next(), Some("ready"));
}

#[tokio::test]
async fn the_compose_file_configures_three_nests_for_its_database() {
    let key = ClusterKey::generate().unwrap().reveal();
    let mut compose = starter("compose.yaml");
    for (name, value) in [("POSTGRES_PASSWORD", "a1"), ("FLOCK_KEY", &key), ("FLOCK_TOKEN", TOKEN)]
    {
        assert!(starter("README.md").contains(&format!("\n{name}=$(openssl")), "{name}");
        compose = compose.replace(&format!("${{{name}:?set it in .env}}"), value);
    }
    let (services, nest) = (documents(&compose)[0]["services"].take(), nest().await);
    let database = &services["postgres"]["environment"];
    let [user, password] = ["POSTGRES_USER", "POSTGRES_PASSWORD"].map(|name| text(&database[name]));
    for name in ["nest-1", "nest-2", "nest-3"] {
        let (service, mut variables) = (&services[name], image_variables());
        variables.extend(Variables::deserialize(&service["environment"]).unwrap());
        check_variables(&variables);
        // Docker's `m` is a MiB.
        check_memory(&variables, &text(&service["mem_limit"]).replace('m', "Mi"));
        assert_eq!(variables["FLOCK_NEST"], name);
        assert_eq!(
            variables["FLOCK_STORE"],
            format!("postgres://{user}:{password}@postgres/{user}")
        );

        let inner = |mapping| text(mapping).rsplit(':').next().unwrap().parse().unwrap();
        let published: Vec<u16> = list(&service["ports"]).iter().map(inner).collect();
        assert_eq!(published, [port("WEB"), port("FLOCK_PAGE")]);
        let grace = humantime::parse_duration(text(&service["stop_grace_period"])).unwrap();
        assert!(grace > Duration::from_secs(time_to_stop(&nest)), "{grace:?}");
    }
}

#[test]
fn the_pods_get_their_secrets_as_files_that_a_nest_accepts() {
    let pod = documents(&starter("kubernetes/nests.yaml"))[0]["spec"]["template"]["spec"].take();
    let (container, secret) = (&pod["containers"][0], &pod["volumes"][0]["secret"]);
    // Kubernetes gives the files to root, and to this group.
    assert_eq!(secret["defaultMode"], 0o440);
    assert_eq!(pod["securityContext"]["fsGroup"], pod["securityContext"]["runAsGroup"]);

    let (folder, readme) = (TempDir::new().unwrap(), starter("README.md"));
    assert!(readme.contains(&format!("create secret generic {} ", text(&secret["secretName"]))));
    let key = ClusterKey::generate().unwrap().reveal();
    for (name, content) in [("store", "postgres://db/starter"), ("key", &key), ("token", TOKEN)] {
        assert!(readme.contains(&format!("--from-literal={name}=")), "{name}");
        file(&folder, name, 0o400, content);
    }
    let (mount, mut variables) =
        (text(&container["volumeMounts"][0]["mountPath"]), image_variables());
    for variable in list(&container["env"]) {
        let value = variable["value"].as_str().unwrap_or("starter-0");
        let value = value.replace(mount, folder.path().to_str().unwrap());
        variables.insert(text(&variable["name"]).to_owned(), value);
    }
    check_variables(&variables);
    check_memory(&variables, text(&container["resources"]["limits"]["memory"]));
}

#[tokio::test]
async fn the_pods_are_probed_reached_and_stopped_as_the_program_needs() {
    let (nests, nest) = (documents(&starter("kubernetes/nests.yaml")), nest().await);
    let (template, budget) = (&nests[0]["spec"]["template"], &nests[1]["spec"]);
    let container = &template["spec"]["containers"][0];
    let named =
        list(&container["ports"]).iter().map(|port| (text(&port["name"]), &port["containerPort"]));
    let ports = json!(named.collect::<BTreeMap<_, _>>());
    let [web, flock, page] = ["WEB", "FLOCK_BIND", "FLOCK_PAGE"].map(port);
    assert_eq!(ports, json!({ "web": web, "flock": flock, "page": page }));

    for (probe, answer) in [("readinessProbe", "ready"), ("livenessProbe", "alive")] {
        let request = &container[probe]["httpGet"];
        assert_eq!(request["port"], "page");
        assert_eq!(get(&nest, text(&request["path"])).1.lines().next(), Some(answer));
    }
    let scrape = &template["metadata"]["annotations"];
    assert_eq!(scrape["prometheus.io/port"], page.to_string());
    assert!(get(&nest, text(&scrape["prometheus.io/path"])).1.contains("flock_alive"));

    let labels = &template["metadata"]["labels"];
    assert_eq!(&budget["selector"]["matchLabels"], labels);
    let services = documents(&starter("kubernetes/services.yaml"));
    assert_eq!(services[1]["metadata"]["name"], nests[0]["spec"]["serviceName"]);
    for service in &services {
        assert_eq!(&service["spec"]["selector"], labels);
        let mut targets =
            list(&service["spec"]["ports"]).iter().map(|port| text(&port["targetPort"]));
        assert!(targets.all(|target| ports[target].is_number()), "{service}");
    }

    let pause = &container["lifecycle"]["preStop"]["exec"]["command"][1];
    let needed = text(pause).parse::<u64>().unwrap() + time_to_stop(&nest);
    assert!(template["spec"]["terminationGracePeriodSeconds"].as_u64() > Some(needed));
}

#[test]
fn the_page_on_production_says_what_to_do_for_each_alert() {
    let rules = documents(&repository_file("docs/ops/alerts.yml"))[0]["groups"][0]["rules"].take();
    let alerts: BTreeSet<_> =
        list(&rules).iter().filter_map(|rule| rule["alert"].as_str()).collect();
    let page = repository_file("docs/operate/production.md");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    assert_eq!(rows.collect::<BTreeSet<_>>(), alerts, "documented (left), in the rules (right)");
}
