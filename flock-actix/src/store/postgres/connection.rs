//! Finds a server that is fit for its purpose, and keeps one connection to it.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_postgres::config::{LoadBalanceHosts, SslMode, SslNegotiation};
use tokio_postgres::{Client, Config};

use crate::base::runtime::tasks;
use crate::store::credentials::Credentials;
use crate::store::postgres::activity::Activity;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::location::StoreLocation;
use crate::store::postgres::login::Logins;
use crate::store::postgres::schema::SchemaContent;
use crate::store::postgres::session::{Db, PreparePolicy, Session};
use crate::store::postgres::settings::{Login, Server, Settings, add_session_setting};
use crate::store::postgres::supply::limit::FreeConnections;
use crate::store::postgres::tls::Connector;
use crate::store::postgres::tls_settings::Mode;
use crate::store::postgres::{access, schema};
use crate::store::{StoreError, StoreErrorKind};

/// How long a connection that was dropped waits for the server, to close in good order.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

const EMPTIED: &str = "Flock's tables were emptied while this nest ran. Start it again. \
    A test suite must stop its nests before it empties the tables";

/// What the connections are used for, which decides which servers are acceptable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The server must accept writes. Only then do its reads see all commits.
    Writing,
    /// A standby or a read-only database will do, too.
    Reading,
}

#[derive(Debug)]
pub(super) struct Dialer {
    settings: Settings,
    purpose: Purpose,
    is_administrator: bool,
    /// The index of the server to try first.
    first: AtomicUsize,
    logins: Logins,
    prepare_policy: Arc<PreparePolicy>,
    /// Where the store was opened. All later connections must lead there.
    pub(super) opened: OnceLock<StoreLocation>,
    /// Counts the open connections: each holds a clone.
    count: Arc<()>,
}

impl Dialer {
    pub(super) fn new(
        url: &str,
        credentials: Credentials,
        purpose: Purpose,
    ) -> Result<Self, StoreError> {
        let settings = Settings::parse(url)?;
        let is_random = settings.config.get_load_balance_hosts() == LoadBalanceHosts::Random;
        let first = if is_random { RandomState::new().hash_one(0) as usize } else { 0 };
        Ok(Self {
            first: AtomicUsize::new(first % settings.servers.len()),
            is_administrator: credentials.is_administrator,
            logins: Logins::new(&settings, credentials),
            prepare_policy: PreparePolicy::new(settings.prepare),
            opened: OnceLock::new(),
            count: Arc::default(),
            settings,
            purpose,
        })
    }

    pub(super) fn connections(&self) -> usize {
        Arc::strong_count(&self.count) - 1
    }

