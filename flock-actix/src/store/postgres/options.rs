//! The options of a URL under libpq's names, and the `PG*` variables that complete them.

use std::env;
use std::str::FromStr;

use crate::base::collections::SortedMap;

/// What is wrong with a URL. It continues the sentence "the PostgreSQL URL …", and quotes no value, which might be a
/// password.
pub(super) type UrlError = String;

/// Other libraries' names, each with the name that Flock uses.
const ALIASES: [(&str, &str); 9] = [
    ("ssl-mode", "sslmode"),
    ("ssl-root-cert", "sslrootcert"),
    ("ssl-ca", "sslrootcert"),
    ("ssl-cert", "sslcert"),
    ("ssl-key", "sslkey"),
    ("application-name", "application_name"),
    ("ApplicationName", "application_name"),
    ("currentSchema", "schema"),
    ("keepalives_retries", "keepalives_count"),
];

/// These tune another library's pool, cache or encoding. None concerns security or the tables.
const WITHOUT_EFFECT: [&str; 11] = [
    "client_encoding",
    "connection_limit",
    "max_connection_lifetime",
    "max_idle_connection_lifetime",
    "pgbouncer",
    "pool_timeout",
    "socket_timeout",
    "sslcompression",
    "statement-cache-capacity",
    "statement_cache_size",
    "supa",
];

/// These ask for what Flock can't do. Each comes with a remedy.
const UNSUPPORTED: [(&str, &str); 6] = [
    ("requirepeer", "Protect the socket's folder by its permissions"),
    ("service", "Write the service's options into the URL"),
    ("sslcrl", "Flock checks no revocation list, so trust only the server's own certificate"),
    ("sslcrldir", "Flock checks no revocation list, so trust only the server's own certificate"),
    ("sslidentity", "Convert the file to PEM, for `sslcert` and `sslkey`"),
    ("sslpassword", "Give `sslkey` an unencrypted key"),
];

