//! The baseline: a fan-out with tokio, written the usual way.
//!
//! Each process has a `broadcast` channel, and each follower has a receiver of it. The publishing
//! process encodes an event once, and writes it to one TCP connection for each other process, which
//! decodes it once and sends it into its own channel.

use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{broadcast, mpsc};

use super::birds::Event;

/// How many events a follower may lag behind.
const CAPACITY: usize = 1024;

pub(super) struct FanOut {
    followers: broadcast::Sender<Arc<Event>>,
    peers: Vec<mpsc::UnboundedSender<Bytes>>,
}

impl FanOut {
    pub(super) fn new() -> Self {
        Self { followers: broadcast::Sender::new(CAPACITY), peers: Vec::new() }
    }

    /// Receives the events of one publisher. Returns the address to which it must connect.
    pub(super) async fn listen(&self) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        tokio::spawn(receive(listener, self.followers.clone()));
        Ok(address)
    }

    pub(super) async fn connect(&mut self, address: &str) -> Result<()> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (peer, frames) = mpsc::unbounded_channel();
        tokio::spawn(send(stream, frames));
        self.peers.push(peer);
        Ok(())
    }

    pub(super) fn follow(&self) -> broadcast::Receiver<Arc<Event>> {
        self.followers.subscribe()
    }

    pub(super) fn publish(&self, event: Event) -> Result<()> {
        let frame = Bytes::from(rmp_serde::to_vec(&event)?);
        self.peers.iter().try_for_each(|peer| peer.send(frame.clone()))?;
        // This fails only if there is no follower.
        let _ = self.followers.send(Arc::new(event));
        Ok(())
    }
}

async fn send(stream: TcpStream, mut frames: mpsc::UnboundedReceiver<Bytes>) -> Result<()> {
    let mut stream = BufWriter::new(stream);
    while let Some(frame) = frames.recv().await {
        stream.write_u32(frame.len().try_into()?).await?;
        stream.write_all(&frame).await?;
        if frames.is_empty() {
            stream.flush().await?;
        }
    }
    Ok(())
}

async fn receive(listener: TcpListener, followers: broadcast::Sender<Arc<Event>>) -> Result<()> {
    let (mut stream, mut frame) = (BufReader::new(listener.accept().await?.0), Vec::new());
    loop {
        frame.resize(stream.read_u32().await? as usize, 0);
        stream.read_exact(&mut frame).await?;
        let _ = followers.send(Arc::new(rmp_serde::from_slice(&frame)?));
    }
}
