//! A service in the test's process, which jobs call. It records each request, has one effect for each key,
//! and often fails before or after that.
//!
//! A request is a line with a key. The answer is a receipt, `declined`, or nothing.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Result, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};

use crate::nest::lock;
use crate::purchases::Seen;

/// The longest time before an answer. So each fault of a nest meets attempts that run.
const SLOWEST_MS: u64 = 400;

type Keys = Mutex<BTreeMap<String, Seen>>;

pub(crate) struct Provider {
    pub(crate) address: SocketAddr,
    keys: Arc<Keys>,
}

impl Provider {
    pub(crate) fn start(seed: u64) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let (address, keys) = (listener.local_addr()?, Arc::<Keys>::default());
        let (shared, mut random) = (Arc::downgrade(&keys), Xoshiro256PlusPlus::seed_from_u64(seed));
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| shared.strong_count() > 0) {
                let (keys, dice) = (shared.clone(), random.random());
                // An error means that the nest has died, or has given the attempt up.
                thread::spawn(move || drop(serve(stream, &keys, dice)));
            }
        });
        Ok(Self { address, keys })
    }

    pub(crate) fn seen(&self) -> BTreeMap<String, Seen> {
        lock(&self.keys).clone()
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.keys = Arc::default();
        // Makes the listener look at the keys, and end.
        drop(TcpStream::connect(self.address));
    }
}

fn serve(mut stream: TcpStream, keys: &Weak<Keys>, dice: u64) -> Result<()> {
    let mut line = String::new();
    BufReader::new(&stream).read_line(&mut line)?;
    let Some((key, keys)) = line.strip_suffix('\n').zip(keys.upgrade()) else { return Ok(()) };
    let answer = {
        let mut keys = lock(&keys);
        let seen = keys.entry(key.into()).or_default();
        seen.requests += 1;
        match dice % 5 {
            // The key decides, so that no other request with it has an effect.
            _ if key.starts_with('0') => "declined".into(),
            0 => String::new(),
            1 => {
                seen.receipt.get_or_insert(dice);
                String::new()
            }
            _ => seen.receipt.get_or_insert(dice).to_string(),
        }
    };
    thread::sleep(Duration::from_millis(dice / 5 % SLOWEST_MS));
    stream.write_all(answer.as_bytes())
}
