//! A proxy that makes PostgreSQL's answers 1 to 2 ms later.

use std::io;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// Tokio's timer ticks once a millisecond, so this sleep takes 1 to 2 ms.
const DELAY: Duration = Duration::from_micros(500);

/// Returns the URL of the proxy, which runs until the process ends.
pub(super) fn add_to(url: &str) -> Result<String> {
    let server = url.split('@').nth(1).and_then(|rest| rest.split('/').next());
    let server = server.context("the URL has no host")?.to_owned();
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let url = url.replace(&server, &listener.local_addr()?.to_string());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::spawn(move || runtime.block_on(serve(listener, server)));
    Ok(url)
}

async fn serve(listener: std::net::TcpListener, server: String) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        tokio::spawn(relay(listener.accept().await?.0, TcpStream::connect(&server).await?));
    }
}

async fn relay(client: TcpStream, server: TcpStream) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut queries, mut to_client) = client.into_split();
    let (mut answers, mut to_server) = server.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut queries, &mut to_server).await });
    let mut bytes = vec![0; 1 << 18];
    while let length @ 1.. = answers.read(&mut bytes).await? {
        tokio::time::sleep(DELAY).await;
        to_client.write_all(&bytes[..length]).await?;
    }
    Ok(())
}
