//! Why the simulated hosts don't use turmoil's own TCP streams.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use turmoil::net::{TcpListener, TcpStream};

const SECOND: Duration = Duration::from_secs(1);

/// Runs two hosts with turmoil's own TCP streams: a server that echoes, and a client that runs
/// `then`.
fn with_turmoils_own_streams(
    then: impl AsyncFn() -> turmoil::Result + 'static,
    mut at_one_second: impl FnMut(&mut turmoil::Sim<'_>),
) {
    let mut builder = turmoil::Builder::new();
    let mut sim = builder.simulation_duration(100 * SECOND).build();
    sim.host("server", || async {
        let door = TcpListener::bind("0.0.0.0:80").await?;
        let (mut stream, _) = door.accept().await?;
        while stream.read_u8().await.is_ok() {
            stream.write_u8(1).await?;
        }
        std::future::pending().await
    });
    sim.client("client", async move { then().await });
    while !sim.step().expect("the client failed") {
        if sim.elapsed() == SECOND {
            at_one_second(&mut sim);
        }
    }
}

/// Shows why `flock-actix` has its own simulated streams: turmoil's streams differ from TCP in
/// three ways. If this test fails, turmoil has improved, and our streams may be unnecessary.
#[test]
fn turmoils_own_streams_would_mislead() {
    let a_loss_is_for_ever = async || {
        let mut stream = TcpStream::connect("server:80").await?;
        stream.write_u8(1).await?;
        stream.read_u8().await?;
        turmoil::partition("client", "server");
        stream.write_u8(1).await?;
        turmoil::repair("client", "server");
        stream.write_u8(1).await?;
        assert!(
            timeout(60 * SECOND, stream.read_u8()).await.is_err(),
            "the lost data was sent again"
        );
        Ok(())
    };
    with_turmoils_own_streams(a_loss_is_for_ever, |_| {});

    let who_is_out_of_reach_refuses = async || {
        turmoil::partition("client", "server");
        let refused =
            TcpStream::connect("server:80").await.expect_err("the connection must be refused");
        assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
        Ok(())
    };
    with_turmoils_own_streams(who_is_out_of_reach_refuses, |_| {});

    let who_loses_power_says_goodbye = async || {
        let mut stream = TcpStream::connect("server:80").await?;
        sleep(2 * SECOND - turmoil::sim_elapsed().unwrap_or_default()).await;
        assert!(
            timeout(Duration::ZERO, stream.read_u8()).await.is_ok(),
            "the connection isn't closed"
        );
        Ok(())
    };
    with_turmoils_own_streams(who_loses_power_says_goodbye, |sim| sim.crash("server"));
}
