//! The command line. The comments on the fields are the program's help.

pub(crate) mod repairs;

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum, value_parser};

const AFTER_HELP: &str = "\
The HTTP token comes from FLOCK_TOKEN, FLOCK_TOKEN_FILE or --token-file.

Exit codes:
  0 done       3 not found     6 timed out, or the outcome is unknown
  1 refused    4 unreachable   7 problems remain (status, each, undo-upgrade)
  2 bad usage  5 no access     8 not confirmed";

/// Shows and operates a flock, through the JSON API of any of its nests
#[derive(Parser)]
#[command(name = "flockctl", version, after_help = AFTER_HELP, max_term_width = 100)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// The URL of a nest's dashboard [default: FLOCK_URL, FLOCK_PAGE, or http://127.0.0.1:9101]
    #[arg(long, global = true, display_order = 100)]
    pub(crate) url: Option<String>,
    /// A file that holds the HTTP token
    #[arg(long, global = true, value_name = "FILE", display_order = 101)]
    pub(crate) token_file: Option<PathBuf>,
    /// Print JSON
    #[arg(long, global = true, display_order = 102)]
    pub(crate) json: bool,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Summarize the flock and its problems
    ///
    /// With --json, prints the response of /api/cluster, and adds `flock`, `calls`, `moving`,
    /// `stored`, `nest_states` and `bird_states`.
    Status,
    /// List the nests
    Nests,
    /// List birds, in the order of their names
    Birds(Search),
    /// Show a bird with its last crash, stored state, reminders and events
    Bird {
        /// The bird's name
        name: String,
    },
    /// Show the recent events of all nests
    ///
    /// With --follow, waits up to two minutes for a nest that restarts. With --json, prints one line
    /// for each event.
    Events(Events),
    /// Call a method that has `#[message(inbox)]`, and print its reply
    ///
    /// The exit code is 1 if the method returns an error. If the bird doesn't exist, the call may
    /// create it. On a terminal, the command asks before it creates a bird. Elsewhere, it reports
    /// the new bird afterwards.
    Call(Call),
    /// Correct a bird's state or a map's entry; shows the difference, and asks first
    ///
    /// A JSON object changes only the fields that it names. Any other value replaces the old value.
    /// `null` empties a field's Option, or removes a key of a map. To change an enum's variant that has
    /// fields, set the old variant to null. The bird finishes its calls first, and then hatches again.
    ///
    /// The value of --expect is read as a patch too, and matches if that patch would change
    /// nothing. Lists match only in the same order, so --expect can't check a HashSet.
    Patch(repairs::Patch),
    /// Call, patch, delete or erase many birds; creates no bird, and repeats no change
    ///
    /// A list has one name on each line, or a header with the column `bird`. If a row could mean
    /// two birds, the command refuses the list before it changes anything. The failures are listed
    /// at the end, and the exit code is then 7. With --json, each failure is a line before the
    /// totals.
    Each(repairs::Each),
    /// Stop a bird and delete its reminders; its stored state is kept
    Stop(Confirmed),
    /// Restart a bird that is paused as crash-looping (grounded)
    Revive {
        /// The bird's name
        name: String,
    },
    /// Restart a durable bird from its stored state, or restart one of its jobs
    ///
    /// Restarting a bird interrupts its calls, and any running job that has reported progress. A
    /// job that is allowed only one attempt can't be restarted.
    Restart {
        /// The bird's name
        name: String,
        /// The job's name or id
        #[arg(long)]
        job: Option<String>,
    },
    /// Stop a bird and erase its stored state
    Delete(Confirmed),
    /// Delete a bird, and also erase the replies stored for its idempotency keys
    Erase(Confirmed),
    /// List the copies that the store has kept of a bird or a species
    Copies(Copies),
    /// Restore a bird's state and maps from a copy in the store, or from an export
    ///
    /// A running bird finishes its calls first, and its subscribers get a new snapshot of the feed.
    /// The bird's rows in views change in the same commit, if the nest at --url has those views.
    Restore(Restore),
    /// Restore the birds of a species to their states from before a release's upgrade
    UndoUpgrade(UndoUpgrade),
    /// List the birds that need attention after a release or a restore
    ///
    /// The exit code is 7 if any bird is flagged.
    Flagged,
    /// Remove the flags of birds that you have dealt with
    Unflag(Unflag),
    /// List the views with the progress of their backfills, or remove a view
    Views {
        #[command(subcommand)]
        action: Option<Views>,
    },
    /// Show how many jobs of each type run, wait and fail, or pause a type
    Jobs {
        #[command(subcommand)]
        action: Option<Jobs>,
    },
    /// Show how many calls of each method wait in the inbox table
    Inbox,
    /// List failing jobs, reminders, outbox messages, returned messages and inbox rows
    Failing,
    /// Retry failing work now
    ///
    /// Like `drop`, this command affects all work that you select, even if `failing` lists only a
    /// part. The command returns after 8 s at most, and the nest continues in the background. Rows
    /// of the inbox table have no species, so --species selects none of them.
    Retry(Work),
    /// Discard failing work for good; with a bird and --work, also a job that isn't failing
    Drop {
        #[command(flatten)]
        work: Work,
        /// Don't ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Resume a stalled or dead-lettered (parked) outbox at a message; drops earlier ones
    Resume(Resume),
    /// Move all birds away from a nest
    ///
    /// The nest stays ready. A restart ends the drain, unless the nest has FLOCK_WEIGHT=0.
    Drain(Drain),
    /// Give a drained nest its birds back
    Undrain {
        /// The nest's name
        name: String,
    },
    /// Declare a dead nest gone for good, so that it no longer counts for a quorum
    Forget(Confirmed),
    /// Let the nests that wait for a rebalance take their share of the birds
    Rebalance,
    /// Export or import the durable birds of a store, or print its pending migrations
    #[command(subcommand)]
    Store(Store),
    /// Print a new cluster key for FLOCK_KEY
    Key,
    /// Print a script that completes commands in a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
}