    pub(super) const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Tries each server once. Must run on the runtime that is to drive the connection.
    pub(super) async fn connect(&self) -> Result<Connection, StoreError> {
        let Settings { servers, tls, connect_timeout, .. } = &self.settings;
        // Reads the files for each connection, so that renewed certificates need no restart.
        let connector = tls.connector()?;
        let order = servers.iter().enumerate().cycle().skip(self.first.load(Ordering::Relaxed));
        let mut errors = Vec::new();
        for (index, server) in order.take(servers.len()) {
            let config = self.config(server, self.logins.current(&self.settings, server).await?);
            let error = match timeout(*connect_timeout, self.connect_to(config, &connector)).await {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(failure)) => failure.in_connect(),
                Err(_) => StoreError::unavailable(format!(
                    "{}. If it needs more than {connect_timeout:?} to wake, raise `connect_timeout`",
                    Failure::TimedOut
                )),
            };
            self.first.store((index + 1) % servers.len(), Ordering::Relaxed);
            errors.push(if servers.len() > 1 { error.of(server) } else { error });
        }
        // A wrong setting matters more than an unreachable server, because only a person can fix it.
        let mut kinds = errors.iter().map(StoreError::kind);
        let kind = kinds.find(|kind| *kind != StoreErrorKind::Unavailable);
        let texts: Vec<_> = errors.iter().map(StoreError::to_string).collect();
        Err(StoreError::new(kind.unwrap_or(StoreErrorKind::Unavailable), texts.join("; ")))
    }

    fn config(&self, server: &Server, login: Login) -> Config {
        let mut config = self.settings.config.clone();
        config.host(&server.host).port(server.port).ssl_mode(match self.settings.tls.mode {
            _ if server.is_unix_socket() => SslMode::Disable,
            Mode::Disable => SslMode::Disable,
            Mode::Prefer => SslMode::Prefer,
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => SslMode::Require,
        });
        if self.settings.tls.is_direct {
            config.ssl_negotiation(SslNegotiation::Direct);
        }
        if let Some(address) = server.address {
            config.hostaddr(address);
        }
        if let Some(user) = login.user {
            config.user(user);
        }
        if let Some(password) = login.password {
            config.password(password);
        }
        config
    }

    async fn connect_to(&self, config: Config, tls: &Connector) -> Result<Connection, Failure> {
        let mut with_schema = config.clone();
        if let Some(schema) = &self.settings.schema {
            let quoted = format!("\"{}\"", schema.replace('"', "\"\""));
            add_session_setting(&mut with_schema, "search_path", &quoted);
        }
        let connection = match self.log_in(with_schema, tls).await {
            // The user's own `search_path` may lead to the schema. The check below finds out.
            Err(failure) if failure.is_due_to_options() && self.settings.schema.is_some() => {
                self.log_in(config, tls).await?
            }
            result => result?,
        };
        let Err(failure) = self.check(&connection.client).await else { return Ok(connection) };
        Err(access::explain(&connection.client, &failure).await.map_or(failure, Failure::Store))
    }

    /// Checks each new connection, because the address may lead to another server than before.
    async fn check(&self, db: &Client) -> Result<(), Failure> {
        schema::check_server(db, self.purpose == Purpose::Writing).await?;
        let location = StoreLocation::find(db).await?;
        if let Some(schema) = &self.settings.schema {
            location.check_schema(schema)?;
        }
        if let Some(opened) = self.opened.get() {
            location.check_same(opened)?;
        }
        if location.has_tables {
            access::check_row_security(db).await?;
            // A running nest would take each stored bird for a new one.
            if SchemaContent::find(db).await? == SchemaContent::Emptied
                && self.opened.get().is_some()
            {
                return Err(StoreError::misconfigured(EMPTIED).into());
            }
        }
        Ok(())
    }

    async fn log_in(&self, mut config: Config, tls: &Connector) -> Result<Connection, Failure> {
        let may_fall_back =
            config.get_ssl_mode() == SslMode::Prefer && self.settings.tls.roots.is_none();
        let (client, driver) = match config.connect(tls.clone()).await.map_err(Failure::from) {
            // As libpq does. If that fails, too, the first error says more.
            Err(failure) if may_fall_back && failure.may_be_due_to_tls() => {
                config.ssl_mode(SslMode::Disable).connect(tls.clone()).await.or(Err(failure))?
            }
            result => result?,
        };

        let ((keep_open, dropped), activity) = (oneshot::channel(), Activity::new());
        let driver = activity.clone().watch(driver);
        tasks::spawn(async move {
            tokio::select! {
                // The driver ends by itself once the client is gone and the server has answered.
                _ = driver => {}
                () = async { _ = dropped.await; sleep(CLOSE_LIMIT).await } => {}
            }
        });
        let session =
            Session::new(client, self.prepare_policy.clone(), self.is_administrator).await?;
        Ok(Connection {
            free_connections: FreeConnections::find(&session).await?,
            client: Arc::new(session),
            activity,
            _keep_open: keep_open,
            _count: self.count.clone(),
        })
    }
}

/// Dropping a connection closes it, even if the server doesn't answer.
#[derive(Debug)]
pub(super) struct Connection {
    client: Db,
    pub(super) activity: Activity,
    /// How many more connections the server would accept, as of this one's login.
    pub(super) free_connections: FreeConnections,
    _keep_open: oneshot::Sender<()>,
    _count: Arc<()>,
}

impl Connection {
    pub(super) fn is_open(&self) -> bool {
        !self.client.is_closed()
    }

    pub(super) fn client(&self) -> Db {
        self.client.clone()
    }
}
