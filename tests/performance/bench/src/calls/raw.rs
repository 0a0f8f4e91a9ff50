//! Baselines that use plain TCP and the same async runtime, without Flock. A frame is a 4-byte
//! length followed by that many bytes.

use std::cell::RefCell;
use std::io::Write as _;
use std::rc::Rc;
use std::time::Instant;

use anyhow::Context as _;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use slab::Slab;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};

use super::meter::{CallCounts, Measured, Meter, SAMPLE};

/// Size of the length field in front of each frame.
const PREFIX: usize = 4;

/// Maximum number of bytes per read.
const PIECE: usize = 64 << 10;

/// Initial buffer size. It holds everything that is in flight, so no buffer grows during the
/// measurement.
const ROOM: usize = 1 << 20;

/// Echoes all frames until the process ends. All frames from one read are sent back with one write.
pub(super) fn serve() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let door = TcpListener::bind("127.0.0.1:0").await?;
        println!("{}", door.local_addr()?);
        std::io::stdout().flush()?;
        loop {
            let (stream, _) = door.accept().await?;
            stream.set_nodelay(true)?;
            // An error here means that the connection has ended.
            tokio::spawn(async move { drop(echo(stream).await) });
        }
    })
}

async fn echo(mut stream: TcpStream) -> anyhow::Result<()> {
    let (mut came, mut goes) = (BytesMut::with_capacity(ROOM), BytesMut::with_capacity(ROOM));
    loop {
        read_some(&mut stream, &mut came).await?;
        while let Some(frame) = next_frame(&mut came) {
            put_frame(&mut goes, &frame);
        }
        if !goes.is_empty() {
            stream.write_all(&goes).await?;
            goes.clear();
        }
    }
}

/// The `loop` baseline: bounces `in_flight` frames between two processes over plain TCP, without
/// matching replies to callers. With a single frame, this is a ping-pong.
pub(crate) async fn bare(
    meter: &Meter,
    at: &str,
    in_flight: usize,
    bytes: usize,
) -> anyhow::Result<Measured> {
    let stream = connect(at).await?;
    let counts = Rc::<CallCounts>::default();
    let rounds = tokio::task::spawn_local(go_round(stream, in_flight, bytes, counts.clone()));
    let measured = meter.measure(&counts).await?;
    rounds.await??;
    Ok(measured)
}

async fn go_round(
    mut stream: TcpStream,
    in_flight: usize,
    bytes: usize,
    counts: Rc<CallCounts>,
) -> anyhow::Result<()> {
    let (mut came, mut goes) = (BytesMut::with_capacity(ROOM), BytesMut::with_capacity(ROOM));
    let frame = vec![7; bytes];
    for _ in 0..in_flight {
        put_frame(&mut goes, &frame);
    }
    let mut sent = Instant::now();
    while !counts.is_over() {
        if !goes.is_empty() {
            sent = Instant::now();
            stream.write_all(&goes).await?;
            goes.clear();
        }
        read_some(&mut stream, &mut came).await?;
        let mut back = 0;
        while let Some(frame) = next_frame(&mut came) {
            put_frame(&mut goes, &frame);
            back += 1;
        }
        if in_flight == 1 && back == 1 {
            counts.took(sent);
        }
        counts.add(back);
    }
    Ok(())
}

/// The `chan` baseline: many callers share one plain TCP connection. One task writes all frames,
/// and another dispatches each reply to its caller.
pub(crate) async fn chan(
    meter: &Meter,
    at: &str,
    in_flight: usize,
    bytes: usize,
) -> anyhow::Result<Measured> {
    let (from, to) = connect(at).await?.into_split();
    let counts = Rc::<CallCounts>::default();
    let waiting = Rc::<RefCell<Slab<oneshot::Sender<Bytes>>>>::default();
    let (out, frames) = mpsc::unbounded_channel();
    let writer = tokio::task::spawn_local(write_frames(to, frames));
    let reader = tokio::task::spawn_local(hand_out(from, waiting.clone()));
    let caller = |_| {
        let (out, waiting, counts) = (out.clone(), waiting.clone(), counts.clone());
        tokio::task::spawn_local(call_on(out, waiting, bytes, counts, in_flight == 1))
    };
    let callers: Vec<_> = (0..in_flight).map(caller).collect();
    drop(out);
    let measured = meter.measure(&counts).await?;
    for caller in callers {
        caller.await??;
    }
    writer.await??;
    reader.abort();
    Ok(measured)
}

async fn call_on(
    out: mpsc::UnboundedSender<Vec<u8>>,
    waiting: Rc<RefCell<Slab<oneshot::Sender<Bytes>>>>,
    bytes: usize,
    counts: Rc<CallCounts>,
    alone: bool,
) -> anyhow::Result<()> {
    let mut calls = 0;
    while !counts.is_over() {
        calls += 1;
        let begun = (alone || calls % SAMPLE == 0).then(Instant::now);
        let (answer, answered) = oneshot::channel();
        let id = waiting.borrow_mut().insert(answer);
        let mut frame = Vec::with_capacity(PREFIX + bytes);
        frame.put_u32_le(u32::try_from(bytes)?);
        frame.put_u64_le(id as u64);
        frame.resize(PREFIX + bytes, 7);
        out.send(frame)?;
        let answer = answered.await?;
        anyhow::ensure!(answer.len() == bytes, "the answer belongs to another call");
        if let Some(begun) = begun {
            counts.took(begun);
        }
        counts.add(1);
    }
    Ok(())
}

async fn write_frames(
    mut to: OwnedWriteHalf,
    mut frames: mpsc::UnboundedReceiver<Vec<u8>>,
) -> anyhow::Result<()> {
    let mut goes = BytesMut::with_capacity(ROOM);
    while let Some(frame) = frames.recv().await {
        goes.put_slice(&frame);
        while let Ok(frame) = frames.try_recv() {
            goes.put_slice(&frame);
        }
        to.write_all(&goes).await?;
        goes.clear();
    }
    Ok(())
}

async fn hand_out(
    mut from: OwnedReadHalf,
    waiting: Rc<RefCell<Slab<oneshot::Sender<Bytes>>>>,
) -> anyhow::Result<()> {
    let mut came = BytesMut::with_capacity(ROOM);
    loop {
        read_some(&mut from, &mut came).await?;
        while let Some(frame) = next_frame(&mut came) {
            let frame = frame.freeze();
            let id = frame.first_chunk().map(|id| u64::from_le_bytes(*id));
            let id = id.context("a frame has no call number")? as usize;
            let answer =
                waiting.borrow_mut().try_remove(id).context("no caller waits for this answer")?;
            // This can't fail, because each caller waits for its answer.
            let _ = answer.send(frame);
        }
    }
}

async fn connect(at: &str) -> anyhow::Result<TcpStream> {
    let stream = TcpStream::connect(at).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn read_some(
    from: &mut (impl tokio::io::AsyncRead + Unpin),
    came: &mut BytesMut,
) -> anyhow::Result<()> {
    came.reserve(PIECE);
    anyhow::ensure!(from.read_buf(came).await? > 0, "the connection was closed");
    Ok(())
}

fn next_frame(came: &mut BytesMut) -> Option<BytesMut> {
    let length = u32::from_le_bytes(*came.first_chunk()?) as usize;
    if came.len() < PREFIX + length {
        return None;
    }
    came.advance(PREFIX);
    Some(came.split_to(length))
}

fn put_frame(goes: &mut BytesMut, frame: &[u8]) {
    goes.put_u32_le(frame.len() as u32);
    goes.put_slice(frame);
}
