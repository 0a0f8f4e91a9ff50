//! A thread that runs jobs on one connection.
//!
//! The writers of all nests take turns by a file lock. SQLite's own lock would do for correctness,
//! but a process waits for it by sleeping and trying again, so a busy nest can starve the others
//! for seconds. The wait for a file lock has no time limit. So a job stays in the queue until the
//! thread has the lock, and a caller that gives up takes its job back.

use std::any::Any;
use std::collections::VecDeque;
use std::fs::File;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, thread};

use rusqlite::Connection;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::base::runtime::lock;
use crate::store::sql::OPERATION_LIMIT;
use crate::store::sqlite::database::{Database, Flush, Role};
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::location::{Location, io_failure};
use crate::store::{StoreError, StoreErrorKind, StoreFuture};

/// How long dropping a worker waits for its connection to close. With this wait, a program that
/// ends normally leaves all data in the one file.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

/// What a query returns. Its type is erased, so that the code around the queries is compiled once.
type Answer = Box<dyn Any + Send>;

type Query = Box<dyn FnOnce(&Connection) -> Result<Answer, Failure> + Send>;

type Caller = oneshot::Sender<Result<Answer, StoreError>>;

enum Job {
    Transact(Flush, Query),
    Checkpoint,
}

pub(super) struct Worker(Arc<Shared>);

struct Shared {
    location: Location,
    role: Role,
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    /// One job for each future that waits.
    jobs: VecDeque<(u64, Job, Caller)>,
    last_id: u64,
    waits_for_lock: bool,
    is_closed: bool,
    has_ended: bool,
}

impl Worker {
    pub(super) fn spawn(location: Location, role: Role) -> Result<Self, StoreError> {
        let shared =
            Arc::new(Shared { location, role, queue: Mutex::default(), changed: Condvar::new() });
        let worker = Self(shared.clone());
        let name = match role {
            Role::Reader => "flock-db-read",
            Role::Writer => "flock-db-write",
        };
        let thread = thread::Builder::new().name(name.into()).spawn(move || {
            shared.serve();
            lock(&shared.queue).has_ended = true;
            shared.changed.notify_all();
        });
        thread.map(|_| worker).map_err(|why| io_failure("start a thread for SQLite", &why))
    }

    /// Runs `query` in one transaction.
    pub(super) fn run<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, Failure> + Send + 'static,
    ) -> StoreFuture<'_, T> {
        self.run_longer(Duration::ZERO, query)
    }

    /// Like [`Self::run`], for a query that may take longer once it has begun.
    pub(super) fn run_longer<T: Send + 'static>(
        &self,
        longer: Duration,
        query: impl FnOnce(&Connection) -> Result<T, Failure> + Send + 'static,
    ) -> StoreFuture<'_, T> {
        self.submit(longer, Job::Transact(Flush::Now, Box::new(|db| Ok(Box::new(query(db)?)))))
    }

    /// Like [`Self::run`], but a power failure may undo it: see [`Flush::Later`].
    pub(super) fn run_without_sync<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, Failure> + Send + 'static,
    ) -> StoreFuture<'_, T> {
        let job = Job::Transact(Flush::Later, Box::new(|db| Ok(Box::new(query(db)?))));
        self.submit(Duration::ZERO, job)
    }

    pub(super) fn checkpoint(&self) -> StoreFuture<'_, ()> {
        self.submit(Duration::ZERO, Job::Checkpoint)
    }

    fn submit<T: 'static>(&self, longer: Duration, job: Job) -> StoreFuture<'_, T> {
        Box::pin(async move {
            let answer = self.run_in_time(longer, job).await?;
            Ok(*answer.downcast().expect("an answer has the type that its job returns"))
        })
    }

    async fn run_in_time(&self, longer: Duration, job: Job) -> Result<Answer, StoreError> {
        let (caller, mut result) = oneshot::channel();
        let ticket = self.0.push(job, caller);
        let result = match timeout(OPERATION_LIMIT, &mut result).await {
            Ok(result) => result.unwrap_or_else(|_| Err(ticket.give_up(true))),
            Err(_) if ticket.take_back() => Err(ticket.give_up(false)),
            Err(_) => match timeout(longer, result).await {
                Ok(Ok(result)) => result,
                _ => Err(ticket.give_up(true)),
            },
        };
        result.map_err(|error| error.of(&self.0.location))
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let mut queue = lock(&self.0.queue);
        queue.is_closed = true;
        self.0.changed.notify_all();
        drop(self.0.changed.wait_timeout_while(queue, CLOSE_LIMIT, |queue| !queue.has_ended));
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.location.fmt(f)
    }
}

