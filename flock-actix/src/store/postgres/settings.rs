//! What the options of a URL mean. Those for TLS are in `tls_settings`.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, LoadBalanceHosts};

use crate::store::StoreError;
use crate::store::postgres::options::{Options, UrlError};
use crate::store::postgres::supply::wait_queue::MIN_CONNECTIONS;
use crate::store::postgres::tls_settings::TlsSettings;
use crate::store::postgres::url;

/// Where the system's packages of PostgreSQL put the socket.
pub(super) const DEFAULT_SOCKET: &str =
    if cfg!(target_os = "linux") { "/var/run/postgresql" } else { "/tmp" };

/// The default wait for a server. It is shorter than an operation's time limit, so that the operation gets the error.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// The default wait for one of several servers, which leaves an operation time for the next.
const CONNECT_TIMEOUT_OF_SEVERAL: Duration = Duration::from_secs(2);

const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(600);

/// Finds a dead idle connection, and keeps a live one in the tables of firewalls.
const KEEPALIVES_IDLE: Duration = Duration::from_secs(30);

/// What a URL says. `Debug` and `Display` show no password.
pub(super) struct Settings {
    /// Never empty.
    pub(super) servers: Vec<Server>,
    /// Everything that has no field of its own.
    pub(super) config: Config,
    pub(super) login: Login,
    pub(super) passfile: Option<PathBuf>,
    pub(super) schema: Option<String>,
    pub(super) tls: TlsSettings,
    /// The wait for each server.
    pub(super) connect_timeout: Duration,
    pub(super) max_connections: usize,
    pub(super) prepare: Prepare,
    /// What was ignored, and may have been meant for Flock.
    pub(super) warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Prepare {
    IfDirect,
    Always,
    Never,
}

#[derive(PartialEq, Eq)]
pub(super) struct Server {
    /// A name, an IP address, or the folder of a Unix socket.
    pub(super) host: String,
    /// What to dial instead of looking up the host.
    pub(super) address: Option<IpAddr>,
    pub(super) port: u16,
}

#[derive(Clone)]
pub(super) struct Login {
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
}

impl Settings {
    pub(super) fn parse(url: &str) -> Result<Self, StoreError> {
        url::read(url).and_then(Self::of).map_err(|mistake| {
            StoreError::misconfigured(format!(
                "the PostgreSQL URL {mistake}. Its form is \
                 `postgres://USER:PASSWORD@HOST:PORT/DATABASE?sslmode=verify-full&OPTION=VALUE`"
            ))
        })
    }

