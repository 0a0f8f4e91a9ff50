//! Tests of durable birds, with several nests in one process.
//!
//! They run in virtual time, except those about real threads or databases.
//!
//! - `replay`: a test in virtual time always takes the same course.
//! - `birds`, `bench`: the birds of these tests, and the flock and store that they run on.
//! - `gate`: answers and commits. `outages`: a store that fails.
//! - `lives`: the state through crashes, moves and restarts. `rivals`: two instances of one bird.
//! - `ends`: moves with work in progress, and the hooks of an ending bird.
//! - `names`: starts, stops and deletions. `evolution`: states of other builds.
//! - `reminders`: reminders that commit with the state. `deploy`: a species that becomes durable.
//! - `clerk`: a bird with an outbox and a map. `outbox`, `map`: their tests.
//! - `order`: a bird with methods. `undo`, `named_maps`: their tests.
//! - `long_polls`: hand-written handlers beside methods.
//! - `handwritten`: a species from `bird!` is as safe as one from `#[species]`.
//! - `methods`: what the macros write. `method_deploys`: methods beside other builds.
//! - `keys`: calls with an idempotency key. `fresh`: reads that the store confirms.
//! - `passing_errors`: a method's error that may pass is final for nobody.
//! - `many_keys`: the reads and the memory of a bird with many keys.
//! - `reserved_names`: ids that lead to the name of another species' bird.
//! - `reuse`: names that are used again. `deletions`: requests that erase once, and leave nothing.
//! - `till`: a bird with a feed, slow reminders and a shared state. `effects`: nothing leaves before
//!   its commit. `limits`: birds that outgrow their limits.
//! - `casts`: the casts of a turn or a transaction wait for its commit.
//! - `failover`: a store that loses commits.
//! - `budget`: birds that sleep early, because memory has a budget. `staying_awake`: birds that sleep only then.
//! - `rush`: calls that are shed, and changes that share a commit.
//! - `buyer`: a bird with jobs. `jobs`: their tests.
//! - `transactions`: several birds change together.
//! - `until_some`: how a wait for an outcome ends.
//! - `deaths`: work that kills its process. `unborn`: calls that change nothing create no bird.
//! - `failing_work`: what health says about work that a build can't do.
//! - `guide`: the test that the manual quotes.
//! - `timers`: birds that note the time. `time`: `TestFlock::advance`. `residents`: the birds that it
//!   must wake first.

mod bench;
mod birds;
mod budget;
mod buyer;
mod casts;
mod clerk;
mod deaths;
mod deletions;
mod deploy;
mod effects;
mod ends;
mod evolution;
mod failing_work;
mod failover;
mod fresh;
mod gate;
mod guide;
mod handwritten;
mod jobs;
mod keys;
mod limits;
mod lives;
#[path = "../common/log.rs"]
mod log;
mod long_polls;
mod many_keys;
mod map;
mod memory_limit;
mod method_deploys;
mod methods;
mod named_maps;
mod names;
mod order;
mod outages;
mod outbox;
#[path = "../common/own_process.rs"]
mod own_process;
mod passing_errors;
mod reminders;
mod replay;
mod reserved_names;
mod residents;
mod reuse;
mod rivals;
mod rush;
mod staying_awake;
mod till;
mod time;
mod timers;
mod transactions;
mod unborn;
mod undo;
mod until_some;
#[path = "../common/waiting.rs"]
mod waiting;

use bench::PATIENCE;