impl Shared {
    fn push(&self, job: Job, caller: Caller) -> Ticket<'_> {
        let mut queue = lock(&self.queue);
        queue.last_id += 1;
        let id = queue.last_id;
        queue.jobs.push_back((id, job, caller));
        drop(queue);
        self.changed.notify_all();
        Ticket { shared: self, id }
    }

    fn serve(&self) {
        let (mut lock_file, mut database) = (None, None);
        while self.wait_for_job() {
            let locked = self.acquire_file_lock(&mut lock_file);
            let job = lock(&self.queue).jobs.pop_front();
            let reply = job.map(|(_, job, caller)| {
                let result = locked.and_then(|()| job.run(self.connect(&mut database)?));
                (caller, result)
            });
            // Unlock before the reply, so that other nests get their turn before our next commit.
            // Closing the file unlocks it, too. Until the database is open, do that, because
            // somebody may still replace the folder.
            if database.is_none() || lock_file.as_ref().is_some_and(|file| file.unlock().is_err()) {
                lock_file = None;
            }
            if let Some((caller, result)) = reply {
                let _ = caller.send(result);
            }
        }
    }

    /// Returns false when the worker was dropped.
    fn wait_for_job(&self) -> bool {
        let is_idle = |queue: &mut Queue| queue.jobs.is_empty() && !queue.is_closed;
        let queue = self.changed.wait_while(lock(&self.queue), is_idle);
        !queue.unwrap_or_else(PoisonError::into_inner).is_closed
    }

    fn acquire_file_lock(&self, lock_file: &mut Option<File>) -> Result<(), StoreError> {
        let file = match (self.role, &mut *lock_file) {
            (Role::Reader, _) => return Ok(()),
            (Role::Writer, Some(file)) => file,
            (Role::Writer, None) => lock_file.insert(self.location.open_lock()?),
        };
        lock(&self.queue).waits_for_lock = true;
        let locked = file.lock();
        lock(&self.queue).waits_for_lock = false;
        locked.map_err(|why| io_failure("lock the file beside it", &why))
    }

    fn connect<'a>(&self, database: &'a mut Option<Database>) -> Result<&'a Database, StoreError> {
        match database {
            Some(database) => Ok(database),
            None => Ok(database.insert(Database::open(&self.location, self.role)?)),
        }
    }
}

impl Job {
    fn run(self, database: &Database) -> Result<Answer, StoreError> {
        match self {
            Self::Transact(flush, query) => database.transact(flush, query),
            Self::Checkpoint => database.checkpoint().map(|()| Box::new(()) as Answer),
        }
    }
}

/// A job's place in the queue. Dropping it removes the job, unless that has begun.
struct Ticket<'a> {
    shared: &'a Shared,
    id: u64,
}

impl Ticket<'_> {
    /// Returns whether the job was still in the queue.
    fn take_back(&self) -> bool {
        let jobs = &mut lock(&self.shared.queue).jobs;
        let position = jobs.iter().position(|(id, ..)| *id == self.id);
        position.and_then(|position| jobs.remove(position)).is_some()
    }

    fn give_up(&self, has_begun: bool) -> StoreError {
        let slow = format!(
            "there was no answer within {OPERATION_LIMIT:?}. The disk is slow, or another program \
             has a transaction open"
        );
        if has_begun && self.shared.role == Role::Writer {
            StoreError::new(StoreErrorKind::OutcomeUnknown, slow)
        } else if lock(&self.shared.queue).waits_for_lock {
            StoreError::unavailable(format!(
                "another nest has held its lock for {OPERATION_LIMIT:?}. If that nest's process \
                 is frozen, resume it or kill it. If another program has a transaction open, end it"
            ))
        } else {
            StoreError::unavailable(slow)
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.take_back();
    }
}
