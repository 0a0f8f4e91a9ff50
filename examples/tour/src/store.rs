//! The store in which the tour's birds save their positions in the price stream: one file, shared
//! by all nests on this machine. A real service would use its database instead.
//!
//! Each process accesses the file on a dedicated thread, so that birds never block. That thread
//! handles requests in batches, and locks the file once per batch.

mod file;

use std::path::{Path, PathBuf};
use std::sync::{OnceLock, mpsc};

use anyhow::Context as _;
use tokio::sync::oneshot;

use file::PositionFile;

/// Maximum number of requests in one batch. It limits how long other processes wait for the lock.
const BATCH: usize = 512;

static STORE: OnceLock<Store> = OnceLock::new();

/// A handle to the thread that owns the file. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Store {
    asks: mpsc::Sender<Ask>,
}

/// A position couldn't be read or saved. After a failed save, the store contains either the old or
/// the new position.
#[derive(Clone, Debug)]
pub struct StoreError(String);

impl std::fmt::Display for StoreError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the store failed: {}", self.0)
    }
}

impl std::error::Error for StoreError {}

enum Ask {
    Load { ticker: String, answer: oneshot::Sender<Result<u64, StoreError>> },
    Save { ticker: String, position: u64, answer: oneshot::Sender<Result<(), StoreError>> },
}

impl Store {
    /// Opens the file, and creates it if it doesn't exist.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let file = PositionFile::open(path)
            .with_context(|| format!("cannot open the store {}", path.display()))?;
        let (asks, inbox) = mpsc::channel();
        std::thread::Builder::new()
            .name("store".into())
            .spawn(move || serve(file, &inbox))
            .context("cannot start the store's thread")?;
        Ok(Self { asks })
    }

    /// Opens the file for all birds of this process, which get it from [`Store::here`].
    pub fn open_here(path: &Path) -> anyhow::Result<()> {
        let store = Self::open(path)?;
        STORE.set(store).map_err(|_| anyhow::anyhow!("this process has already opened a store"))
    }

    /// Returns this process's store. It lives in a static because an open file can't be passed in a
    /// bird's arguments, which are sent to other nests.
    pub fn here() -> anyhow::Result<Self> {
        STORE.get().cloned().context("this process hasn't opened a store")
    }

    /// The saved position of a ticker; 0 if it has never saved one.
    pub async fn load(&self, ticker: &str) -> Result<u64, StoreError> {
        let (answer, loaded) = oneshot::channel();
        self.ask(Ask::Load { ticker: ticker.into(), answer })?;
        loaded.await.unwrap_or_else(|_| Err(gone()))
    }

    /// Saves a position. Once the future resolves to `Ok`, every process can read it.
    ///
    /// The request is queued when this function is called, not when the future is first polled. So
    /// positions are saved in the order of the calls.
    pub fn save(
        &self,
        ticker: &str,
        position: u64,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (answer, saved) = oneshot::channel();
        let asked = self.ask(Ask::Save { ticker: ticker.into(), position, answer });
        async move {
            asked?;
            saved.await.unwrap_or_else(|_| Err(gone()))
        }
    }

    fn ask(&self, ask: Ask) -> Result<(), StoreError> {
        self.asks.send(ask).map_err(|_| gone())
    }
}

/// The default path of the file. It is the same for all nests on one machine.
pub fn default_path() -> PathBuf {
    std::env::temp_dir().join("flock-tickers.txt")
}

fn gone() -> StoreError {
    StoreError("its thread has ended".into())
}

fn serve(mut file: PositionFile, inbox: &mpsc::Receiver<Ask>) {
    while let Ok(first) = inbox.recv() {
        let mut batch = vec![first];
        batch.extend(inbox.try_iter().take(BATCH - 1));
        serve_batch(&mut file, batch);
    }
}

/// Executes all requests before replying, so that a position is only acknowledged once it is
/// stored.
fn serve_batch(file: &mut PositionFile, batch: Vec<Ask>) {
    let done = execute(file, &batch).map_err(|e| StoreError(format!("{e:#}")));
    for (at, ask) in batch.into_iter().enumerate() {
        // Sending fails if the caller has stopped waiting, which is fine.
        let _ = match (ask, &done) {
            (Ask::Load { answer, .. }, Ok(loaded)) => {
                answer.send(Ok(loaded.get(at).copied().unwrap_or(0))).is_ok()
            }
            (Ask::Save { answer, .. }, Ok(_)) => answer.send(Ok(())).is_ok(),
            (Ask::Load { answer, .. }, Err(e)) => answer.send(Err(e.clone())).is_ok(),
            (Ask::Save { answer, .. }, Err(e)) => answer.send(Err(e.clone())).is_ok(),
        };
    }
}

/// Returns one position for each request.
fn execute(file: &mut PositionFile, batch: &[Ask]) -> anyhow::Result<Vec<u64>> {
    let mut file = file.lock()?;
    let positions = batch.iter().map(|ask| match ask {
        Ask::Load { ticker, .. } => file.load(ticker),
        Ask::Save { ticker, position, .. } => file.save(ticker, *position).map(|()| *position),
    });
    positions.collect()
}
