//! Sends the messages of a proxy to an actor on another nest.

use std::sync::{Arc, Weak};

use actix::dev::OneshotSender;
use flock_proto::NestName;

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::payloads::DecodeAs;
use crate::cluster::delivery::recipients::endpoints::{Caller, Terms};
use crate::cluster::delivery::recipients::wire::{Address, Failure, Id, Outcome, Question, Target};
use crate::cluster::delivery::recipients::{self, lose_cast, warn};
use crate::engine::bird::Wire;
use crate::recipient::local_actor::encode;
use crate::recipient::proxy::Forward;

#[derive(Clone)]
pub(super) struct RemoteActor {
    plane: Weak<DataPlane>,
    nest: NestName,
    id: Id,
}

impl RemoteActor {
    pub(super) fn new(plane: &Arc<DataPlane>, at: &Address) -> Self {
        Self { plane: Arc::downgrade(plane), nest: at.0.clone(), id: at.1 }
    }
}

impl<M: Wire> Forward<M> for RemoteActor {
    type Sender = ();

    fn sender() {}

    fn forward(&self, (): (), message: M, answer: Option<OneshotSender<M::Result>>) {
        let Some(plane) = self.plane.upgrade() else { return };
        let to = Target::Actor(self.id);
        match (encode(&plane, message), answer) {
            (Ok(message), None) => recipients::cast(&plane, &self.nest, to, message),
            (Ok(message), Some(answer)) => {
                let caller = Box::new(ActixCaller::<M>(answer));
                recipients::call(
                    &plane,
                    &self.nest,
                    Question::Message(to, message, Terms::Unlimited),
                    caller,
                );
            }
            (Err(error), None) => lose_cast(&plane, &error),
            (Err(error), Some(_)) => warn_of_failed_call(&plane, &error),
        }
    }
}

struct ActixCaller<M: Wire>(OneshotSender<M::Result>);

impl<M: Wire> Caller for ActixCaller<M> {
    fn is_waiting(&self) -> bool {
        !self.0.is_closed()
    }

    fn finish(self: Box<Self>, plane: &Arc<DataPlane>, outcome: Outcome) {
        let answer = match outcome {
            Ok(answer) => plane.decode(DecodeAs::OtherAnswer, &answer),
            Err(Failure::Gone) => return,
            Err(Failure::Error(code, text)) => Err(CallError::from_code(code, &text)),
        };
        match answer {
            Ok(answer) => _ = self.0.send(answer),
            Err(error) => warn_of_failed_call(plane, &error),
        }
    }
}

fn warn_of_failed_call(plane: &DataPlane, error: &CallError) {
    // An interrupted actor has stopped, which is just what `Closed` says.
    if *error != CallError::Interrupted {
        warn(plane, &format_args!("a call to a recipient has ended as `Closed`: {error}"));
    }
}