/// libpq's variables, each with its option.
const VARIABLES: [(&str, &str); 28] = [
    ("PGAPPNAME", "application_name"),
    ("PGCHANNELBINDING", "channel_binding"),
    ("PGCONNECT_TIMEOUT", "connect_timeout"),
    ("PGDATABASE", "dbname"),
    ("PGGSSENCMODE", "gssencmode"),
    ("PGHOST", "host"),
    ("PGHOSTADDR", "hostaddr"),
    ("PGLOADBALANCEHOSTS", "load_balance_hosts"),
    ("PGOPTIONS", "options"),
    ("PGPASSFILE", "passfile"),
    ("PGPASSWORD", "password"),
    ("PGPORT", "port"),
    ("PGREQUIREAUTH", "require_auth"),
    ("PGREQUIREPEER", "requirepeer"),
    ("PGREQUIRESSL", "requiressl"),
    ("PGSERVICE", "service"),
    ("PGSSLCERT", "sslcert"),
    ("PGSSLCERTMODE", "sslcertmode"),
    ("PGSSLCRL", "sslcrl"),
    ("PGSSLCRLDIR", "sslcrldir"),
    ("PGSSLKEY", "sslkey"),
    ("PGSSLMAXPROTOCOLVERSION", "ssl_max_protocol_version"),
    ("PGSSLMINPROTOCOLVERSION", "ssl_min_protocol_version"),
    ("PGSSLMODE", "sslmode"),
    ("PGSSLNEGOTIATION", "sslnegotiation"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGSSLSNI", "sslsni"),
    ("PGUSER", "user"),
];

/// The variables that can ask for a safer connection, each with the values that don't.
const PROTECTIONS: [(&str, &[&str]); 8] = [
    ("PGCHANNELBINDING", &["disable", "prefer"]),
    ("PGREQUIREAUTH", &[]),
    ("PGREQUIREPEER", &[]),
    ("PGREQUIRESSL", &["0"]),
    ("PGSSLCRL", &[]),
    ("PGSSLCRLDIR", &[]),
    ("PGSSLMODE", &["disable", "allow", "prefer"]),
    ("PGSSLROOTCERT", &[]),
];

fn asks_for_protection(variable: &str) -> bool {
    let value = env::var(variable).unwrap_or_default().to_ascii_lowercase();
    PROTECTIONS.iter().any(|(name, lax)| *name == variable && !lax.contains(&value.as_str()))
}

/// The code that handles an option removes it from here, and [`finish`](Self::finish) refuses what is left. So no
/// option is skipped by accident.
#[derive(Default)]
pub(super) struct Options {
    /// For each option, the name under which it was given, and its value.
    given: SortedMap<String, (String, String)>,
    /// The variables that are set and not used, by their options.
    ignored: SortedMap<&'static str, &'static str>,
    warnings: Vec<String>,
    /// Whether an error must not name an unknown option.
    pub(super) hides_names: bool,
    pub(super) is_jdbc: bool,
}

impl Options {
    pub(super) fn set(&mut self, name: &str, value: String) -> Result<(), UrlError> {
        let key = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, key)| key);
        let earlier = self.given.insert(key.into(), (name.into(), value.clone()));
        match earlier.filter(|(_, earlier)| *earlier != value) {
            Some((other, _)) if other != name => {
                return Err(format!("has both `{other}` and `{name}`. Remove one"));
            }
            // Either value could be the one that protects the connection, or that names the schema.
            Some(_) if matches!(key, "options" | "sslmode" | "sslrootcert" | "channel_binding") => {
                return Err(format!("repeats `{name}` with different values. Write it once"));
            }
            _ => {}
        }
        Ok(())
    }

    /// A URL without a host takes all that it lacks from the variables, as in libpq. Any other takes
    /// only the password, so that variables for another database can't lead it to other tables.
    pub(super) fn add_variables(&mut self) -> Result<(), UrlError> {
        let has = |key: &str| self.given.get(key).is_some_and(|(_, value)| !value.is_empty());
        let has_host = has("host") || has("hostaddr");
        for (variable, key) in VARIABLES {
            if env::var_os(variable).is_none_or(|value| value.is_empty()) {
                continue;
            }
            match self.given.get(key) {
                None => {
                    self.ignored.insert(key, variable);
                    if !has_host || matches!(key, "password" | "passfile") {
                        self.add_variable(key);
                    }
                }
                Some((name, value)) if value.is_empty() && asks_for_protection(variable) => {
                    return Err(format!(
                        "has an empty `{name}`, so {variable} wouldn't protect its connections. Fill that in"
                    ));
                }
                Some((name, value)) if value.is_empty() => self.warnings.push(format!(
                    "{variable} is ignored, because the URL has an empty `{name}`. Fill that in"
                )),
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Takes this option from its variable, if the URL lacks it.
    pub(super) fn add_variable(&mut self, key: &str) {
        if let Some(variable) = self.ignored.remove(key) {
            let value = env::var_os(variable).unwrap_or_default().to_string_lossy().into_owned();
            self.given.insert(key.into(), (variable.into(), value));
        }
    }

    /// Forgets the variables of options that can't matter for this URL.
    pub(super) fn forget_variables(&mut self, keys: &[&str]) {
        keys.iter().for_each(|key| _ = self.ignored.remove(*key));
    }

    pub(super) fn take(&mut self, key: &str) -> Option<String> {
        self.given.remove(key).map(|(_, value)| value)
    }

    /// An empty value counts as none.
    pub(super) fn take_text(&mut self, key: &str) -> Option<String> {
        self.take(key).filter(|value| !value.is_empty())
    }

    pub(super) fn take_list(&mut self, key: &str) -> Vec<String> {
        self.take_text(key).iter().flat_map(|list| list.split(',')).map(Into::into).collect()
    }

    /// Zero counts as none, as it asks for the default.
    pub(super) fn take_number<T>(&mut self, key: &str) -> Result<Option<T>, UrlError>
    where
        T: FromStr + Default + PartialEq,
    {
        let Some((name, value)) = self.given.remove(key) else { return Ok(None) };
        let number: T = value.parse().map_err(|_| format!("needs a whole number as `{name}`"))?;
        Ok((number != T::default()).then_some(number))
    }

    pub(super) fn take_choice<T: Copy>(
        &mut self,
        key: &str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, UrlError> {
        let Some((name, value)) = self.given.remove(key) else { return Ok(None) };
        let choice = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(&value));
        choice.map(|(_, choice)| Some(*choice)).ok_or_else(|| {
            let words = choices.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(", ");
            format!("has a value of `{name}` that Flock doesn't support. It supports {words}")
        })
    }

    /// Takes sqlx's `options[NAME]=VALUE`, as names and values.
    pub(super) fn take_session_settings(&mut self) -> Vec<(String, String)> {
        let name = |key: &str| Some(key.strip_prefix("options[")?.strip_suffix(']')?.to_owned());
        let settings = self.given.remove_if(|key, _| name(key).is_some());
        settings.filter_map(|(key, (_, value))| Some((name(&key)?, value))).collect()
    }

    pub(super) fn warn(&mut self, warning: &str) {
        self.warnings.push(warning.into());
    }

    /// Refuses the options that nobody has taken, and the unused variables that ask for protection. Returns the
    /// warnings.
    pub(super) fn finish(mut self) -> Result<Vec<String>, UrlError> {
        let ignored = self.given.remove_if(|key, _| WITHOUT_EFFECT.contains(&key.as_str()));
        // Its value may have swallowed an option that asks for security.
        if let Some((name, _)) =
            ignored.map(|(_, option)| option).find(|(_, value)| value.contains('='))
        {
            return Err(format!("has a `=` in the value of `{name}`. Separate options with `&`"));
        }
        for (key, remedy) in UNSUPPORTED {
            if let Some((name, _)) = self.given.remove(key).filter(|(_, value)| !value.is_empty()) {
                return Err(format!("asks for `{name}`, which Flock doesn't support. {remedy}"));
            }
        }
        if let Some(key) = self.given.keys().next() {
            let shown = if self.hides_names { String::new() } else { format!(" `{key}`") };
            return Err(format!("has an unknown option{shown}. Correct it, or remove it"));
        }
        if let Some((key, variable)) =
            self.ignored.iter().find(|(_, name)| asks_for_protection(name))
        {
            let remedy = match UNSUPPORTED.iter().find(|(unsupported, _)| unsupported == key) {
                Some((_, remedy)) => format!("{remedy}, and unset the variable"),
                None => format!("Put `{key}` in the URL"),
            };
            return Err(format!(
                "names a host, so {variable} wouldn't protect its connections. {remedy}"
            ));
        }
        self.warnings.extend(self.ignored.iter().map(|(key, variable)| {
            format!("{variable} is ignored, because the URL names a host. Put `{key}` in the URL")
        }));
        Ok(self.warnings)
    }
}
