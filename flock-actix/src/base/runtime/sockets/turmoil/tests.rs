//! Tests that simulated connections have the TCP behaviour that nests rely on.

use std::cell::Cell;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::time::{Instant, sleep, timeout};
use turmoil::{Builder, Result, Sim};

use crate::base::runtime::sockets::turmoil::*;

const MS: Duration = Duration::from_millis(1);

fn sim<'a>(seed: u64) -> Sim<'a> {
    let mut builder = Builder::new();
    builder.rng_seed(seed).udp_capacity(100_000).simulation_duration(Duration::from_secs(600));
    builder.min_message_latency(MS).max_message_latency(40 * MS).build()
}

/// Starts a host that accepts connections and runs `each` on every connection.
fn server<F: Future<Output = Result> + 'static>(
    sim: &mut Sim<'_>,
    each: impl Fn(ReadHalf, WriteHalf) -> F + Copy + 'static,
) {
    sim.host("server", move || async move {
        let host = Host::boot(1).await?;
        let listener = Listener::open(&host, &[SocketAddr::from(([0, 0, 0, 0], 80))])?;
        loop {
            let (Stream(reading, writing), _) = listener.accept().await?;
            tokio::task::spawn_local(each(reading, writing));
        }
    });
}

async fn dial(host: &Host, port: u16) -> io::Result<(ReadHalf, WriteHalf)> {
    let at = resolve(host, &format!("server:{port}"))?[0];
    let Stream(reading, writing) = connect(host, at).await?;
    Ok((reading, writing))
}

/// Reads until the end of the stream.
async fn read_all(reading: &ReadHalf) -> io::Result<BytesMut> {
    let mut all = BytesMut::new();
    loop {
        reading.readable().await?;
        match reading.try_read(&mut all) {
            Ok(0) => return Ok(all),
            Ok(_) => {}
            Err(e) if e.kind() == ErrorKind::WouldBlock => {}
            Err(e) => return Err(e),
        }
    }
}

