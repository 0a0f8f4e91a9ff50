//! A proxy that records the traffic sent to a nest, for use in replay attacks.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread;

/// Maximum number of bytes to record per connection.
const KEPT: usize = 64 << 10;

/// Number of connections that are recorded.
const CONNECTIONS: usize = 64;

/// For each connection, the first bytes that the client sent.
type Overheard = Arc<Mutex<Vec<Vec<u8>>>>;

/// A recording proxy in front of a nest. The nest advertises the proxy's address as its own. The
/// proxy runs until the process ends.
#[derive(Debug)]
pub(super) struct Relay {
    address: String,
    target: Arc<OnceLock<String>>,
    overheard: Overheard,
    ports: Arc<Mutex<Vec<u16>>>,
}

impl Relay {
    pub(super) fn new() -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?.to_string();
        let (target, overheard) = (Arc::<OnceLock<String>>::default(), Overheard::default());
        let (to, heard) = (Arc::clone(&target), Arc::clone(&overheard));
        let ports = Arc::new(Mutex::new(vec![listener.local_addr()?.port()]));
        let used = Arc::clone(&ports);
        thread::spawn(move || {
            for caller in listener.incoming().map_while(Result::ok) {
                // Connections that arrive before the target is set are closed.
                if let Some(nest) = to.get().and_then(|to| TcpStream::connect(to).ok()) {
                    let port = nest.local_addr().map(|address| address.port());
                    used.lock().unwrap_or_else(PoisonError::into_inner).extend(port);
                    // If this fails, the connection is closed.
                    let _ = join(&caller, &nest, &heard);
                }
            }
        });
        Ok(Self { address, target, overheard, ports })
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// The port on which the proxy listens, and those from which it has connected.
    pub(super) fn ports(&self) -> Vec<u16> {
        self.ports.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn lead_to(&self, target: &str) {
        // This can't fail, because the target is set only once.
        let _ = self.target.set(target.to_owned());
    }

    /// The bytes recorded so far, for each connection.
    pub(super) fn overheard(&self) -> Vec<Vec<u8>> {
        self.overheard.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn join(caller: &TcpStream, nest: &TcpStream, overheard: &Overheard) -> io::Result<()> {
    caller.set_nodelay(true)?;
    nest.set_nodelay(true)?;
    let number = {
        let mut all = overheard.lock().unwrap_or_else(PoisonError::into_inner);
        all.push(Vec::new());
        all.len() - 1
    };
    let kept = (number < CONNECTIONS).then(|| (number, Arc::clone(overheard)));
    let (there, back) =
        ((caller.try_clone()?, nest.try_clone()?), (nest.try_clone()?, caller.try_clone()?));
    thread::spawn(move || pass_on(there, kept));
    thread::spawn(move || pass_on(back, None));
    Ok(())
}

fn pass_on((mut from, mut to): (TcpStream, TcpStream), kept: Option<(usize, Overheard)>) {
    let mut room = vec![0; 64 << 10];
    while let Ok(length @ 1..) = from.read(&mut room) {
        let bytes = room.get(..length).unwrap_or_default();
        if let Some((number, overheard)) = &kept {
            let mut all = overheard.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(so_far) = all.get_mut(*number) {
                let free = KEPT.saturating_sub(so_far.len());
                so_far.extend(bytes.iter().take(free));
            }
        }
        if to.write_all(bytes).is_err() {
            break;
        }
    }
    // Either end may be closed already.
    let _ = to.shutdown(Shutdown::Write);
    let _ = from.shutdown(Shutdown::Read);
}
