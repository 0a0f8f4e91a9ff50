//! Finds the user and the password for a new connection. Both may change while a nest runs.

use std::fmt;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::timeout;

use crate::base::runtime::lock;
use crate::base::runtime::text_file;
use crate::store::StoreError;
use crate::store::credentials::Credentials;
use crate::store::postgres::settings::{DEFAULT_SOCKET, Login, Server, Settings};

/// How long the user's callback may take.
const CALLBACK_LIMIT: Duration = Duration::from_secs(10);

const MAX_PASSFILE_BYTES: u64 = 64 << 10;

pub(super) struct Logins {
    credentials: Credentials,
    /// The login in the last URL that could be used.
    latest: Mutex<Login>,
    has_warned: AtomicBool,
}

impl Logins {
    pub(super) fn new(settings: &Settings, credentials: Credentials) -> Self {
        Self { credentials, latest: Mutex::new(settings.login.clone()), has_warned: false.into() }
    }

    /// The password comes from the callback, or else from the URL, or else from `passfile`.
    pub(super) async fn current(
        &self,
        settings: &Settings,
        server: &Server,
    ) -> Result<Login, StoreError> {
        // The old login may still be valid, and a file may be gone because it has been read.
        let failure = self.read_url(settings).err();
        if !self.has_warned.swap(failure.is_some(), Ordering::Relaxed)
            && let Some(why) = failure
        {
            tracing::warn!(
                "{settings}: the last login is kept, as the URL's file is unusable: {why}"
            );
        }
        let mut login = lock(&self.latest).clone();
        if let Some(callback) = &self.credentials.password {
            let late = |_| Err(anyhow::anyhow!("it took more than {CALLBACK_LIMIT:?}"));
            let password = timeout(CALLBACK_LIMIT, callback()).await.unwrap_or_else(late);
            login.password = Some(password.map_err(|why| {
                StoreError::unavailable(format!(
                    "the callback for the password has failed: {why:#}"
                ))
            })?);
        } else if let (None, Some(path)) = (&login.password, &settings.passfile) {
            let user = login.user.as_deref().unwrap_or_default();
            let host = if server.host == DEFAULT_SOCKET { "localhost" } else { &server.host };
            let database = settings.config.get_dbname().unwrap_or(user);
            // As in libpq, this is no error: the server may need no password.
            match look_up(path, [host, &server.port.to_string(), database, user]) {
                Ok(password) => login.password = password,
                Err(why) => tracing::warn!("{settings}: the `passfile` is ignored: {why}"),
            }
        }
        Ok(login)
    }

    fn read_url(&self, settings: &Settings) -> Result<(), String> {
        let Some(read) = &self.credentials.url else { return Ok(()) };
        let new = Settings::parse(&read()?).map_err(|error| error.to_string())?;
        if new.servers != settings.servers
            || new.config.get_dbname() != settings.config.get_dbname()
        {
            return Err("it names another server or database. Restart the nest to use that".into());
        }
        if new.tls != settings.tls
            || new.config.get_channel_binding() != settings.config.get_channel_binding()
            || new.schema != settings.schema
        {
            return Err("it has other options for security, or another schema. Restart the nest to use them".into());
        }
        *lock(&self.latest) = new.login;
        Ok(())
    }
}

impl fmt::Debug for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logins").finish_non_exhaustive()
    }
}

/// Returns the password in the first line `HOST:PORT:DATABASE:USER:PASSWORD` that matches:
/// <https://www.postgresql.org/docs/current/libpq-pgpass.html>.
fn look_up(path: &Path, wanted: [&str; 4]) -> Result<Option<String>, String> {
    let bytes = text_file::read_secret(path, MAX_PASSFILE_BYTES)
        .map_err(|why| why.to_string())?
        .map_err(|mode| format!("it is open to others (mode {mode:o}): `chmod 600` it"))?;
    if bytes.len() as u64 > MAX_PASSFILE_BYTES {
        return Err("it is longer than 64 KiB".into());
    }
    let text = str::from_utf8(&bytes).or(Err("it isn't UTF-8"))?;
    let lines = text.trim_start_matches('\u{feff}').lines().map(fields);
    let mut matches = lines.filter(|line| line.iter().zip(wanted).all(|(a, b)| a == "*" || a == b));
    Ok(matches.find_map(|line| line.into_iter().nth(wanted.len())))
}

fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut field, mut chars) = (Vec::new(), String::new(), line.chars());
    while let Some(c) = chars.next() {
        match c {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.push(chars.next().unwrap_or(c)),
            _ => field.push(c),
        }
    }
    fields.push(field);
    fields
}