    fn of(mut options: Options) -> Result<Self, UrlError> {
        options.add_variables()?;
        let mut config = Config::new();
        set_session(&mut config, &mut options);
        set_socket(&mut config, &mut options)?;
        set_authentication(&mut config, &mut options)?;
        let servers = servers(&mut options, config.get_dbname().is_some())?;
        let default = if servers.len() > 1 { CONNECT_TIMEOUT_OF_SEVERAL } else { CONNECT_TIMEOUT };
        let timeout = options.take_number("connect_timeout")?.map_or(default, Duration::from_secs);
        Ok(Self {
            servers,
            config,
            login: Login { user: options.take_text("user"), password: options.take("password") },
            passfile: options.take_text("passfile").map(Into::into),
            schema: options.take_text("schema"),
            tls: TlsSettings::take(&mut options)?,
            connect_timeout: timeout.min(MAX_CONNECT_TIMEOUT),
            max_connections: max_connections(&mut options)?,
            prepare: prepare(&mut options)?,
            warnings: options.finish()?,
        })
    }
}

fn max_connections(options: &mut Options) -> Result<usize, UrlError> {
    match options.take_number("max_connections")? {
        Some(..MIN_CONNECTIONS) => {
            Err(format!("needs at least {MIN_CONNECTIONS} as `max_connections`"))
        }
        most => Ok(most.unwrap_or(usize::MAX)),
    }
}

fn prepare(options: &mut Options) -> Result<Prepare, UrlError> {
    let choices =
        [("auto", Prepare::IfDirect), ("always", Prepare::Always), ("never", Prepare::Never)];
    Ok(options.take_choice("prepare", &choices)?.unwrap_or(Prepare::IfDirect))
}

fn set_session(config: &mut Config, options: &mut Options) {
    if let Some(database) = options.take_text("dbname") {
        config.dbname(database);
    }
    let name = options.take("application_name").or(options.take("fallback_application_name"));
    config.application_name(name.as_deref().unwrap_or("flock"));
    if let Some(arguments) = options.take_text("options") {
        config.options(arguments);
    }
    for (name, value) in options.take_session_settings() {
        add_session_setting(config, &name, &value);
    }
}

pub(super) fn add_session_setting(config: &mut Config, name: &str, value: &str) {
    let mut arguments = format!("{} -c ", config.get_options().unwrap_or_default());
    for c in format!("{name}={value}").chars() {
        arguments.extend((c == '\\' || c.is_whitespace()).then_some('\\'));
        arguments.push(c);
    }
    config.options(arguments.trim_start());
}

fn set_socket(config: &mut Config, options: &mut Options) -> Result<(), UrlError> {
    let keepalives = options.take_choice("keepalives", &[("0", false), ("1", true)])?;
    let idle = options.take_number("keepalives_idle")?.map(Duration::from_secs);
    config.keepalives(keepalives.unwrap_or(true)).keepalives_idle(idle.unwrap_or(KEEPALIVES_IDLE));
    if let Some(seconds) = options.take_number("keepalives_interval")? {
        config.keepalives_interval(Duration::from_secs(seconds));
    }
    if let Some(count) = options.take_number("keepalives_count")? {
        config.keepalives_retries(count);
    }
    if let Some(millis) = options.take_number("tcp_user_timeout")? {
        config.tcp_user_timeout(Duration::from_millis(millis));
    }
    let orders = [("disable", LoadBalanceHosts::Disable), ("random", LoadBalanceHosts::Random)];
    if let Some(order) = options.take_choice("load_balance_hosts", &orders)? {
        config.load_balance_hosts(order);
    }
    // These values allow what Flock does anyway.
    options
        .take_choice("target_session_attrs", &[("any", ()), ("read-write", ()), ("primary", ())])?;
    options.take_choice("gssencmode", &[("disable", ()), ("prefer", ())])?;
    Ok(())
}

fn set_authentication(config: &mut Config, options: &mut Options) -> Result<(), UrlError> {
    use ChannelBinding::{Disable, Prefer, Require};
    let choices = [("disable", Disable), ("prefer", Prefer), ("require", Require)];
    let binding = options.take_choice("channel_binding", &choices)?.unwrap_or(Prefer);
    config.channel_binding(binding);
    // Channel binding is the only way to keep tokio-postgres from answering a weaker method.
    let methods = options.take_list("require_auth");
    if methods.is_empty()
        || (binding == Require && methods.iter().any(|method| method == "scram-sha-256"))
    {
        return Ok(());
    }
    Err("has a `require_auth` that Flock can't enforce. Write \
         `require_auth=scram-sha-256&channel_binding=require`"
        .into())
}

fn servers(options: &mut Options, has_database: bool) -> Result<Vec<Server>, UrlError> {
    let (mut hosts, addresses) = (options.take_list("host"), options.take_list("hostaddr"));
    let ports = options.take_list("port");
    if hosts.is_empty() {
        hosts.clone_from(&addresses);
    }
    // Without a database, too, the URL is more likely a template whose variables were empty.
    if hosts.is_empty() && has_database {
        hosts.push(DEFAULT_SOCKET.into());
    }
    if hosts.is_empty() || hosts.iter().any(String::is_empty) {
        return Err("has no host".into());
    }
    // A host is logged and looked up, so it must not hold a password.
    if hosts.iter().any(|host| !host.starts_with('/') && host.contains(['@', ';', '='])) {
        return Err(
            "has `@`, `;` or `=` in a host. Separate the pairs of `KEY=VALUE` with spaces".into()
        );
    }
    if ports.len() > 1 && ports.len() != hosts.len() {
        return Err("has different numbers of hosts and ports".into());
    }
    if !addresses.is_empty() && addresses.len() != hosts.len() {
        return Err("needs one `hostaddr` for each host".into());
    }
    let server = |(n, host): (usize, String)| -> Result<Server, UrlError> {
        let address =
            addresses.get(n).filter(|text| !text.is_empty()).map(|text| text.parse::<IpAddr>());
        let address = address.transpose().or(Err("needs an IP address as `hostaddr`"))?;
        let port = parse_port(ports.get(n).or(ports.first()).map_or("", String::as_str))?;
        Ok(Server { host, address, port })
    };
    hosts.into_iter().enumerate().map(server).collect()
}

fn parse_port(port: &str) -> Result<u16, UrlError> {
    match port.parse() {
        Ok(port @ 1..) => Ok(port),
        _ if port.is_empty() => Ok(5432),
        _ => Err("has a port that isn't a number from 1 to 65535, or lacks `@HOST`".into()),
    }
}

impl Server {
    pub(super) fn is_unix_socket(&self) -> bool {
        self.host.starts_with('/') && self.address.is_none()
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers: Vec<_> = self.servers.iter().map(Server::to_string).collect();
        write!(f, "PostgreSQL at {}", servers.join(","))
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}
