//! Reads a URL as libpq does: <https://www.postgresql.org/docs/current/libpq-connect.html>.
//!
//! tokio-postgres has a parser, but it lacks the options for certificates. And a mistyped URL can
//! put a part of the password into any field, so this parser refuses what is ambiguous, and its
//! errors repeat no value.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;

use crate::store::StoreError;
use crate::store::postgres::tls::{Mode, Roots, TlsSettings};

const OPTIONS: &str = "application_name, channel_binding, connect_timeout, dbname, host, options, \
                       password, port, sslcert, sslkey, sslmode, sslrootcert, user";

/// What a URL says. `Debug` and `Display` show no password.
pub(super) struct Settings {
    /// Never empty.
    pub(super) servers: Vec<Server>,
    /// Everything but the servers and TLS.
    pub(super) config: Config,
    pub(super) tls: TlsSettings,
    pub(super) connect_timeout: Option<Duration>,
}

pub(super) struct Server {
    /// A name, an IP address, or the folder of a Unix socket.
    pub(super) host: String,
    pub(super) port: u16,
}

/// The parts of a URL that later parts can override.
#[derive(Default)]
struct Draft {
    hosts: Vec<String>,
    ports: Vec<u16>,
    config: Config,
    mode: Option<Mode>,
    roots: Option<Roots>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    connect_timeout: Option<Duration>,
}

type Mistake = String;

impl Settings {
    /// Takes what follows `postgres://`.
    pub(super) fn parse(url: &str) -> Result<Self, StoreError> {
        Draft::read(url).and_then(Draft::finish).map_err(|mistake| {
            StoreError::misconfigured(format!(
                "the PostgreSQL URL {mistake}. Its form is \
                 `postgres://USER:PASSWORD@HOST:PORT/DATABASE?OPTION=VALUE&OPTION=VALUE`"
            ))
        })
    }
}

impl Draft {
    fn read(url: &str) -> Result<Self, Mistake> {
        let (authority, rest) = url.split_at(url.find(['/', '?']).unwrap_or(url.len()));
        if rest.contains('@') {
            return Err("has an `@` after the host. In a password or an option, write `@` as \
                        `%40`, `/` as `%2F` and `?` as `%3F`"
                .into());
        }
        let (login, servers) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (path, options) = rest.split_once('?').unwrap_or((rest, ""));
        let database = path.strip_prefix('/').unwrap_or(path);
        if [user, servers, database].iter().any(|part| part.contains(['=', ' '])) {
            return Err("has a space or `=` before its options, which must follow a `?`".into());
        }

        let mut draft = Self::default();
        draft.config.application_name("flock");
        for server in servers.split(',').filter(|_| !servers.is_empty()) {
            let (host, port) = split_port(server)?;
            draft.hosts.push(decode(host)?);
            draft.ports.push(parse_port(port)?);
        }
        for (key, value) in [("user", user), ("password", password), ("dbname", database)] {
            if !value.is_empty() {
                draft.set(key, &decode(value)?)?;
            }
        }
        draft.read_options(options)?;
        Ok(draft)
    }

    fn read_options(&mut self, options: &str) -> Result<(), Mistake> {
        // After a password, an unknown option may be the rest of that password.
        let has_password = options.to_ascii_lowercase().contains("password=");
        for option in options.split('&').filter(|option| !option.is_empty()) {
            let (key, value) = option.split_once('=').ok_or("has an option without `=`")?;
            if key != "password" && value.to_ascii_lowercase().contains("password=") {
                return Err("has options that aren't separated by `&`".into());
            }
            if !self.set(key, &decode(value)?)? {
                let shown = if has_password { String::new() } else { format!(" `{key}`") };
                return Err(format!("has an unknown option{shown}. Flock knows {OPTIONS}"));
            }
        }
        Ok(())
    }

