//! Resolves host names.
//!
//! The operating system's resolver may block its thread for many seconds. Each lookup gets its own
//! thread, because a `spawn_blocking` task would delay the tokio runtime's shutdown.

use std::fmt;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::base::collections::{SortedMap, SortedSet};
use crate::base::runtime::lock;

#[derive(Clone)]
pub(crate) struct Resolver {
    lookup: Arc<Lookup>,
    /// The lookups in progress, each with the callers that wait for it. Concurrent lookups of one
    /// name are merged, so a resolver that hangs occupies only one thread per name.
    waiting: Arc<Mutex<SortedMap<String, Vec<oneshot::Sender<Found>>>>>,
}

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// The error is stored as kind and text, because each caller needs a copy and an [`io::Error`]
/// can't be cloned.
type Found = Result<Vec<SocketAddr>, (io::ErrorKind, String)>;

impl Default for Resolver {
    fn default() -> Self {
        Self::new(look_up)
    }
}

impl Resolver {
    pub(crate) fn new(
        lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        Self { lookup: Arc::new(lookup), waiting: Arc::default() }
    }

    /// Returns all addresses in the resolver's order, without duplicates.
    pub(super) async fn resolve(
        &self,
        address: &str,
        time_limit: Duration,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = address.parse() {
            return Ok(vec![address]);
        }
        let found = tokio::time::timeout(time_limit, self.ask(address)?).await;
        let late = || io::Error::new(io::ErrorKind::TimedOut, "the name server doesn't answer");
        let found = found.map_err(|_| late())?.map_err(io::Error::other)?;
        let mut found = found.map_err(|(kind, why)| io::Error::new(kind, why))?;
        let mut seen = SortedSet::new();
        found.retain(|address| seen.insert(*address));
        Ok(found)
    }

    fn ask(&self, address: &str) -> io::Result<oneshot::Receiver<Found>> {
        let (answer, answered) = oneshot::channel();
        let mut waiting = lock(&self.waiting);
        if let Some(others) = waiting.get_mut(address) {
            others.retain(|other| !other.is_closed());
            others.push(answer);
            return Ok(answered);
        }
        let (resolver, name) = (self.clone(), address.to_owned());
        std::thread::Builder::new().name("flock names".into()).spawn(move || {
            let found = (resolver.lookup)(&name).map_err(|e| (e.kind(), e.to_string()));
            for answer in lock(&resolver.waiting).remove(&name).unwrap_or_default() {
                // Ignore the error: it only means that the caller has timed out.
                let _ = answer.send(found.clone());
            }
        })?;
        waiting.insert(address.to_owned(), vec![answer]);
        Ok(answered)
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver(..)")
    }
}

/// Asks the operating system's resolver. The host may be an IPv6 address with a scope
/// (`[fe80::1%eth0]:7101`).
fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let Some((host, port)) = parts else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the address isn't `host:port`"));
    };
    let in_brackets = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host: &str = in_brackets.unwrap_or(host);
    Ok((host, port).to_socket_addrs()?.collect())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use crate::base::runtime::sockets::dns::*;

    const LONG: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn addresses_need_no_lookup_and_duplicates_are_removed() {
        let [one, two] = ["127.0.0.1:7", "[::1]:7"].map(|at| at.parse::<SocketAddr>().unwrap());
        let names = Resolver::new(move |name| match name {
            "flock:7" => Ok(vec![one, two, one]),
            other => panic!("unexpected lookup of {other}"),
        });
        assert_eq!(names.resolve("127.0.0.1:7", LONG).await.unwrap(), [one]);
        assert_eq!(names.resolve("flock:7", LONG).await.unwrap(), [one, two]);
    }

    #[tokio::test]
    async fn a_lookup_that_hangs_occupies_one_thread_and_times_out() {
        let (release, released) = mpsc::channel::<()>();
        let (released, count) = (Mutex::new(released), Arc::new(AtomicUsize::new(0)));
        let counted = count.clone();
        let names = Resolver::new(move |_| {
            counted.fetch_add(1, Ordering::SeqCst);
            let _ = lock(&released).recv();
            Ok(Vec::new())
        });
        for _ in 0..3 {
            let error = names.resolve("flock:7", Duration::from_millis(5)).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        }
        let last = names.ask("flock:7").unwrap();
        drop(release);
        assert_eq!(last.await.unwrap(), Ok(Vec::new()));
        assert_eq!(count.load(Ordering::SeqCst), 1);
    }

    #[test]
    fn a_scoped_ipv6_address_is_read_with_its_scope() {
        assert!(look_up("[fe80::1%no-such-interface]:7").is_err());
        #[cfg(target_os = "linux")]
        {
            let found = look_up("[fe80::1%lo]:7").unwrap();
            assert!(matches!(found[..], [SocketAddr::V6(v6)] if v6.scope_id() > 0), "{found:?}");
        }
    }
}
