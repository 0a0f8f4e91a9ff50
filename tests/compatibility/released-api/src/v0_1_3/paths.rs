//! Each public name in its module, and the new names at the crate's root.

#![allow(unused_imports)]

mod by_subject {
    use flock_actix::birds::{
        AsId, Awake, Bird, BirdName, ById, Clock, Ending, FromHatching, Gone, HatchWhy, Hatching,
        Hears, KeepAwake, NameError, OnDemand, SpeciesId, Wire,
    };
    use flock_actix::calls::{
        BirdRecipient, Call, CallError, Cast, Chirp, DurableCall, Outgoing, RecipientRequest,
        Reply, Router,
    };
    use flock_actix::feeds::{
        Feed, Follow, FollowError, FollowRequest, Following, Forwarding, PresenceChange,
        PublishError, Publishes, Topic, TopicEvent,
    };
    use flock_actix::in_memory::{
        CheckpointError, Checkpoints, Fence, FenceHandle, Migrate, SnapshotError, Standby,
    };
    use flock_actix::nests::{
        Change, Departure, Ended, Moves, NestInfo, NestName, NestState, Plan, PlanError, Policy,
        Rebalancing, Settings, SettingsError, Share, StartError,
    };
    #[cfg(feature = "noise")]
    use flock_actix::nests::{ClusterKey, KeyError};
    #[cfg(feature = "tls")]
    use flock_actix::nests::{Tls, TlsError};
    #[cfg(feature = "cron")]
    use flock_actix::reminders::{Cron, CronError};
    use flock_actix::reminders::{Due, Remind, Reminder, Reminders, Retry, Schedule, When};
    use flock_actix::requests::{
        BirdInfo, Cause, Dot, Hlc, Outcomes, Request, RequestError, ReviveAll, SomeFailed, Start,
        StartMany, StartOrGet, StopMany, Whereabouts,
    };
    use flock_actix::state::{
        Durable, OldState, OutboxError, StoredMap, Undelivered, Versioned, versioned,
    };
    #[cfg(feature = "metrics")]
    use flock_actix::watching::prometheus_client;
    use flock_actix::watching::{Counters, Event, Events, Health, Problem};
}

mod at_the_root {
    use flock_actix::{
        Clock, FromHatching, Hatch, MethodError, Versioned, When, from_flock_errors, species,
        versioned,
    };
    #[cfg(feature = "cron")]
    use flock_actix::{Cron, CronError};
}

mod prelude {
    use flock_actix::prelude::{
        BirdRef, CallError, Clock, Due, Feed, Flock, Hatch, MethodError, Publishes, Reminder,
        Stored, StoredMap, species,
    };
}
