//! The public items, by their documented paths.

#![allow(unused_imports, reason = "the paths only need to exist")]

use flock_actix::{
    Bird, BirdRef, Builder, Call, Cast, Flock, Hatch, Hatching, MethodError, Router, Stored, bird,
    species,
};

mod birds {
    use flock_actix::birds::{
        AsId, Awake, Bird, BirdName, ById, Clock, Ending, FromHatching, Gone, HatchWhy, Hatching,
        Hears, KeepAwake, NameError, OnDemand, SpeciesId, Wire,
    };
}

mod calls {
    use flock_actix::calls::{
        BirdRecipient, Call, CallError, Cast, Chirp, DurableCall, MaybeOutcome, Outgoing,
        RecipientRequest, Reply, Router, TrySend, UntilSome,
    };
}

mod check {
    use flock_actix::check::{
        Check, Finding, Progress, Report, SpeciesReport, Verdict, ViewReport, ViewVerdict,
    };
}

mod feeds {
    use flock_actix::feeds::{
        Absent, Feed, Follow, FollowError, FollowRequest, Following, Forwarding, PresenceChange,
        PublishError, Publishes, Returned, Topic, TopicEvent,
    };
}

mod groups {
    use flock_actix::groups::{Answers, BirdGroups, Group, GroupError, GroupRequest, Member};
}

mod in_memory {
    use flock_actix::in_memory::{
        CheckpointError, Checkpoints, Fence, FenceHandle, Loss, Losses, Migrate, SnapshotError,
        Standby,
    };
}

mod inbox {
    use flock_actix::inbox::InboxRow;
}

mod jobs {
    use flock_actix::jobs::{
        Ask, Attempt, AttemptError, CheckpointType, CutOffAttempt, Done, FailureKind, Job,
        JobError, JobFailure, JobInfo, JobPolicy, JobProgress,
    };
}

mod logs {
    use flock_actix::logs::{LogError, LogPage, LogReader, StoredLog};
}

mod nests {
    use flock_actix::nests::{
        Change, ClusterKey, Departure, Ended, KeyError, Moves, NestInfo, NestName, NestState, Plan,
        PlanError, Policy, Rebalancing, Settings, SettingsError, Share, StartError, Tls, TlsError,
    };
}

mod prelude {
    use flock_actix::prelude::{
        BirdRef, CallError, Clock, Due, Feed, Flock, Hatch, MethodError, Publishes, Reminder,
        Stored, StoredMap, species,
    };
}

mod recipient {
    use flock_actix::recipient::{HoldsRecipients, deserialize, monitor, register, serialize};
}

mod reminders {
    use flock_actix::reminders::{
        Cron, CronError, Due, Remind, Reminder, Reminders, Retry, Schedule, When,
    };
}

mod requests {
    use flock_actix::requests::{
        BirdInfo, Cause, Dot, EachBird, Hlc, Outcomes, Request, RequestError, ReviveAll,
        SomeFailed, Start, StartMany, StartOrGet, StopMany, Whereabouts,
    };
}

mod state {
    use flock_actix::state::{
        Durable, OldState, OutboxError, StoredMap, Undelivered, Versioned, versioned,
    };
}

mod store {
    use flock_actix::store::{
        Bounds, Bytes, Capabilities, Changes, DueQuery, LOG_KEYS, ListedBird, ListedNest,
        MARKER_LIFE, NestRow, Preview, PreviewsWithKeys, Receipt, Row, SLOTS, Status, Store,
        StoreError, StoreErrorKind, StoreFuture, StoreSource, WakeUp, Write,
    };
}

mod store_conformance {
    use flock_actix::store::conformance::{Failures, WatchedStore, check, check_wrapper};
}

mod store_inbox {
    use flock_actix::store::inbox::{
        Backlog, Failing, InboxRow, InboxStore, Order, Pick, RowId, Setback,
    };
}

mod store_views {
    use flock_actix::store::views::{
        Basis, BirdFill, Column, ColumnType, Declaration, EntriesFill, EntryFill, Filled, Found,
        FoundRow, Gap, Index, Kept, LEASE, ListedView, Progress, Read, RowChanges, ScanStep,
        Sources, StoredRow, Take, ViewChanges, ViewId, ViewStore,
    };
}

mod testing {
    use flock_actix::testing::{Advanced, Insertion, MemoryStore, TestClock, TestFlock};
}

mod transactions {
    use flock_actix::transactions::{
        ClaimOwner, FromOwner, Taken, Transact, Transaction, TransactionBuilder, TransactionRefusal,
    };
}

mod views {
    use flock_actix::views::{
        AsKey, Cursor, HasRow, KeyRange, NextKey, Page, Query, Table, View, ViewError, ViewKey,
        ViewRow, view,
    };
}

mod watching {
    use flock_actix::watching::{
        Bottleneck, Counters, Event, Events, Flag, Health, Problem, prometheus_client,
    };
}

mod web {
    use flock_actix::web::{
        ActixUpgrade, AxumUpgrade, ClientScript, Command, CommandKey, HttpError, HttpResult,
        IdempotencyKey, Socket, Sse, client_script,
    };
}
