//! The URLs and variables that services already have for other libraries.

use std::process::Command;

use crate::helpers::{assert_refused, is_own_process, open, postgres, put, stamp, until_logged};
use crate::logins::guarded;

#[tokio::test]
async fn the_urls_of_other_libraries_lead_to_the_same_tables() {
    let Some((server, port)) = guarded() else { return };
    server.query(r#"CREATE USER "bob@example.org" SUPERUSER PASSWORD 'it''s a?b'"#).unwrap();
    put(&open(&server.url()).await, "a", None, 1).await.unwrap();
    let place = format!("127.0.0.1:{port}/postgres");
    let forms = [
        format!("host=127.0.0.1 port={port} dbname=postgres user=ada password=hunter2"),
        format!(
            r"hostaddr = 127.0.0.1  port={port} dbname='postgres' user=bob@example.org password='it\'s a?b'"
        ),
        format!("postgres://bob@example.org:it's%20a?b@{place}"),
        format!("postgres://{place}?user=bob@example.org&password=it's%20a?b"),
        format!("jdbc:postgresql://{place}?password=hunter2&user=ada&currentSchema=public"),
        format!("postgresql+asyncpg://ada:hunter2@{place}"),
    ];
    let options = [
        "schema=public&pgbouncer=true&connection_limit=1&pool_timeout=2&supa=base-pooler.x",
        "ssl-mode=disable&statement-cache-capacity=100",
        "sslmode=allow&sslrootcert=&sslsni=1&gssencmode=prefer&load_balance_hosts=random",
        "keepalives=1&keepalives_idle=30&keepalives_interval=5&keepalives_count=3",
        "tcp_user_timeout=5000&client_encoding=UTF8&connect_timeout=0&fallback_application_name=x",
    ];
    let urls = options.map(|options| format!("postgres://ada:hunter2@{place}?{options}"));
    for url in forms.iter().chain(&urls) {
        assert_eq!(stamp(&open(url).await, "a").await, Ok(Some(1)), "{url}");
    }
    for tls in [
        "ssl=true",
        "ssl=true&sslmode=disable",
        "ssl=require",
        "ssl-mode=require",
        "sslmode=no-verify",
        "requiressl=1",
    ] {
        assert_refused(&format!("postgres://ada:hunter2@{place}?{tls}"), "not support TLS").await;
    }
}

#[tokio::test]
async fn each_spelling_of_a_schema_is_honoured() {
    let Some(server) = postgres("") else { return };
    server.query(r#"CREATE SCHEMA app; CREATE SCHEMA "My ""a\pp"", too""#).unwrap();
    let url = |options: &str| format!("{}?{options}", server.url());
    put(&open(&url("schema=app")).await, "a", None, 1).await.unwrap();
    for options in [
        "options[search_path]=app",
        "options=-cjit%3Doff&options%5Bsearch_path%5D=app,%20public",
        "options=-c+search_path%3Dapp+-c+TimeZone%3DUTC+3",
    ] {
        assert_eq!(stamp(&open(&url(options)).await, "a").await, Ok(Some(1)), "{options}");
    }
    assert_eq!(stamp(&open(&url(r#"schema=My "a\pp", too"#)).await, "a").await, Ok(None));
    assert_refused(&url("schema=missing"), "the schema \"missing\". Create it").await;
}

/// Exports a store with only these variables. Returns both output streams, as an error if it fails.
pub(crate) fn export(url: &str, variables: &[(&str, &str)]) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_flockctl"));
    command.args(["store", "export", "-", "--store", url]).env_clear();
    let output = command.envs(variables.iter().copied()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[tokio::test]
async fn variables_complete_a_url_without_a_host_and_give_any_other_only_the_password() {
    let Some((server, port)) = guarded() else { return };
    put(&open(&server.url()).await, "robin", None, 1).await.unwrap();
    let port = port.to_string();
    // If the variables were skipped, a URL with a database would lead to the machine's own server.
    let mut variables = vec![
        ("PGHOST", "127.0.0.1"),
        ("PGPORT", &port),
        ("PGUSER", "ada"),
        ("PGDATABASE", "postgres"),
        ("PGPASSWORD", "hunter2"),
    ];
    assert!(export("postgres:///", &variables).unwrap().contains("robin"));
    variables.extend([("PGSSLMODE", "require"), ("PGOPTIONS", "-csearch_path=missing")]);
    assert!(export("postgres:///", &variables).unwrap_err().contains("not support TLS"));
    let url = format!("postgres://ada@127.0.0.1:{port}/postgres?sslmode=prefer");
    let told = export(&url, &variables).unwrap();
    assert!(told.contains("robin") && told.contains("PGOPTIONS is ignored"), "{told}");
    let told =
        export(&format!("{}?options=", server.url()), &[("PGOPTIONS", "-cjit=off")]).unwrap();
    assert!(told.contains("PGOPTIONS is ignored, because the URL has an empty"), "{told}");
}

#[tokio::test]
async fn an_ignored_pgsslmode_is_logged() {
    if harness::Postgres::is_installed() && is_own_process(&["PGSSLMODE=prefer"]) {
        let Some(server) = postgres("") else { return };
        open(&server.url()).await;
        until_logged(&["PGSSLMODE is ignored", "Put `sslmode` in the URL"]).await;
    }
}

#[tokio::test]
async fn a_url_that_would_ignore_a_demand_for_protection_is_refused() {
    let Some(server) = postgres("") else { return };
    put(&open(&server.url()).await, "robin", None, 1).await.unwrap();
    for variable @ (name, _) in [
        ("PGSSLMODE", "verify-full"),
        ("PGREQUIRESSL", "1"),
        ("PGCHANNELBINDING", "require"),
        ("PGREQUIREAUTH", "scram-sha-256"),
        ("PGREQUIREPEER", "postgres"),
        ("PGSSLROOTCERT", "root.pem"),
        ("PGSSLCRL", "revoked.pem"),
        ("PGSSLCRLDIR", "revoked"),
    ] {
        let told = export(&server.url(), &[variable]).unwrap_err();
        assert!(told.contains(&format!("{name} wouldn't protect")), "{told}");
    }
    let with_roots =
        |options| export(&format!("{}?{options}", server.url()), &[("PGSSLROOTCERT", "root.pem")]);
    assert!(with_roots("sslrootcert=").unwrap_err().contains("PGSSLROOTCERT wouldn't protect"));
    with_roots("sslmode=disable").unwrap();
}

#[tokio::test]
async fn a_url_with_two_values_for_its_protection_or_its_schema_is_refused() {
    let Some(server) = postgres("") else { return };
    let url = |options: &str| format!("{}?{options}", server.url());
    open(&url("sslmode=disable&sslmode=disable")).await;
    for options in [
        "sslmode=verify-full&sslmode=disable",
        "sslrootcert=root.pem&sslrootcert=",
        "channel_binding=require&channel_binding=prefer",
        "options=-csearch_path%3Dapp&options=-cjit%3Doff",
    ] {
        assert!(
            export(&url(options), &[]).unwrap_err().contains("with different values"),
            "{options}"
        );
    }
}
