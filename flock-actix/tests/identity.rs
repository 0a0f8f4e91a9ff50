//! The names and addresses of nests.

use crate::common::*;
use flock_actix::Flock;
use flock_actix::birds::NameError;
use flock_actix::nests::StartError;

#[tokio::test]
async fn port_0_binds_a_free_port_and_peers_learn_which_one() {
    let first = lone("ports").bind("127.0.0.1:0").join().await.expect("up");
    let address = first.address().expect("an address");
    assert!(address.ip().is_loopback() && address.port() != 0);
    let second = Flock::builder("ports").seeds([address.to_string()]).join().await.expect("up");
    assert_ne!(second.address(), first.address());
    let seen: Vec<_> = second.nests().await.into_iter().map(|nest| nest.address).collect();
    assert!(seen.contains(&address.to_string()), "{seen:?}");
}

#[tokio::test]
async fn a_nest_without_a_name_is_named_by_its_advertised_address() {
    let named = lone("names").name("nest-3").join().await.expect("up");
    assert_eq!(named.name(), "nest-3");
    let nameless = lone("names").join().await.expect("up");
    assert_eq!(nameless.name(), nameless.address().expect("an address").to_string());
    let port = harness::reserve_address().port();
    let advertised = format!("localhost:{port}");
    let shown = lone("names").bind(format!("127.0.0.1:{port}")).advertise(&advertised);
    assert_eq!(shown.join().await.expect("up").name(), advertised);
}

#[tokio::test]
async fn peers_dial_what_a_nest_advertises() {
    let port = harness::reserve_address().port();
    let advertised = format!("localhost:{port}");
    let first = lone("advertised")
        .name("a")
        .bind(format!("127.0.0.1:{port}"))
        .advertise(&advertised)
        .join()
        .await
        .expect("up");
    let join = |name: &str, seed: String| {
        let nest = Flock::builder("advertised").name(name).seeds([seed]).species::<Counter>();
        async { nest.form_after(PATIENCE).join().await.expect("up") }
    };
    let second = join("b", format!("127.0.0.1:{port}")).await;
    // The third nest's only seed is the second nest, which passes on the first nest's advertised
    // address.
    let third = join("c", seed(&second)).await;
    let a = third.nests().await.into_iter().find(|nest| nest.name.as_str() == "a").expect("a nest");
    assert_eq!(a.address, advertised);
    for n in 0..12 {
        let name = format!("bird-{n}");
        third.start::<Counter>(&name, n).await.expect("it starts");
        for nest in [&first, &second, &third] {
            assert_eq!(counter(nest, &name).send(Add(0)).await, Ok(n));
        }
    }
}

#[tokio::test]
async fn listening_everywhere_advertises_the_only_address_that_others_could_dial() {
    let machine = ["127.0.0.1", "169.254.0.9", "192.0.2.7", "::1", "fe80::1", "2001:db8::7"];
    let nest = lone("everywhere")
        .bind("0.0.0.0:0")
        .key(flock_actix::nests::ClusterKey::generate().unwrap());
    let nest = nest
        .machine_addresses(machine.map(|address| address.parse().unwrap()))
        .join()
        .await
        .unwrap();
    let port = nest.address().expect("an address").port();
    assert_eq!(nest.nests().await[0].address, format!("192.0.2.7:{port}"));
}

#[tokio::test]
async fn listening_on_several_addresses_or_none_without_an_advertised_one_is_a_start_up_error() {
    let machine = ["192.0.2.7", "198.51.100.7"].map(|address| address.parse().unwrap());
    for everywhere in ["0.0.0.0:0", "[::]:0"] {
        let nest = lone("everywhere").bind(everywhere).insecure().machine_addresses(machine);
        let error = nest.join().await.expect_err("no");
        assert!(matches!(error, StartError::Unspecified { .. }), "{error}");
        assert!(error.to_string().contains("advertise"), "the error names the remedy: {error}");
        let error = lone("everywhere").bind(everywhere).join().await.expect_err("no");
        assert!(matches!(error, StartError::NotLoopback { .. }), "{error}");
    }
    let nowhere = lone("nowhere").bind("0.0.0.0:0").insecure().machine_addresses([]).join().await;
    assert!(matches!(nowhere, Err(StartError::Unspecified { .. })), "{nowhere:?}");
}

