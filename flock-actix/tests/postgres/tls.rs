//! Each `sslmode` encrypts and checks what libpq's does.

use std::fs;
use std::sync::Arc;

use harness::Postgres;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::{TcpListener, TcpStream};

use crate::authority::{Authority, Papers};
use crate::helpers::{assert_refused, open, postgres, put};
use crate::urls::export;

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
    for options in [
        "",
        "sslmode=require",
        "channel_binding=require&require_auth=scram-sha-256",
        &trusting(&ours, "verify-full"),
    ] {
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
    let prisma = format!("sslmode=require&sslaccept=strict&sslcert={}", ours.file().display());
    assert_refused(&url("ada", &prisma), "not valid for name").await;
    let jdbc = url("ada", &format!("ssl=true&ssl-ca={}", ours.file().display()));
    assert_refused(&jdbc.replace("postgres://", "jdbc:postgresql://"), "not valid for name").await;
    let newest = "sslmode=require&ssl_min_protocol_version=TLSv1.3";
    assert_refused(&url("ada", newest), "TLS failed").await;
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

#[tokio::test]
async fn verify_full_alone_trusts_libpqs_authorities_or_else_the_systems() {
    let Some(mut server) = postgres("") else { return };
    let (ours, other) = (Authority::new(), Authority::new());
    let url = serve_papers(&mut server, &ours, &ours.papers(&["127.0.0.1"]));
    put(&open(&server.url()).await, "a", None, 1).await.unwrap();
    let [home, right, wrong] =
        [other.at(""), ours.file(), other.file()].map(|path| path.display().to_string());
    let export = |mode: &str, system: &str, libpq: &str| {
        export(
            &url("ada", mode),
            &[("HOME", &home), ("SSL_CERT_FILE", system), ("PGSSLROOTCERT", libpq)],
        )
    };
    let full = "sslmode=verify-full";
    export(full, &right, "").unwrap();
    assert!(export(full, &wrong, "").unwrap_err().contains("UnknownIssuer"));
    assert!(export(full, &right, &wrong).unwrap_err().contains("UnknownIssuer"));
    assert!(export("sslmode=verify-ca", &right, "").unwrap_err().contains("`sslrootcert=FILE`"));
    fs::create_dir(other.at(".postgresql")).unwrap();
    fs::copy(&wrong, other.at(".postgresql/root.crt")).unwrap();
    assert!(export(full, &right, "").unwrap_err().contains("UnknownIssuer"));
}

/// A proxy ends TLS here, because PostgreSQL takes a direct handshake only since version 17.
#[tokio::test]
async fn a_direct_handshake_names_its_protocol_and_the_host_behind_hostaddr() {
    let Some(mut server) = postgres("") else { return };
    let (behind, ours) = (server.listen().unwrap(), Authority::new());
    let Papers { certificate, key, .. } = ours.papers(&["localhost"]);
    let chain = vec![CertificateDer::from_pem_file(certificate).unwrap()];
    #[allow(deprecated, reason = "Flock uses this provider, too")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let mut config =
        config.with_single_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap()).unwrap();
    config.alpn_protocols.push(b"postgresql".into());
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, trust) = (proxy.local_addr().unwrap().port(), trusting(&ours, "verify-full"));
    for (sni, name) in [(1, Some("localhost")), (0, None)] {
        let options = format!("hostaddr=127.0.0.1&sslnegotiation=direct&sslsni={sni}&{trust}");
        let url = format!("postgres://postgres@localhost:{port}/postgres?{options}");
        tokio::join!(async { drop(open(&url).await) }, async {
            let mut client = acceptor.accept(proxy.accept().await.unwrap().0).await.unwrap();
            let hello = client.get_ref().1;
            assert_eq!((hello.server_name(), hello.alpn_protocol().is_some()), (name, true));
            let mut server = TcpStream::connect(("127.0.0.1", behind)).await.unwrap();
            let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
        });
    }
}
