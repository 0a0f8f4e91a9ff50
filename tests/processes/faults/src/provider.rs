//! The provider of jobs, as a server in the test's process. A request is a line with a key.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Result, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::thread;

use flock_workloads::provider::{self, Answer, Records};
use flock_workloads::purchases::Seen;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::nest::lock;

type Keys = Mutex<Records>;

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
        lock(&self.keys).0.clone()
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
    let (answer, delay) = lock(&keys).serve(key, dice);
    thread::sleep(delay);
    stream.write_all(answer.as_bytes())
}

/// A nest's way to the server at this address.
pub(crate) struct Client(pub(crate) SocketAddr);

impl provider::Provider for Client {
    fn request<'a>(&'a self, key: &'a str) -> Answer<'a> {
        Box::pin(async move {
            let mut stream = tokio::net::TcpStream::connect(self.0).await?;
            stream.write_all(format!("{key}\n").as_bytes()).await?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await?;
            Ok(answer)
        })
    }
}