#[derive(Args)]
pub(crate) struct Search {
    /// Only names that contain this text, in upper or lower case
    pub(crate) part: Option<String>,
    /// Only birds of this species
    #[arg(long)]
    pub(crate) species: Option<String>,
    /// Only birds on this nest
    #[arg(long)]
    pub(crate) nest: Option<String>,
    /// Only birds in this state, such as running, asleep, stopped, retrying or grounded
    #[arg(long)]
    pub(crate) state: Option<String>,
    /// With --json, also list the birds that exist only in the store, as the normal output does
    #[arg(long)]
    pub(crate) stored: bool,
    /// The maximum number of birds to list, up to 1000000
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub(crate) limit: u32,
}

#[derive(Args)]
pub(crate) struct Call {
    /// The bird's name
    pub(crate) bird: String,
    /// The method's name
    pub(crate) method: String,
    /// The arguments as JSON, such as '{"cents": 500}'
    #[arg(default_value = "{}")]
    pub(crate) args: String,
    /// An idempotency key, such as a ticket number: the call takes effect once [default: random]
    #[arg(long)]
    pub(crate) key: Option<String>,
    /// Fail with the exit code 3 if the bird doesn't exist
    #[arg(long)]
    pub(crate) if_exists: bool,
    /// Don't ask before a bird is created
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args)]
pub(crate) struct Events {
    /// Keep printing new events, until Ctrl-C
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Only events of this level or a higher one
    #[arg(long, default_value = "info", ignore_case = true)]
    pub(crate) level: Level,
    /// Only events of this bird
    #[arg(long, value_name = "NAME")]
    pub(crate) bird: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Level {
    Debug,
    Info,
    Warn,
    Error,
}

#[derive(Args)]
pub(crate) struct Confirmed {
    /// The name of the bird, nest or view
    pub(crate) name: String,
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args)]
#[group(id = "selection", required = true, multiple = true)]
pub(crate) struct Work {
    /// Only the work of this bird
    pub(crate) bird: Option<String>,
    /// Only the work of birds of this species
    #[arg(long)]
    pub(crate) species: Option<String>,
    /// Only work of this kind
    #[arg(long, value_parser = ["job", "reminder", "message", "return", "inbox"])]
    pub(crate) kind: Option<String>,
    /// Only work with this name, type or id, such as charge, Charge or a job's UUID
    #[arg(long, value_name = "NAME")]
    pub(crate) work: Option<String>,
    /// All failing work
    #[arg(long)]
    pub(crate) all: bool,
}

#[derive(Args)]
pub(crate) struct Resume {
    /// The name of the bird that has sent the messages
    pub(crate) from: String,
    /// The name of the bird that receives the messages
    pub(crate) to: String,
    /// The number of the first message to deliver. `flockctl bird FROM` shows the numbers; add 1 to
    /// drop a message
    pub(crate) number: u64,
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args)]
pub(crate) struct Copies {
    /// The bird's name
    #[arg(required_unless_present = "species")]
    pub(crate) name: Option<String>,
    /// Show all values of this copy
    #[arg(long, value_name = "ID")]
    pub(crate) copy: Option<String>,
    /// List the birds of this species that have copies
    #[arg(long, conflicts_with_all = ["name", "copy"])]
    pub(crate) species: Option<String>,
}

