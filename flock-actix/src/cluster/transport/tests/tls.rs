//! Nests with certificates: which peers are admitted, and which reason a refused peer receives.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, HandshakeKind, ServerConfig,
    ServerConnection, SignatureScheme, version::TLS13,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::cluster::security::certificates::Tls;
use crate::cluster::transport::LinkConfig;
use crate::cluster::transport::hello::HandshakeFrame;
use crate::cluster::transport::tests::fixture::{
    self, FOREIGN, TestNest, answered, assert_traffic_is_protected, nest, nest_with,
    no_frame_is_both_delivered_and_returned, pass_frames_of_all_sizes, small_links, until,
};
use crate::cluster::transport::tests::versions::assert_refuses_0_1_8;

#[path = "../../../../tests/common/authority.rs"]
mod authority;
use authority::{Authority, Papers};

async fn certified_of(flock: &str, name: &str, id: u64, tls: Tls) -> TestNest {
    let config = LinkConfig {
        tls: Some(tls),
        handshake: Duration::from_secs(3),
        messages: small_links(),
        ..LinkConfig::default()
    };
    nest_with(flock, name, id, config).await
}

async fn certified(name: &str, id: u64, by: &Authority) -> TestNest {
    certified_of("canaries", name, id, by.tls(&[name])).await
}

async fn still_links(a: &TestNest, by: &Authority) {
    certified("honest", 77, by).await.reaches(a).await;
}

fn hello_of(name: &str) -> Vec<u8> {
    HandshakeFrame::Hello(fixture::stranger(name, 99)).encode().to_vec()
}

/// Accepts any certificate.
#[derive(Debug)]
struct AcceptAnyCertificate;

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        crate::cluster::security::certificates::provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

fn chain(file: &Path) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_file_iter(file).unwrap().map(Result::unwrap).collect()
}

/// The TLS settings of a client that speaks the nests' protocol, with or without a certificate.
fn stranger(papers: Option<&Papers>) -> ClientConfig {
    let config = ClientConfig::builder_with_provider(Arc::new(
        crate::cluster::security::certificates::provider(),
    ))
    .with_protocol_versions(&[&TLS13])
    .unwrap()
    .dangerous()
    .with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate));
    let mut config = match papers {
        Some(Papers { certificate, key, .. }) => config
            .with_client_auth_cert(chain(certificate), PrivateKeyDer::from_pem_file(key).unwrap())
            .unwrap(),
        None => config.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"flock/1".to_vec()];
    config
}

/// Connects with these TLS settings and sends a hello under this name. Returns the answer, or how
/// the connection failed.
async fn connect_as(
    config: Arc<ClientConfig>,
    to: &TestNest,
    name: &str,
) -> io::Result<(HandshakeFrame, HandshakeKind)> {
    let (address, hello) = (to.address.clone(), hello_of(name));
    let task = tokio::task::spawn_blocking(move || {
        let mut tcp = TcpStream::connect(address)?;
        tcp.set_read_timeout(Some(Duration::from_secs(30)))?;
        let nobody = ServerName::try_from("nobody").unwrap();
        let mut tls = ClientConnection::new(config, nobody).map_err(io::Error::other)?;
        let mut stream = rustls::Stream::new(&mut tls, &mut tcp);
        stream.write_all(&hello)?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_le_bytes(length) as usize];
        stream.read_exact(&mut frame)?;
        Ok((HandshakeFrame::decode(&frame).unwrap(), tls.handshake_kind().unwrap()))
    });
    task.await.unwrap()
}

#[tokio::test]
async fn nests_of_one_authority_link_and_frames_of_all_sizes_pass_both_ways() {
    let authority = Authority::new();
    let (a, b) = (certified("a", 1, &authority).await, certified("b", 2, &authority).await);
    pass_frames_of_all_sizes(&a, &b, 65_536).await;
}

