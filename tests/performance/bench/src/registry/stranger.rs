//! Imitates a nest, to send registry operations to a real nest.

use std::io::Write as _;
use std::net::{Shutdown, TcpListener};

use flock_proto::wire::{Frame, Header, Ops};
use flock_proto::{Delta, NestId};

use crate::attack::peer::{Hello, connect, framed, read_frame};

/// Sends these operations to the nest at this address, in this order.
pub(super) fn tell(address: &str, deltas: &[Delta]) -> anyhow::Result<()> {
    // Advertise a closed port, so that the nest can't reconnect after we disconnect. Binding and
    // immediately dropping a listener yields such a port.
    let own = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let good = Hello::good(0, "Control");
    let hello = Hello { nest: "stranger".into(), id: NestId(good.clock.0), address: own, ..good };
    let mut stream = connect(address)?;
    stream.write_all(&hello.frame())?;
    let dest = Hello::in_welcome(&read_frame(&mut stream)?)?.id;

    // Read and discard what the nest sends. If we didn't, the nest would stop reading our frames.
    let mut ear = stream.try_clone()?;
    ear.set_read_timeout(None)?;
    let listener = std::thread::spawn(move || std::io::copy(&mut ear, &mut std::io::sink()));
    let header = Header { hops: 0, stamp: hello.clock, author: hello.id, dest };
    for delta in deltas {
        let ops = Frame::Ops(Ops { delta: delta.clone(), ack: false });
        stream.write_all(&framed(&ops.encode(header)))?;
    }
    // Wait until the nest has read everything and closes its end.
    stream.shutdown(Shutdown::Write)?;
    drop(listener.join());
    Ok(())
}