async fn write_all(writing: &WriteHalf, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        writing.writable().await?;
        match writing.try_write(bytes) {
            Ok(n) => bytes = &bytes[n..],
            Err(e) if e.kind() == ErrorKind::WouldBlock => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

async fn echo(reading: ReadHalf, writing: WriteHalf) -> Result {
    let all = read_all(&reading).await?;
    Ok(write_all(&writing, &all).await?)
}

fn text(length: usize) -> Vec<u8> {
    (0..length).map(|n| (n % 251) as u8).collect()
}

#[test]
fn lost_segments_change_neither_the_bytes_nor_their_order() {
    let again = Rc::new(Cell::new(0));
    for seed in 0..20 {
        let mut sim = sim(seed);
        server(&mut sim, echo);
        let again = again.clone();
        sim.client("client", async move {
            let host = Host::boot(2).await?;
            let (reading, writing) = dial(&host, 80).await?;
            write_all(&writing, &text(700_000)).await?;
            drop(writing);
            let back = read_all(&reading).await?;
            assert!(back == text(700_000), "{} bytes came back", back.len());
            again.set(again.get() + host.traffic().again);
            Ok(())
        });
        sim.set_link_fail_rate("server", "client", 0.05);
        sim.run().unwrap();
    }
    assert!(again.get() > 20, "too few segments were lost for this test");
}

#[test]
fn a_partition_or_a_pause_only_delays_the_data() {
    let cut = |sim: &Sim<'_>| sim.partition("server", "client");
    let hold = |sim: &Sim<'_>| sim.hold("server", "client");
    let repair = |sim: &Sim<'_>| sim.repair("server", "client");
    let release = |sim: &Sim<'_>| sim.release("server", "client");
    for (fault, end) in
        [(&cut as &dyn Fn(&Sim<'_>), &repair as &dyn Fn(&Sim<'_>)), (&hold, &release)]
    {
        let mut sim = sim(1);
        server(&mut sim, echo);
        sim.client("client", async {
            let host = Host::boot(2).await?;
            let (reading, writing) = dial(&host, 80).await?;
            sleep(1000 * MS - sim_now()).await;
            let start = Instant::now();
            write_all(&writing, b"late").await?;
            drop(writing);
            assert_eq!(read_all(&reading).await?, "late");
            assert!(start.elapsed() > 1000 * MS);
            Ok(())
        });
        for step in 0.. {
            match step {
                900 => fault(&sim),
                2_100 => end(&sim),
                _ => {}
            }
            if sim.step().unwrap() {
                break;
            }
        }
    }
}

fn sim_now() -> Duration {
    turmoil::sim_elapsed().unwrap()
}

#[test]
fn only_a_running_host_refuses_connections() {
    let mut sim = sim(1);
    server(&mut sim, echo);
    sim.client("client", async {
        let host = Host::boot(2).await?;
        let refused = dial(&host, 81).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        turmoil::partition("server", "client");
        for port in [80, 81] {
            assert!(
                timeout(3000 * MS, dial(&host, port)).await.is_err(),
                "a host that is cut off answered"
            );
        }
        assert!(
            lock(&host.0.state).conns.is_empty(),
            "a dial that timed out left its connection behind"
        );
        let late = timeout(3000 * MS, dial(&host, 80));
        let repair = async {
            sleep(500 * MS).await;
            turmoil::repair("server", "client");
        };
        let (late, ()) = tokio::join!(late, repair);
        assert!(late.unwrap().is_ok(), "the connection request was not sent again");
        Ok(())
    });
    sim.run().unwrap();
}

#[test]
fn a_crashed_host_is_silent_and_forgets_its_connections() {
    let mut sim = sim(1);
    server(&mut sim, echo);
    sim.client("client", async {
        let host = Host::boot(2).await?;
        let (reading, writing) = dial(&host, 80).await?;
        sleep(4000 * MS - sim_now()).await;
        let end = timeout(Duration::ZERO, reading.readable()).await;
        assert!(end.is_err(), "a crashed host must not close its connections");
        write_all(&writing, b"anybody there?").await?;
        reading.readable().await?;
        let end = reading.try_read(&mut BytesMut::new()).unwrap_err();
        assert_eq!(end.kind(), ErrorKind::ConnectionReset);
        assert_eq!(writing.try_write(b"?").unwrap_err().kind(), ErrorKind::BrokenPipe);
        Ok(())
    });
    for step in 0.. {
        match step {
            500 => sim.crash("server"),
            5_000 => sim.bounce("server"),
            _ => {}
        }
        if sim.step().unwrap() {
            break;
        }
    }
}

#[test]
fn a_process_that_is_killed_closes_its_connections_and_its_port_refuses() {
    let mut sim = sim(1);
    sim.host("server", || async {
        let host = Host::boot(1).await?;
        let listener = Listener::open(&host, &[SocketAddr::from(([0, 0, 0, 0], 80))])?;
        let accepted = listener.accept().await?;
        sleep(300 * MS).await;
        drop((accepted, listener));
        std::future::pending().await
    });
    sim.client("client", async {
        let host = Host::boot(2).await?;
        let (reading, _writing) = dial(&host, 80).await?;
        assert!(read_all(&reading).await?.is_empty());
        assert!(sim_now() < 500 * MS);
        assert_eq!(dial(&host, 80).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
        Ok(())
    });
    sim.run().unwrap();
}

#[test]
fn closing_with_unread_data_resets_the_connection() {
    let mut sim = sim(1);
    server(&mut sim, |reading, writing| async move {
        reading.readable().await?;
        drop((reading, writing));
        Ok(())
    });
    sim.client("client", async {
        let host = Host::boot(2).await?;
        let (reading, writing) = dial(&host, 80).await?;
        write_all(&writing, b"unread").await?;
        let end = read_all(&reading).await.unwrap_err();
        assert_eq!(end.kind(), ErrorKind::ConnectionReset);
        Ok(())
    });
    sim.run().unwrap();
}

#[test]
fn a_peer_that_does_not_read_blocks_the_writer() {
    let mut sim = sim(1);
    server(&mut sim, |reading, writing| async move {
        let _open = (reading, writing);
        std::future::pending().await
    });
    sim.client("client", async {
        let host = Host::boot(2).await?;
        let (_reading, writing) = dial(&host, 80).await?;
        let megabytes = timeout(5000 * MS, write_all(&writing, &text(4_000_000))).await;
        assert!(megabytes.is_err(), "the send buffer has no limit");
        Ok(())
    });
    sim.run().unwrap();
}

/// Without `expect_acks_within`, a connection keeps trying for more than a minute. Real TCP keeps
/// trying for about 15 minutes.
#[test]
fn a_forgotten_connection_fails_within_the_requested_time() {
    let mut sim = sim(1);
    server(&mut sim, echo);
    sim.client("client", async {
        let host = Host::boot(2).await?;
        for ack_timeout in [None, Some(5_000 * MS)] {
            let (reading, writing) = dial(&host, 80).await?;
            if let Some(ack_timeout) = ack_timeout {
                writing.expect_acks_within(ack_timeout);
            }
            write_all(&writing, b"heard").await?;
            sleep(1_000 * MS).await;
            assert!(host.forget_connection());
            write_all(&writing, b"lost").await?;
            let end = timeout(30_000 * MS, read_all(&reading)).await;
            assert_eq!(end.is_ok_and(|all| all.is_err()), ack_timeout.is_some());
        }
        Ok(())
    });
    sim.run().expect("the client succeeds");
}
