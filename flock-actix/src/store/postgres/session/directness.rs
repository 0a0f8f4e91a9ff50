//! Tells whether a connection seems to have one session of the server to itself.
//!
//! At the login, a client gets a process id with which it can cancel its statements. Most poolers that share sessions
//! make that id up, because the client has no process of its own. So a connection seems direct if the id is that
//! of the process which runs its statements. That is no proof: pgagroal passes on the id of a real session.

use std::convert::Infallible;
use std::future::{Ready, ready};

use tokio::io::{Join, Repeat, join, repeat};
use tokio_postgres::Client;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use crate::store::postgres::failure::Failure;
use crate::store::postgres::tls::Stream;

/// In a `CancelRequest`, the process id follows this code.
const CANCEL_REQUEST: [u8; 4] = 80_877_102_u32.to_be_bytes();

pub(super) async fn seems_direct(client: &Client) -> Result<bool, Failure> {
    let running: i32 = client.query_typed_one("SELECT pg_backend_pid()", &[]).await?.try_get(0)?;
    Ok(id_from_login(client).await == Some(running))
}

/// tokio-postgres shows the id only in a request to cancel, so this has it write one into memory.
async fn id_from_login(client: &Client) -> Option<i32> {
    let mut request = Vec::new();
    let recorder = Stream(join(repeat(b'S'), &mut request));
    client.cancel_token().cancel_query_raw(recorder, Unencrypted).await.ok()?;
    let mut words = request.as_chunks().0.iter().skip_while(|word| **word != CANCEL_REQUEST);
    words.nth(1).copied().map(i32::from_be_bytes)
}

/// Keeps what is written, and agrees to TLS.
type Recorder<'a> = Stream<Join<Repeat, &'a mut Vec<u8>>>;

struct Unencrypted;

impl<'a> TlsConnect<Recorder<'a>> for Unencrypted {
    type Stream = Recorder<'a>;
    type Error = Infallible;
    type Future = Ready<Result<Recorder<'a>, Infallible>>;

    fn connect(self, stream: Recorder<'a>) -> Self::Future {
        ready(Ok(stream))
    }
}

impl TlsStream for Recorder<'_> {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}
