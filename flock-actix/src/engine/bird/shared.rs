//! What the handlers and the tasks of one instance share.

use std::rc::Rc;

use crate::engine::durable::engine::Engine;
use crate::engine::in_flight::{InFlight, LazyInFlight};

pub(crate) struct Shared {
    pub(crate) lazy: LazyInFlight,
    /// Set if the bird is durable.
    pub(crate) engine: Option<Box<Engine>>,
}

impl Shared {
    pub(crate) fn new(engine: Option<Box<Engine>>) -> Rc<Self> {
        let lazy =
            engine.as_ref().map(|engine| engine.in_flight().clone().into()).unwrap_or_default();
        Rc::new(Self { lazy, engine })
    }

    pub(crate) fn in_flight(&self) -> &Rc<InFlight> {
        self.lazy.get_or_init(Rc::default)
    }

    /// Whether the bird must stay awake.
    pub(crate) fn has_work(&self) -> bool {
        self.lazy.get().is_some_and(|in_flight| in_flight.has_work())
            || self.engine.as_ref().is_some_and(|engine| engine.has_work())
    }
}