#[tokio::test]
async fn listening_everywhere_with_an_advertised_address_works() {
    let port = harness::reserve_address().port();
    let nest = lone("everywhere")
        .bind(format!("0.0.0.0:{port}"))
        .advertise(format!("127.0.0.1:{port}"))
        .insecure()
        .join()
        .await
        .expect("up");
    let seed = format!("127.0.0.1:{port}");
    let second = Flock::builder("everywhere").seeds([seed]).join().await.expect("up");
    assert_eq!(second.nests().await.len(), 2);
    assert_eq!(nest.name(), format!("127.0.0.1:{port}"));
}

#[simulated::test]
async fn names_of_nests_and_flocks_are_validated_like_bird_names() {
    let long = "x".repeat(256);
    for (name, error) in [("", NameError::Empty), (&*long, NameError::TooLong(256))] {
        let starts = [
            lone(name).join().await,
            lone("names").name(name).join().await,
            lone(name).local().await,
        ];
        for start in starts {
            let Err(StartError::BadName(found)) = start else { panic!("{name:?}: {start:?}") };
            assert_eq!(found, error);
        }
    }
}

#[simulated::test]
async fn a_species_given_twice_and_a_weight_too_large_are_start_up_errors() {
    let twice = lone("twice").species::<Counter>().local().await;
    assert!(matches!(twice, Err(StartError::DuplicateSpecies("counter"))));
    assert!(matches!(lone("heavy").weight(u32::MAX).local().await, Err(StartError::BadWeight(_))));
}

#[simulated::test]
async fn birds_are_shared_by_weight() {
    let light = lone("weights").name("light").join().await.expect("up");
    let heavy = Flock::builder("weights").name("heavy").weight(3).seeds([seed(&light)]);
    let heavy = heavy.species::<Counter>().join().await.expect("up");
    start_all(&heavy, &names("bird", 200)).await;
    let nests = heavy.nests().await;
    let share = nests.iter().find(|nest| nest.name.as_str() == "heavy").expect("a nest").share;
    assert!((0.6..0.9).contains(&share), "about three quarters: {share}");
}

/// Its peers go on dialling the port. A nest of another test there would merge the two flocks.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_port_of_an_ended_nest_is_kept_from_other_tests() {
    use std::io::ErrorKind;

    let mut flock = flock_actix::testing::TestFlock::new(2).await;
    let address = flock.nest(1).address().expect("an address");
    flock.kill(1).await;
    flock.agree().await;
    let dialled = std::net::TcpStream::connect(address);
    assert_eq!(dialled.map(drop).map_err(|e| e.kind()), Err(ErrorKind::ConnectionRefused));
    // Without `SO_REUSEADDR`, a socket gets only a port that Linux could choose for port 0.
    let taken = tokio::net::TcpSocket::new_v4().expect("a socket").bind(address);
    assert_eq!(taken.map_err(|e| e.kind()), Err(ErrorKind::AddrInUse));
    let again = lone("test").name("nest-1").bind(address.to_string()).join();
    in_time(again).await.expect("a nest that asks for the port gets it");
}

/// After `restart_all`, the new nests dial the old addresses, which they find in the store.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_test_flock_keeps_its_ports_while_no_nest_runs() {
    let mut flock = flock_actix::testing::TestFlock::new(1).await;
    let address = flock.nest(0).address().expect("an address");
    flock.restart_all().await;
    let taken = tokio::net::TcpSocket::new_v4().expect("a socket").bind(address);
    assert_eq!(taken.map_err(|e| e.kind()), Err(std::io::ErrorKind::AddrInUse));
}
