//! Checks which traits each type implements. A trait is checked together with its supertraits:
//! `Ord` includes `Eq`, for instance.

use std::borrow::Borrow;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::{Add as Plus, AddAssign, Sub};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::rc::Rc;
use std::time::Duration;

use actix::{Actor, Handler, Message};
use flock_actix::{
    BirdInfo, BirdName, BirdRecipient, BirdRef, Builder, Call, CallError, Cast, Cause, Change,
    CheckpointError, Checkpoints, Chirp, Counters, Departure, Dot, Ended, Event, Events, Fence,
    FenceHandle, Flock, HatchWhy, Hatching, Hears, Hlc, Moves, NameError, NestInfo, NestName,
    NestState, Outcomes, Outgoing, Plan, PlanError, Policy, Rebalancing, RecipientRequest, Reply,
    Request, RequestError, Router, Share, SnapshotError, SomeFailed, SpeciesId, Standby, Start,
    StartError, StartMany, StartOrGet, StopMany, Whereabouts,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::birds::{Add, Counter, Plain};

/// A type that isn't `Send`. A reference to a bird is `Send` even if the bird isn't.
type Local = Rc<u8>;

implement!(BirdName => Clone, Debug, Display, Ord, Hash, Serialize, DeserializeOwned);
implement!(BirdName => Borrow<str>, TryFrom<String>);
implement!(NestName => Clone, Debug, Display, Ord, Hash, Serialize, DeserializeOwned, TryFrom<String>);
implement!(String => From<BirdName>, From<NestName>);
implement!(Fence, Hlc, SpeciesId => Copy, Debug, Display, Default, Ord, Hash, Serialize, DeserializeOwned);
implement!(Dot, NestState => Copy, Debug, Ord, Hash, Serialize, DeserializeOwned);
implement!(Cause => Clone, Debug, Eq, Hash, Serialize, DeserializeOwned);
implement!(Chirp => Copy, Debug, Serialize, DeserializeOwned, Message);

implement!(Counters, Policy, Rebalancing => Copy, Debug, Default, Eq);
implement!(Rebalancing, HatchWhy => Copy, Debug, Eq, Hash);
implement!(Standby => Copy, Debug, Eq);
implement!(Departure => Clone, Debug, Default, Eq);
implement!(Event => Clone, Debug, Display, Eq);
implement!(NestInfo, Plan => Clone, Debug, Display, PartialEq);
implement!(BirdInfo, Change, Ended, Moves, Whereabouts => Clone, Debug, Eq);
implement!(Share => Clone, Debug, PartialEq);
implement!(Outcomes<u8> => Clone, Debug, IntoIterator);

implement!(CallError => Clone, Error, Eq, Hash);
implement!(RequestError, PlanError => Clone, Error, Eq, From<NameError>);
implement!(StartError => Error, From<NameError>);
implement!(CheckpointError, NameError, SnapshotError, SomeFailed => Clone, Error, Eq);

implement!(Flock, Checkpoints, FenceHandle => Clone, Debug);
implement!(Builder, Events, Hatching => Debug);
implement!(BirdRef<Local> => Clone, Debug, Eq, Hash, Serialize, DeserializeOwned, Send, Sync, Unpin);
implement!(BirdRecipient<Add> => Clone, Debug);
implement!(Outgoing<Counter, Add>, RecipientRequest<Add>, Reply<Local> => Future, Unpin, Debug);
implement!(Outgoing<Counter, Add>, RecipientRequest<Add>, Reply<u64> => Send);
implement!(Request, Start<Counter>, StartOrGet<Counter> => IntoFuture, Debug);
implement!(StartMany<Counter>, StopMany => IntoFuture, Debug);
implement!(Call<Plain, Add>, Cast<Plain, Add> => Message, Debug);
implement!(Router => Actor, Debug, Default, Handler<Call<Counter, Add>>, Handler<Cast<Counter, Add>>);

// These types are often stored in a server's state or sent to another thread.
implement!(
    BirdRecipient<Add>, Builder, Call<Counter, Add>, Cast<Counter, Add>, Flock, Hatching, Request, Start<Counter>,
    StartError, StartMany<Counter>, StartOrGet<Counter>, StopMany => Send, Sync, Unpin
);
implement!(
    BirdInfo, BirdName, CallError, Cause, Change, CheckpointError, Checkpoints, Chirp, Counters, Departure, Dot,
    Ended, Event, Events, Fence, FenceHandle, HatchWhy, Hlc, Moves, NameError, NestInfo, NestName, NestState,
    Outcomes<u8>, Plan, PlanError, Policy, Rebalancing, RequestError, Router, Share, SnapshotError, SomeFailed,
    SpeciesId, Standby, Whereabouts => Send, Sync, Unpin, UnwindSafe, RefUnwindSafe
);

#[cfg(feature = "noise")]
mod keys {
    use std::str::FromStr;

    use flock_actix::{ClusterKey, KeyError};

    use super::*;

    implement!(ClusterKey => Clone, Debug, FromStr, Send, Sync, Unpin, UnwindSafe, RefUnwindSafe);
    implement!(KeyError => Error, Send, Sync, Unpin);
}

#[cfg(feature = "tls")]
mod certificates {
    use flock_actix::{Tls, TlsError};

    use super::*;

    implement!(Tls => Clone, Debug, Send, Sync, Unpin);
    implement!(TlsError => Error, Send, Sync, Unpin);
}

#[cfg(feature = "testing")]
implement!(flock_actix::testing::TestFlock => Debug, Send, Sync, Unpin);

/// Types that aren't exported, but whose values programs can get.
fn unnamed(dot: Dot, event: Event) {
    fn number<T>(_: T)
    where
        T: Copy + Debug + Display + Default + Ord + Hash + Serialize + DeserializeOwned,
        T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe,
    {
    }
    fn reason<T: Copy + Debug + Eq + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>(_: T)
    where
        HatchWhy: From<T>,
    {
    }
    fn moment<T>(_: T)
    where
        T: Copy + Debug + Default + Ord + Hash + Plus<Duration> + AddAssign<Duration> + Sub,
        T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe,
    {
    }
    number(dot.origin);
    number(<Counter as Hears<Add>>::ID);
    moment(Hlc(0).time());
    if let Event::Hatching { why, .. } = event {
        reason(why);
    }
}
