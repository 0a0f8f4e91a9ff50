//! Finds a server that accepts writes, and keeps one connection to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;
use tokio_postgres::config::SslMode;

use crate::store::postgres::failure::Failure;
use crate::store::postgres::schema;
use crate::store::postgres::tls::{Connector, Mode};
use crate::store::postgres::url::{Server, Settings};
use crate::store::{StoreError, StoreErrorKind};

/// The longest wait for one server. It is less than an operation's limit, so that the operation
/// lives to record that the next one should try another server.
const CONNECT_LIMIT: Duration = Duration::from_secs(4);

/// The default wait for one of several servers, which leaves an operation time for the next.
const CONNECT_LIMIT_OF_SEVERAL: Duration = Duration::from_secs(2);

/// How long a connection that was dropped waits for the server, to close in good order.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

pub(super) type Db = Arc<Client>;

#[derive(Debug)]
pub(super) struct Dialer {
    settings: Settings,
    /// The index of the server to try first.
    first: AtomicUsize,
}

impl Dialer {
    pub(super) const fn new(settings: Settings) -> Self {
        Self { settings, first: AtomicUsize::new(0) }
    }

    pub(super) const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Tries each server once. Must run on the runtime that is to drive the connection.
    pub(super) async fn connect(&self) -> Result<Connection, StoreError> {
        let Settings { servers, tls, connect_timeout, .. } = &self.settings;
        // Reads the files for each connection, so that renewed certificates need no restart.
        let connector = tls.connector()?;
        let default = if servers.len() > 1 { CONNECT_LIMIT_OF_SEVERAL } else { CONNECT_LIMIT };
        let limit = connect_timeout.unwrap_or(default).min(CONNECT_LIMIT);
        let order = servers.iter().enumerate().cycle().skip(self.first.load(Ordering::Relaxed));
        let mut errors = Vec::new();
        for (index, server) in order.take(servers.len()) {
            let result = timeout(limit, self.connect_to(server, &connector)).await;
            let error = match result.unwrap_or(Err(Failure::TimedOut)) {
                Ok(connection) => return Ok(connection),
                Err(failure) => failure.in_connect(),
            };
            self.first.store((index + 1) % servers.len(), Ordering::Relaxed);
            errors.push(if servers.len() > 1 { error.of(server) } else { error });
        }
        // A wrong setting matters more than a server that is away, as only a person can mend it.
        let mut kinds = errors.iter().map(StoreError::kind);
        let kind = kinds.find(|kind| *kind != StoreErrorKind::Unavailable);
        let texts: Vec<_> = errors.iter().map(StoreError::to_string).collect();
        Err(StoreError::new(kind.unwrap_or(StoreErrorKind::Unavailable), texts.join("; ")))
    }

    async fn connect_to(&self, server: &Server, tls: &Connector) -> Result<Connection, Failure> {
        let mut config = self.settings.config.clone();
        config.host(&server.host).port(server.port).ssl_mode(match self.settings.tls.mode {
            _ if server.is_unix_socket() => SslMode::Disable,
            Mode::Disable => SslMode::Disable,
            Mode::Prefer => SslMode::Prefer,
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => SslMode::Require,
        });
        let may_fall_back =
            config.get_ssl_mode() == SslMode::Prefer && self.settings.tls.roots.is_none();
        let (client, driver) = match config.connect(tls.clone()).await.map_err(Failure::from) {
            // As libpq does. If that fails, too, the first error says more.
            Err(failure) if may_fall_back && failure.may_be_due_to_tls() => {
                config.ssl_mode(SslMode::Disable).connect(tls.clone()).await.or(Err(failure))?
            }
            result => result?,
        };

        let (keep_open, dropped) = oneshot::channel();
        tokio::spawn(async move {
            tokio::select! {
                // The driver ends by itself once the client is gone and the server has answered.
                _ = driver => {}
                () = async { _ = dropped.await; sleep(CLOSE_LIMIT).await } => {}
            }
        });
        let connection = Connection { client: Arc::new(client), _keep_open: keep_open };
        schema::check_server(&connection.client).await?;
        Ok(connection)
    }
}

/// Dropping a connection closes it, even if the server doesn't answer.
#[derive(Debug)]
pub(super) struct Connection {
    client: Db,
    _keep_open: oneshot::Sender<()>,
}

impl Connection {
    pub(super) fn is_open(&self) -> bool {
        !self.client.is_closed()
    }

    pub(super) fn client(&self) -> Db {
        self.client.clone()
    }
}
