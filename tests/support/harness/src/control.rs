//! Executes the commands on a server's standard input, and answers each with one line.

use std::io::{self, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use anyhow::{Context as _, Result, bail};
use flock_actix::Flock;
use flock_actix::nests::NestState;
use flock_actix::watching::Event;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// The environment variable that marks a server as part of a [`Cluster`](crate::Cluster).
pub(crate) const CONTROLLED: &str = "FLOCK_HARNESS";

static SUPERSEDED: AtomicU64 = AtomicU64::new(0);

/// Lets a [`Cluster`](crate::Cluster) control this server. Call this after printing the server's
/// URL. Does nothing in a server that was started by hand.
pub fn attach(flock: &Flock) {
    if std::env::var_os(CONTROLLED).is_none() {
        return;
    }
    let (flock, mut events) = (flock.clone(), flock.events());
    actix_rt::spawn(async move {
        while let Some(event) = events.recv().await {
            SUPERSEDED.fetch_add(matches!(event, Event::Superseded(_)).into(), Ordering::Relaxed);
        }
    });
    thread::spawn(move || {
        if let Err(error) = serve(&flock) {
            eprintln!("{error:#}");
        }
        // Standard input closes if the demonstration is killed. The server must not outlive it.
        std::process::exit(1);
    });
}

fn serve(flock: &Flock) -> Result<()> {
    let runtime = actix_rt::Runtime::new()?;
    for line in io::stdin().lines() {
        writeln!(io::stdout(), "{}", runtime.block_on(execute(flock, &line?))?)?;
    }
    Ok(())
}

async fn execute(flock: &Flock, line: &str) -> Result<String> {
    Ok(match line.split_once(' ').unwrap_or((line, "")) {
        ("address", _) => flock.address().context("the nest has no address")?.to_string(),
        ("members", _) => {
            let mut nests = flock.nests().await;
            nests.retain(|nest| nest.state == NestState::Up && nest.weight > 0);
            let mut names: Vec<_> = nests.iter().map(|nest| nest.name.as_str()).collect();
            names.sort_unstable();
            names.join(" ")
        }
        ("owner", bird) => {
            let owner = flock.whereis(bird).await?.and_then(|bird| bird.nest);
            owner.map(|nest| nest.to_string()).unwrap_or_default()
        }
        ("superseded", _) => SUPERSEDED.load(Ordering::Relaxed).to_string(),
        ("cut", nest) => {
            flock.cut([nest]);
            String::new()
        }
        ("heal", _) => {
            flock.heal();
            String::new()
        }
        ("echo", kind) => {
            let echo = if kind == "tokio" { tokio_echo } else { blocking_echo };
            let listener = TcpListener::bind("127.0.0.1:0")?;
            let address = listener.local_addr()?;
            thread::spawn(move || echo(&listener));
            address.to_string()
        }
        _ => bail!("unknown command: {line}"),
    })
}

fn tokio_echo(listener: &TcpListener) -> io::Result<()> {
    let (stream, _) = listener.accept()?;
    stream.set_nodelay(true)?;
    stream.set_nonblocking(true)?;
    actix_rt::Runtime::new()?.block_on(async {
        let mut stream = tokio::net::TcpStream::from_std(stream)?;
        let mut buffer = [0; 1024];
        while let length @ 1.. = stream.read(&mut buffer).await? {
            stream.write_all(&buffer[..length]).await?;
        }
        Ok(())
    })
}

fn blocking_echo(listener: &TcpListener) -> io::Result<()> {
    let (mut stream, _) = listener.accept()?;
    stream.set_nodelay(true)?;
    let mut buffer = [0; 1024];
    while let length @ 1.. = stream.read(&mut buffer)? {
        stream.write_all(&buffer[..length])?;
    }
    Ok(())
}
