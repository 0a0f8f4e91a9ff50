//! Each `sslmode` encrypts and checks what libpq's does.

use std::fs;

use harness::Postgres;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use crate::authority::{Authority, Papers};
use crate::helpers::{assert_refused, open, postgres, put};

/// Restarts the server with a certificate. It accepts `ada` by password and `bob` by certificate,
/// both only with TLS, and `eve` only without. Returns a function from a user and options to a URL.
fn serve(
    server: &mut Postgres,
    certificate: &[u8],
    key: &[u8],
) -> impl Fn(&str, &str) -> String + use<> {
    let users = "CREATE USER ada SUPERUSER PASSWORD 'hunter2';
                 CREATE USER bob SUPERUSER; CREATE USER eve SUPERUSER";
    if server.query("SELECT 'ada'::regrole").is_err() {
        server.query(users).unwrap();
    }
    let rules = "local all all trust
                 hostssl all ada 127.0.0.1/32 scram-sha-256
                 hostssl all bob 127.0.0.1/32 trust clientcert=verify-ca
                 hostnossl all eve 127.0.0.1/32 trust";
    server.write_file("pg_hba.conf", rules).unwrap();
    server.write_file("server.crt", certificate).unwrap();
    server.write_file("server.key", key).unwrap();
    server.write_file("clients.crt", certificate).unwrap();
    server.configure("ssl = on\nssl_ca_file = 'clients.crt'").unwrap();
    let port = server.listen().unwrap();
    move |user, options| format!("postgres://{user}:hunter2@127.0.0.1:{port}/postgres?{options}")
}

fn serve_papers(
    server: &mut Postgres,
    authority: &Authority,
    papers: &Papers,
) -> impl Fn(&str, &str) -> String + use<> {
    let chain = fs::read_to_string(&papers.certificate).unwrap() + &authority.pem;
    serve(server, chain.as_bytes(), &fs::read(&papers.key).unwrap())
}

fn trusting(authority: &Authority, mode: &str) -> String {
    format!("sslmode={mode}&sslrootcert={}", authority.file().display())
}

#[tokio::test]
async fn each_mode_checks_what_it_promises() {
    let Some(mut server) = postgres("") else { return };
    let (ours, other) = (Authority::new(), Authority::new());
    let url = serve_papers(&mut server, &ours, &ours.papers(&["127.0.0.1"]));
    for options in
        ["", "sslmode=require", "channel_binding=require", &trusting(&ours, "verify-full")]
    {
        assert_eq!(put(&open(&url("ada", options)).await, "a", None, 1).await, Ok(true));
    }
    assert_refused(&url("ada", "sslmode=disable"), "pg_hba.conf").await;
    for mode in ["prefer", "require", "verify-ca", "verify-full"] {
        assert_refused(&url("ada", &trusting(&other, mode)), "UnknownIssuer").await;
    }
    assert_refused(&url("ada", "sslrootcert=system"), "`sslrootcert`").await;
    assert_refused(&url("ada", "sslrootcert=missing.pem"), "missing.pem").await;

    open(&url("eve", "sslmode=prefer")).await;
    assert_refused(&url("eve", "sslmode=require"), "pg_hba.conf").await;
    assert_refused(&url("eve", "sslmode=disable&channel_binding=require"), "channel binding").await;

    let Papers { certificate, key, .. } = ours.papers(&["bob"]);
    open(&url("bob", &format!("sslcert={}&sslkey={}", certificate.display(), key.display()))).await;
    assert_refused(&url("bob", "sslmode=require"), "client certificate").await;
}

#[tokio::test]
async fn only_verify_full_checks_the_name_also_with_tls_1_2() {
    let Some(mut server) = postgres("ssl_max_protocol_version = 'TLSv1.2'") else { return };
    let ours = Authority::new();
    let url = serve_papers(&mut server, &ours, &ours.papers(&["other.invalid"]));
    open(&url("ada", &trusting(&ours, "verify-ca"))).await;
    assert_refused(&url("ada", &trusting(&ours, "verify-full")), "not valid for name").await;
}

#[tokio::test]
async fn a_self_signed_certificate_is_its_own_authority_until_it_expires() {
    let Some(mut server) = postgres("") else { return };
    let other = Authority::new();
    for year in [2100, 2002] {
        let mut params = CertificateParams::new(["127.0.0.1".into()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
        let certificate = params.self_signed(&key).unwrap().pem();
        let url = serve(&mut server, certificate.as_bytes(), key.serialize_pem().as_bytes());
        fs::write(other.at("own.pem"), certificate).unwrap();
        let own = format!("sslrootcert={}&channel_binding=require", other.at("own.pem").display());
        if year == 2002 {
            assert_refused(&url("ada", &own), "expired").await;
        } else {
            open(&url("ada", &format!("{own}&sslmode=verify-full"))).await;
            assert_refused(&url("ada", &trusting(&other, "verify-ca")), "TLS failed").await;
        }
    }
}