#[derive(Args)]
pub(crate) struct Restore {
    /// The bird's name
    pub(crate) name: String,
    /// The id of the copy, as `flockctl copies` lists it
    #[arg(long, value_name = "ID", required_unless_present = "export", conflicts_with = "export")]
    pub(crate) copy: Option<String>,
    /// A file from `flockctl store export`, or - for standard input
    #[arg(long, value_name = "FILE")]
    pub(crate) export: Option<PathBuf>,
    /// Restore even if jobs, messages or transactions may have begun or ended since the copy
    #[arg(long)]
    pub(crate) force: bool,
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args)]
pub(crate) struct UndoUpgrade {
    /// The wire name of the species
    pub(crate) species: String,
    /// The version of the state to which the release has upgraded
    #[arg(id = "state-version", value_name = "VERSION", required_unless_present = "maps")]
    pub(crate) version: Option<u32>,
    /// The version to which a map's values were upgraded; only VERSION for the unnamed map
    #[arg(long = "map", value_name = "NAME=VERSION", value_parser = map_version)]
    pub(crate) maps: Vec<(String, u32)>,
    /// Also restore birds that have changed since the upgrade; upgraded values lose these changes
    #[arg(long)]
    pub(crate) changed: bool,
    /// Also restore birds whose logs or arguments the old build may be unable to read
    #[arg(long)]
    pub(crate) stranded: bool,
    /// Also restore birds that may have had jobs, messages or transactions since the upgrade;
    /// removes new map entries
    #[arg(long)]
    pub(crate) force: bool,
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args)]
#[group(required = true)]
pub(crate) struct Unflag {
    /// The bird's name
    pub(crate) name: Option<String>,
    /// All birds of this species
    #[arg(long, conflicts_with = "name")]
    pub(crate) species: Option<String>,
}

#[derive(Args)]
pub(crate) struct Drain {
    /// The nest's name
    pub(crate) name: String,
    /// Wait until the nest has no birds
    #[arg(long)]
    pub(crate) wait: bool,
    /// The longest wait, such as 90s
    #[arg(long, default_value = "5m", requires = "wait", value_name = "TIME")]
    pub(crate) timeout: humantime::Duration,
}

#[derive(Subcommand)]
pub(crate) enum Views {
    /// Remove the rows of all versions of a view; a nest that still has the view backfills it
    ///
    /// The command returns after 8 s at most, and the nest continues in the background. If the nest
    /// stops or the store fails before the view is gone, run the command again.
    Remove(Confirmed),
}

#[derive(Subcommand)]
pub(crate) enum Jobs {
    /// Start no further attempts at this type of job, even after nests restart
    ///
    /// Running attempts continue. Birds can still start jobs of this type, and those jobs wait.
    Pause {
        /// The name of the job type
        name: String,
    },
    /// Let the jobs of a paused type run again
    Resume {
        /// The name of the job type
        name: String,
    },
}

#[derive(Subcommand)]
pub(crate) enum Store {
    /// Export a store as JSON Lines, as it was at one moment
    Export(Export),
    /// Add the flocks of an export to a store; imports everything or nothing
    Import(Import),
    /// Print the migrations that a PostgreSQL store lacks, as SQL; change nothing
    ///
    /// The output includes the migrations for views, which add a trigger that slows each commit.
    Schema {
        /// The store's URL [default: FLOCK_STORE or FLOCK_STORE_FILE]
        #[arg(long, value_name = "URL")]
        store: Option<String>,
    },
    /// Make a copy of production harmless: pause all jobs, reminders, outboxes and inboxes
    ///
    /// Run this command before any nest starts on the copy: it is refused while nests run. Nests on
    /// a paused store still reply to calls, but wake no bird by themselves.
    Pause(Pause),
    /// Undo `store pause`, for the nests that start from now on
    Resume(Pause),
}

#[derive(Args)]
pub(crate) struct Pause {
    /// The copy's URL. FLOCK_STORE is ignored, because it may name production
    #[arg(long, value_name = "URL")]
    pub(crate) store: String,
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Args)]
pub(crate) struct Export {
    /// A new file, or - for standard output
    pub(crate) file: PathBuf,
    /// The store's URL [default: FLOCK_STORE or FLOCK_STORE_FILE]
    #[arg(long, value_name = "URL")]
    pub(crate) store: Option<String>,
    /// Only the flock of this name [default: all in the store]
    #[arg(long, value_name = "NAME")]
    pub(crate) flock: Option<String>,
    /// Write values as plain JSON for other tools; `import` can't read such an export
    #[arg(long)]
    pub(crate) plain: bool,
}

#[derive(Args)]
pub(crate) struct Import {
    /// The export, or - for standard input
    pub(crate) file: PathBuf,
    /// The store's URL [default: FLOCK_STORE or FLOCK_STORE_FILE]
    #[arg(long, value_name = "URL")]
    pub(crate) store: Option<String>,
    /// Also import records that can't be read, and entries without a bird
    #[arg(long)]
    pub(crate) accept_damaged: bool,
}

fn map_version(text: &str) -> Result<(String, u32), &'static str> {
    let (name, version) = text.rsplit_once('=').unwrap_or(("", text));
    let version = version.parse().ok().filter(|version| *version > 1);
    Ok((name.into(), version.ok_or("write a map's name and a version above 1, as in lines=2")?))
}
