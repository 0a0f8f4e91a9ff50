//! Connects two nests that can't reach each other through a third, the *relay*.
//!
//! A nest shakes hands with the relay, and names a member. The relay connects to that member, and from then on only
//! copies bytes. The two nests then shake hands with each other, so the relay can neither read nor forge their frames.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use flock_proto::{Member, NestId, NestName};

use crate::base::runtime::lock;
use crate::cluster::security::secure_stream::{Incoming, Outgoing};
use crate::cluster::transport::dial_failure::DialFailed;
use crate::cluster::transport::handshake::NewConnection;
use crate::cluster::transport::hello::{Hello, LinkKind, Reason, Refusal, Relay};
use crate::cluster::transport::links::Links;

/// How many bytes a tunnel copies at a time.
const CHUNK: usize = 32 * 1024;

/// A relay's connection to the member that a peer has named.
pub(super) struct FarEnd {
    connection: NewConnection,
    /// The names of the two nests that the tunnel connects.
    nests: [NestName; 2],
}

impl Links {
    /// Like [`Self::handshake_with_peer`], through a relay.
    pub(super) async fn handshake_through(
        &self,
        relay: &Member,
        peer: NestId,
        hello: Hello,
    ) -> Result<(Hello, NewConnection), DialFailed> {
        let request =
            Hello { relay: Some(Relay::To(peer)), ..self.hello(LinkKind::Data, hello.nonce) };
        let (_, connection) = self.handshake_with_peer(relay.id, &relay.address, request).await?;
        let hello = Hello { relay: Some(Relay::By(relay.id)), ..hello };
        let ahead = lock(&self.clock).ahead;
        let (welcome, connection) = self.introduce(connection.into_tunnel(), hello, ahead).await?;
        if welcome.id != peer {
            return Err(DialFailed::other_nest());
        }
        Ok((welcome, connection))
    }

    /// Connects to the member `to` for the sender of this hello.
    pub(super) async fn open_far_end(&self, hello: &Hello, to: NestId) -> Result<FarEnd, Refusal> {
        let refusal = |why: &dyn ToString| Refusal::new(Reason::NO_TUNNEL, why.to_string());
        let view = self.view.load_full();
        let member = view.member(to).filter(|_| to != view.me());
        let member = member.ok_or_else(|| refusal(&"that nest is no member"))?;
        if Arc::strong_count(&self.tunnels) > self.config.most_links {
            return Err(refusal(&"this nest relays too many connections already"));
        }
        let connect = async {
            let found = self.find(&member.address).await?;
            // Each attempt has another nonce, so the addresses of a host name take turns.
            let at = found.iter().cycle().nth(hello.nonce as usize % found.len().max(1));
            let at = at.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
            self.open_connection(*at).await
        };
        let connection = connect.await.map_err(|failed| match failed {
            DialFailed::Network(error) => refusal(&error.kind()),
            failed => refusal(&failed),
        })?;
        let nests = [hello.nest.clone(), member.name.clone()];
        Ok(FarEnd { connection, nests })
    }

    /// Copies bytes in both directions on the data thread, until both connections have ended or one has failed.
    pub(super) fn run_tunnel(self: Arc<Self>, near: NewConnection, far: FarEnd) {
        let (links, counted) = (self.clone(), self.tunnels.clone());
        let task = self.executors.at(None).spawn(async move {
            let (near, FarEnd { connection: far, nests }) = (near.into_tunnel(), far);
            for connection in [&near, &far] {
                connection.move_here();
                connection.outgoing.expect_acks_within(links.config.acks_within);
            }
            let there = links.copy(near.incoming, far.outgoing, &nests);
            let back = links.copy(far.incoming, near.outgoing, &nests);
            let _ = tokio::try_join!(there, back);
            drop(counted);
        });
        self.own(task.abort_handle());
    }

    async fn copy(&self, mut from: Incoming, to: Outgoing, nests: &[NestName]) -> io::Result<()> {
        let mut bytes = BytesMut::with_capacity(CHUNK);
        loop {
            bytes.clear();
            match from.try_read(&mut bytes) {
                Ok(0) => return Ok(()),
                Ok(_) => {
                    for nest in nests {
                        self.partition.healed(nest.as_str()).await;
                    }
                    to.write_all(&bytes).await?;
                    tokio::task::yield_now().await;
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => from.readable().await?,
                Err(e) => return Err(e),
            }
        }
    }
}