#[tokio::test]
async fn a_peer_without_a_valid_certificate_is_refused_told_why_and_counted() {
    let (authority, other) = (Authority::new(), Authority::new());
    let revoked = authority.papers(&["b"]);
    let tls = authority.tls(&["a"]).revoked(authority.revoke(&[&revoked])).unwrap();
    let a = certified_of("canaries", "a", 1, tls).await;
    let later = authority.unusual(&["b"], |p| p.not_before = rcgen::date_time_ymd(2900, 1, 1));
    let serves = authority.unusual(&["b"], |params| {
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    });
    let cases = [
        (None, "it has no certificate", "CertificateRequired"),
        (Some(other.papers(&["b"])), "not signed by the flock's authority", "UnknownCA"),
        (Some(authority.expired(&["b"])), "expired", "CertificateExpired"),
        (Some(later), "not valid yet", "CertificateExpired"),
        (Some(serves), "for client authentication", "AlertReceived"),
        (Some(revoked), "revoked", "CertificateRevoked"),
        (Some(authority.papers(&["*.b"])), "no DNS name", "connection"),
    ];
    for (n, (papers, here, there)) in cases.iter().enumerate() {
        let told = connect_as(stranger(papers.as_ref()).into(), &a, "b").await.unwrap_err();
        until(|| a.refusals().len() == n + 1).await;
        let why = &a.refusals()[n];
        assert!(why.contains(here), "{here}: {why}");
        assert!(format!("{told} {told:?}").contains(there) || n == 6, "{there}: {told:?}");
    }
    assert_eq!(a.opened(), 0);
    assert_eq!(a.links.counts.refused(), cases.len() as u64);
    let good = connect_as(stranger(Some(&authority.papers(&["b"]))).into(), &a, "b").await.unwrap();
    assert!(matches!(good.0, HandshakeFrame::Welcome(_)), "{good:?}");
    still_links(&a, &authority).await;
}

#[tokio::test]
async fn a_peer_is_refused_if_its_name_is_not_in_its_certificate() {
    let authority = Authority::new();
    let a = certified("a", 1, &authority).await;
    for (n, (papers, name)) in
        [("c", "b"), ("B", "b"), ("b.nests", "b"), ("b", "a")].into_iter().enumerate()
    {
        let papers = authority.papers(&[papers]);
        let frame = connect_as(stranger(Some(&papers)).into(), &a, name).await.unwrap().0;
        let HandshakeFrame::Refusal(refuse) = frame else { panic!("{frame:?}") };
        assert!(refuse.why.contains(&format!("the nest calls itself {name}")), "{}", refuse.why);
        until(|| a.refusals().len() == n + 1).await;
    }
    // A nest is refused if its name isn't in its certificate, whichever side dials. Both nests
    // report the refusal.
    let liar = certified_of("canaries", "b", 2, authority.tls(&["c", "d"])).await;
    liar.links.dial(a.address.clone());
    until(|| liar.failed().is_some()).await;
    let theirs = liar.refusals();
    for part in ["this nest was refused", "the nest calls itself b", "its certificate is for c, d"]
    {
        assert!(theirs[0].contains(part), "{part}: {theirs:?}");
    }
    a.links.dial(liar.address.clone());
    until(|| a.failed().is_some()).await;
    let mine = a.refusals();
    assert!(mine.last().unwrap().contains("the nest calls itself b"), "{mine:?}");
    assert_eq!((a.opened(), a.links.counts.refused()), (0, 6));
    still_links(&a, &authority).await;
}

