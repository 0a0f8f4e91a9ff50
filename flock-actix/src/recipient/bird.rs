//! The `Recipient` that follows a bird: a proxy in front of a `BirdRecipient`.

use std::any::TypeId;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use actix::Recipient;
use actix::dev::OneshotSender;

use crate::base::runtime::panics::caught;
use crate::base::runtime::threads;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::bird_proxies::BirdProxy;
use crate::cluster::delivery::recipients::registry::AnyRecipient;
use crate::cluster::delivery::recipients::warn;
use crate::engine::bird::{Hears, Wire};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::recipient::BirdRecipient;
use crate::engine::calls::restriction::SenderScope;
use crate::recipient::mailbox_key::mailbox_key;
use crate::recipient::proxy::{Forward, Proxy};

/// actix's `send` has no deadline, and a frame can't carry a much longer one.
const ANSWER_WITHIN: Duration = Duration::from_hours(1);

/// An actix `Recipient` that [follows the bird](crate::recipient#a-recipient-that-follows-its-bird).
impl<B: Hears<M>, M: Wire> From<BirdRef<B>> for Recipient<M> {
    fn from(bird: BirdRef<B>) -> Self {
        bird.recipient().into()
    }
}

/// An actix `Recipient` that [follows the bird](crate::recipient#a-recipient-that-follows-its-bird).
impl<M: Wire> From<BirdRecipient<M>> for Recipient<M> {
    fn from(bird: BirdRecipient<M>) -> Self {
        let new_proxy = || -> (_, Box<dyn BirdProxy>) {
            let proxy = Proxy::new(bird.clone());
            (mailbox_key(&proxy.recipient::<M>()), Box::new(Typed(proxy, PhantomData)))
        };
        let known = bird.home().and_then(|plane| {
            let key = (bird.target(), TypeId::of::<M>());
            plane.recipients.bird_proxies.recipient(plane, key, &new_proxy)?.downcast().ok()
        });
        if let Some(recipient) = known {
            return *recipient;
        }
        let proxy = Proxy::new(bird.clone());
        let recipient = proxy.recipient();
        // The recipient of an unbound reference is disconnected.
        if bird.home().is_some() {
            proxy.keep_while_used();
        }
        recipient
    }
}

struct Typed<M: Wire>(Arc<Proxy<BirdRecipient<M>>>, PhantomData<fn(M)>);

impl<M: Wire> BirdProxy for Typed<M> {
    fn recipient(&self) -> AnyRecipient {
        Box::new(self.0.recipient::<M>())
    }

    fn has_recipients(&self) -> bool {
        self.0.is_used()
    }

    fn outlive_nest(&self) {
        self.0.keep_while_used();
    }
}

impl<M: Wire> Forward<M> for BirdRecipient<M> {
    type Sender = SenderScope;

    fn sender() -> SenderScope {
        SenderScope::current()
    }

    fn forward(&self, sender: SenderScope, message: M, answer: Option<OneshotSender<M::Result>>) {
        let Some(plane) = self.home() else { return };
        let send = || match answer {
            Some(answer) => call(plane, self, message, answer),
            None => self.do_send(message),
        };
        // A panic would leave the proxy without a thread that serves it.
        // It may be another thread than the sender's, so all take one lane.
        let send = || caught(|| sender.resume(send).map_err(|refusal| refusal.to_string()));
        let sent = threads::in_router_lane(send);
        if let Err(why) = sent.flatten() {
            plane.losses.lose_cast(self.name().as_str(), &why);
        }
    }
}

fn call<M: Wire>(
    plane: &Arc<DataPlane>,
    bird: &BirdRecipient<M>,
    message: M,
    mut answer: OneshotSender<M::Result>,
) {
    let reply = bird.send(message).deadline(ANSWER_WITHIN).at_once();
    let (home, name) = (plane.clone(), bird.name().clone());
    if plane.is_closed() {
        return warn(
            plane,
            &format_args!("a call to {name} has ended as `Closed`: this nest has ended"),
        );
    }
    plane.spawn(async move {
        tokio::select! {
            biased;
            outcome = reply => match outcome {
                Ok(result) => _ = answer.send(result),
                Err(error) => warn(&home, &format_args!("a call to {name} has ended as `Closed`: {error}")),
            },
            // As in actix, a message whose request is dropped isn't handled.
            () = answer.closed() => {}
        }
    });
}