    /// Returns whether the key is known.
    fn set(&mut self, key: &str, value: &str) -> Result<bool, Mistake> {
        let config = &mut self.config;
        match (key, value) {
            ("user", _) => _ = config.user(value),
            ("password", _) => _ = config.password(value),
            ("dbname", _) => _ = config.dbname(value),
            ("options", _) => _ = config.options(value),
            ("application_name", _) => _ = config.application_name(value),
            ("host", _) => self.hosts = value.split(',').map(Into::into).collect(),
            ("port", _) => {
                self.ports = value.split(',').map(parse_port).collect::<Result<_, _>>()?
            }
            ("connect_timeout", _) => {
                let seconds = value.parse().or(Err("needs whole seconds as `connect_timeout`"))?;
                self.connect_timeout = (seconds > 0).then(|| Duration::from_secs(seconds));
            }
            ("sslmode", _) => self.mode = Some(parse_mode(value)?),
            ("sslrootcert", "system") => self.roots = Some(Roots::System),
            ("sslrootcert", _) => self.roots = Some(Roots::File(value.into())),
            ("sslcert", _) => self.certificate = Some(value.into()),
            ("sslkey", _) => self.key = Some(value.into()),
            ("channel_binding", _) => _ = config.channel_binding(parse_binding(value)?),
            // These ask for what Flock does anyway.
            ("target_session_attrs", "any" | "read-write" | "primary")
            | ("gssencmode", "disable")
            | ("sslnegotiation", "postgres") => {}
            ("target_session_attrs" | "gssencmode" | "sslnegotiation", _) => {
                return Err(format!("has a value of `{key}` that Flock doesn't support"));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn finish(mut self) -> Result<Settings, Mistake> {
        if self.hosts.is_empty() || self.hosts.iter().any(String::is_empty) {
            return Err("has no host".into());
        }
        if let [] | [_] = self.ports[..] {
            self.ports =
                vec![self.ports.pop().map_or_else(|| parse_port(""), Ok)?; self.hosts.len()];
        }
        if self.ports.len() != self.hosts.len() {
            return Err("has different numbers of hosts and ports".into());
        }
        let identity = match (self.certificate, self.key) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (None, None) => None,
            _ => return Err("needs both `sslcert` and `sslkey`, or neither".into()),
        };
        let mode = match (self.mode, &self.roots) {
            (None | Some(Mode::VerifyFull), Some(Roots::System)) => Mode::VerifyFull,
            (Some(_), Some(Roots::System)) => {
                return Err("needs `sslmode=verify-full` with `sslrootcert=system`, because \
                            anybody can get a certificate from a public authority"
                    .into());
            }
            (Some(Mode::VerifyCa | Mode::VerifyFull), None) => {
                return Err("needs `sslrootcert=FILE` or `sslrootcert=system` to verify the \
                            server"
                    .into());
            }
            (mode, _) => mode.unwrap_or(Mode::Prefer),
        };
        // Finds a dead idle connection, and keeps a live one in the tables of firewalls.
        self.config.keepalives_idle(Duration::from_secs(30));
        let servers = self.hosts.into_iter().zip(self.ports);
        Ok(Settings {
            servers: servers.map(|(host, port)| Server { host, port }).collect(),
            config: self.config,
            tls: TlsSettings { mode, roots: self.roots, identity },
            connect_timeout: self.connect_timeout,
        })
    }
}

fn split_port(server: &str) -> Result<(&str, &str), Mistake> {
    let Some(bracketed) = server.strip_prefix('[') else {
        return Ok(server.split_once(':').unwrap_or((server, "")));
    };
    let split = bracketed.split_once("]:").or_else(|| Some((bracketed.strip_suffix(']')?, "")));
    split.ok_or_else(|| "has an IPv6 address that isn't written like `[::1]:5432`".into())
}

fn parse_port(port: &str) -> Result<u16, Mistake> {
    match port.parse() {
        Ok(port @ 1..) => Ok(port),
        _ if port.is_empty() => Ok(5432),
        _ => Err("has a port that isn't a number from 1 to 65535, or lacks `@HOST`".into()),
    }
}

fn parse_mode(mode: &str) -> Result<Mode, Mistake> {
    match mode {
        "disable" => Ok(Mode::Disable),
        "prefer" => Ok(Mode::Prefer),
        "require" => Ok(Mode::Require),
        "verify-ca" => Ok(Mode::VerifyCa),
        "verify-full" => Ok(Mode::VerifyFull),
        _ => Err("needs disable, prefer, require, verify-ca or verify-full as `sslmode`".into()),
    }
}

fn parse_binding(binding: &str) -> Result<ChannelBinding, Mistake> {
    match binding {
        "disable" => Ok(ChannelBinding::Disable),
        "prefer" => Ok(ChannelBinding::Prefer),
        "require" => Ok(ChannelBinding::Require),
        _ => Err("needs disable, prefer or require as `channel_binding`".into()),
    }
}

fn decode(text: &str) -> Result<String, Mistake> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if text.split('%').skip(1).all(is_escape) && !decoded.contains('\0') => {
            Ok(decoded.into())
        }
        _ => Err("has a `%` that doesn't encode a character. Write `%` itself as `%25`".into()),
    }
}

impl Server {
    pub(super) fn is_unix_socket(&self) -> bool {
        self.host.starts_with('/')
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
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}