#[tokio::test]
async fn another_authority_is_refused_by_both_and_both_say_so() {
    let (here, there) = (Authority::new(), Authority::new());
    let (a, b) = (certified("a", 1, &here).await, certified("b", 2, &there).await);
    b.links.dial(a.address.clone());
    // `b` dials, so it checks the certificate of `a` first, and rejects it.
    until(|| b.failed().is_some() && a.refusals().len() == 1 && b.refusals().len() == 1).await;
    assert!(b.refusals()[0].contains("not signed by the flock's authority"), "{:?}", b.refusals());
    assert!(
        a.refusals()[0].contains("doesn't accept this nest's certificate"),
        "{:?}",
        a.refusals()
    );
    // `c` trusts both authorities, so it accepts `a`. But `a` rejects the certificate of `c`, and
    // `c` must report this refusal.
    let both = here.at("both.pem");
    std::fs::write(&both, format!("{}{}", here.pem, there.pem)).unwrap();
    let Papers { certificate, key, .. } = there.papers(&["c"]);
    let c = certified_of("canaries", "c", 3, Tls::from_pem_files(both, certificate, key).unwrap());
    let c = c.await;
    c.links.dial(a.address.clone());
    until(|| c.failed().is_some() && c.refusals().len() == 1).await;
    assert!(c.refusals()[0].contains("this nest was refused"), "{:?}", c.refusals());
    assert!(c.refusals()[0].contains("UnknownCA"), "{:?}", c.refusals());
    assert_eq!(a.opened() + b.opened() + c.opened(), 0);
    still_links(&a, &here).await;
}

#[tokio::test]
async fn an_expired_certificate_of_a_dialled_peer_is_refused() {
    let authority = Authority::new();
    let a = certified("a", 1, &authority).await;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = listener.local_addr().unwrap().to_string();
    let Papers { certificate, key, .. } = authority.expired(&["b"]);
    let mut config = ServerConfig::builder_with_provider(Arc::new(
        crate::cluster::security::certificates::provider(),
    ))
    .with_protocol_versions(&[&TLS13])
    .unwrap()
    .with_no_client_auth()
    .with_single_cert(chain(&certificate), PrivateKeyDer::from_pem_file(key).unwrap())
    .unwrap();
    config.alpn_protocols = vec![b"flock/1".to_vec()];
    let old = tokio::task::spawn_blocking(move || {
        let (mut tcp, _) = listener.accept().unwrap();
        let mut tls = ServerConnection::new(config.into()).unwrap();
        let end = rustls::Stream::new(&mut tls, &mut tcp).read(&mut [0; 100]);
        end.expect_err("no hello arrives").to_string()
    });
    a.links.dial(at);
    until(|| a.failed().is_some() && a.refusals().len() == 1).await;
    assert!(a.refusals()[0].contains("expired"), "{:?}", a.refusals());
    assert!(old.await.unwrap().contains("CertificateExpired"));
}

#[tokio::test]
async fn nests_without_a_certificate_and_nests_with_one_tell_each_other_why_not() {
    let authority = Authority::new();
    let mut others = vec![nest("plain", 2).await];
    #[cfg(feature = "noise")]
    {
        let keys = Some(crate::cluster::security::noise::tests::ring(&[1]));
        others.push(
            nest_with("canaries", "keyed", 3, LinkConfig { keys, ..LinkConfig::default() }).await,
        );
    }
    for other in others {
        let a = certified("a", 1, &authority).await;
        other.links.dial(a.address.clone());
        until(|| other.failed().is_some() && other.refusals().len() == 1).await;
        until(|| a.refusals().len() == 1).await;
        a.links.dial(other.address.clone());
        until(|| a.failed().is_some() && a.refusals().len() == 2).await;
        until(|| other.refusals().len() == 2).await;
        let (mine, theirs) = (a.refusals(), other.refusals());
        assert!(mine.iter().all(|why| why.contains("it has no certificate, and this")), "{mine:?}");
        assert!(
            theirs.iter().all(|why| why.contains("it has a certificate, and this")),
            "{theirs:?}"
        );
        assert_eq!(a.opened() + other.opened(), 0);
        // These refusals aren't counted as protocol violations.
        assert_eq!(a.links.counts.bad.load(Ordering::Relaxed), 0);
        still_links(&a, &authority).await;
    }
}

