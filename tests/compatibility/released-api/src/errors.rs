//! Error types with all their variants and fields.

use std::io;
use std::net::SocketAddr;

use flock_actix::{
    CallError, CheckpointError, NameError, NestName, PlanError, RequestError, SomeFailed,
    StartError,
};

use crate::is;

fn call(error: CallError) -> CallError {
    match error {
        CallError::NoSuchBird => CallError::NoSuchBird,
        CallError::WrongSpecies { actual } => {
            CallError::WrongSpecies { actual: is::<Option<String>>(actual) }
        }
        CallError::NotHeard => CallError::NotHeard,
        CallError::Crashed => CallError::Crashed,
        CallError::Grounded { reason } => CallError::Grounded { reason: is::<String>(reason) },
        CallError::Interrupted => CallError::Interrupted,
        CallError::TimedOut => CallError::TimedOut,
        CallError::OutcomeUnknown => CallError::OutcomeUnknown,
        CallError::Overloaded => CallError::Overloaded,
        CallError::Leaving => CallError::Leaving,
        CallError::NotDecodable(text) => CallError::NotDecodable(is::<String>(text)),
        CallError::NotEncodable(text) => CallError::NotEncodable(is::<String>(text)),
        CallError::Unbound => CallError::Unbound,
        CallError::UnknownSpecies => CallError::UnknownSpecies,
        CallError::NoQuorum => CallError::NoQuorum,
        later => later,
    }
}

fn request(error: RequestError) -> RequestError {
    match error {
        RequestError::BadName(error) => RequestError::BadName(is::<NameError>(error)),
        RequestError::AlreadyExists { species, nest } => RequestError::AlreadyExists {
            species: is::<Option<String>>(species),
            nest: is::<NestName>(nest),
        },
        RequestError::NoSuchBird => RequestError::NoSuchBird,
        RequestError::HatchFailed(text) => RequestError::HatchFailed(is::<String>(text)),
        RequestError::UnknownSpecies { nest } => {
            RequestError::UnknownSpecies { nest: is::<NestName>(nest) }
        }
        RequestError::TimedOut => RequestError::TimedOut,
        RequestError::RolledBack => RequestError::RolledBack,
        RequestError::Withdrawn => RequestError::Withdrawn,
        RequestError::NotRolledBack(why) => {
            RequestError::NotRolledBack(is::<Box<RequestError>>(why))
        }
        RequestError::Leaving => RequestError::Leaving,
        RequestError::NotGrounded => RequestError::NotGrounded,
        RequestError::NoQuorum => RequestError::NoQuorum,
        RequestError::NoSuchNest => RequestError::NoSuchNest,
        RequestError::NestAlive => RequestError::NestAlive,
        RequestError::NoSignals(text) => RequestError::NoSignals(is::<String>(text)),
        RequestError::BadWeight(weight) => RequestError::BadWeight(is::<u32>(weight)),
        RequestError::NoOwner => RequestError::NoOwner,
        RequestError::NotEncodable(text) => RequestError::NotEncodable(is::<String>(text)),
        RequestError::Closed => RequestError::Closed,
        later => later,
    }
}

fn start(error: StartError) -> StartError {
    match error {
        StartError::BadName(error) => StartError::BadName(is::<NameError>(error)),
        StartError::Bind { address, source } => {
            StartError::Bind { address: is::<String>(address), source: is::<io::Error>(source) }
        }
        StartError::NotLoopback { address } => {
            StartError::NotLoopback { address: is::<SocketAddr>(address) }
        }
        #[cfg(feature = "noise")]
        StartError::BadKeyring(keys) => StartError::BadKeyring(is::<usize>(keys)),
        #[cfg(all(feature = "noise", feature = "tls"))]
        StartError::KeyAndCertificate => StartError::KeyAndCertificate,
        #[cfg(feature = "tls")]
        StartError::NotCertified { name, names } => StartError::NotCertified {
            name: is::<Option<String>>(name),
            names: is::<Vec<String>>(names),
        },
        StartError::Unspecified { address } => {
            StartError::Unspecified { address: is::<SocketAddr>(address) }
        }
        StartError::NameTaken(nest) => StartError::NameTaken(is::<NestName>(nest)),
        StartError::DuplicateSpecies(name) => {
            StartError::DuplicateSpecies(is::<&'static str>(name))
        }
        StartError::BadWeight(weight) => StartError::BadWeight(is::<u32>(weight)),
        StartError::Thread(error) => StartError::Thread(is::<io::Error>(error)),
        StartError::Closed => StartError::Closed,
        later => later,
    }
}

fn plan(error: PlanError) -> PlanError {
    match error {
        PlanError::BadName(error) => PlanError::BadName(is::<NameError>(error)),
        PlanError::NoSuchNest(nest) => PlanError::NoSuchNest(is::<NestName>(nest)),
        PlanError::NameTaken(nest) => PlanError::NameTaken(is::<NestName>(nest)),
        PlanError::BadWeight(weight) => PlanError::BadWeight(is::<u32>(weight)),
        PlanError::Closed => PlanError::Closed,
        later => later,
    }
}

fn checkpoint(error: CheckpointError) -> CheckpointError {
    match error {
        CheckpointError::Off => CheckpointError::Off,
        CheckpointError::NoOtherNest => CheckpointError::NoOtherNest,
        CheckpointError::Full => CheckpointError::Full,
        CheckpointError::TooLarge { bytes, most } => {
            CheckpointError::TooLarge { bytes: is::<usize>(bytes), most: is::<usize>(most) }
        }
        CheckpointError::NotTaken(text) => CheckpointError::NotTaken(is::<String>(text)),
        CheckpointError::TimedOut => CheckpointError::TimedOut,
        CheckpointError::Over => CheckpointError::Over,
        later => later,
    }
}

fn name(error: NameError) -> NameError {
    match error {
        NameError::Empty => NameError::Empty,
        NameError::TooLong(bytes) => NameError::TooLong(is::<usize>(bytes)),
        NameError::Control(char) => NameError::Control(is::<char>(char)),
        later => later,
    }
}

fn some_failed(error: SomeFailed) {
    let SomeFailed { failed, of, .. } = error;
    let _: (Vec<(String, RequestError)>, usize) = (failed, of);
}

/// `?` converts a `NameError` into each of these errors.
fn converted() {
    fn from<E: From<NameError>>() {}
    from::<RequestError>();
    from::<StartError>();
    from::<PlanError>();
}