#[tokio::test]
async fn another_flock_and_another_protocol_are_refused_whatever_the_certificate() {
    let authority = Authority::new();
    let a = certified("a", 1, &authority).await;
    let c = certified_of("sparrows", "c", 3, authority.tls(&["c"])).await;
    c.links.dial(a.address.clone());
    until(|| c.failed().is_some() && a.refusals().len() == 1).await;
    assert!(c.failed().unwrap().contains("this nest belongs to flock canaries"));
    for protocols in [vec![], vec![b"h2".to_vec()], vec![b"flock/2".to_vec()]] {
        let mut config = stranger(Some(&authority.papers(&["b"])));
        config.alpn_protocols = protocols;
        connect_as(config.into(), &a, "b").await.unwrap_err();
    }
    until(|| a.refusals().len() == 4).await;
    assert_eq!(a.opened(), 0);
    still_links(&a, &authority).await;
}

#[tokio::test]
async fn garbage_oversized_and_stalled_handshakes_are_closed_without_an_answer() {
    let authority = Authority::new();
    let a = certified("a", 1, &authority).await;
    let endless: Vec<u8> = [0x16, 3, 1, 0x40, 0].into_iter().chain([1; 40_000]).collect();
    let long: Vec<u8> =
        [0x16, 3, 1, 0x40, 0, 1, 0, 0xff, 0xff].into_iter().chain([7; 20_000]).collect();
    let cases: [(&[u8], &str); 6] = [
        (b"GET / HTTP/1.1\r\n\r\n", "not a nest's handshake"),
        (&[0xff; 300], "not a nest's handshake"),
        (&endless, ""),
        (&long, "too long"),
        (b"", "in time"),
        (&[0x16, 3, 1], "in time"),
    ];
    for (n, (bytes, why)) in cases.into_iter().enumerate() {
        let mut stream = tokio::net::TcpStream::connect(&a.address).await.unwrap();
        let _ = stream.write_all(bytes).await;
        let mut rest = Vec::new();
        let end =
            tokio::time::timeout(Duration::from_secs(30), stream.read_to_end(&mut rest)).await;
        let _ = end.expect("the connection stays open");
        // The nest sends at most a TLS alert, which has 7 bytes.
        assert!(rest.len() <= 7, "{rest:?}");
        until(|| a.refusals().len() == n + 1).await;
        assert!(a.refusals()[n].contains(why), "{why}: {}", a.refusals()[n]);
    }
    assert!(a.links.counts.bad.load(Ordering::Relaxed) >= 2);
    still_links(&a, &authority).await;
}

#[tokio::test]
async fn tls_sessions_are_never_resumed() {
    let authority = Authority::new();
    let a = certified("a", 1, &authority).await;
    // This client resumes TLS sessions if the server allows it. The nest must not allow it, because
    // the certificate of a resumed session isn't checked again.
    let config = Arc::new(stranger(Some(&authority.papers(&["b"]))));
    for _ in 0..2 {
        let (frame, kind) = connect_as(config.clone(), &a, "b").await.unwrap();
        assert!(matches!(frame, HandshakeFrame::Welcome(_)), "{frame:?}");
        assert_eq!(kind, HandshakeKind::Full);
    }
}

#[tokio::test]
async fn a_man_in_the_middle_can_neither_read_nor_change_frames() {
    let authority = Authority::new();
    for flip_at in [None, Some(8000)] {
        let (a, b) = (certified("a", 1, &authority).await, certified("b", 2, &authority).await);
        assert_traffic_is_protected(a, b, 400, flip_at, 8000).await;
    }
}

#[tokio::test]
async fn the_error_for_a_seed_that_is_no_nest_says_so() {
    let authority = Authority::new();
    for (answer, why) in FOREIGN {
        let error = answered(certified("a", 1, &authority).await, answer).await;
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test]
async fn a_link_that_ends_returns_no_frame_that_was_delivered() {
    let authority = Authority::new();
    let (a, b) = (certified("a", 1, &authority).await, certified("b", 2, &authority).await);
    no_frame_is_both_delivered_and_returned(a, b).await;
}

#[tokio::test]
async fn a_nest_of_version_0_1_8_with_a_certificate_is_refused_for_good() {
    let by = Authority::new();
    assert_refuses_0_1_8(&certified("old", 2, &by).await, &certified("a", 1, &by).await).await;
}
