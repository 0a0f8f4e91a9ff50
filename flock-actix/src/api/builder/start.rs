//! The methods that every program needs: the nest's species and name, and its start.

use std::any::TypeId;
use std::sync::Arc;
use std::time::Duration;

use tracing::Instrument;

use crate::api::builder::Builder;
use crate::base::error::StartError;
use crate::base::spans;
use crate::cluster::control::events::Events;
use crate::durable::views::table::registration::tables_of;
use crate::engine::bird::{Bird, message_handler};
use crate::engine::flock::Flock;
use crate::engine::supervision::bird_supervisor::species;
use crate::ops::check::reader::Reader;

/// # Starting a nest
impl Builder {
    /// Adds a species that this nest can run.
    pub fn species<B: Bird>(mut self) -> Self {
        self.add_species(species::<B>(), message_handler::of::<B>());
        self.launchers.add::<B>();
        if B::DURABLE {
            self.readers.push(Reader::of::<B>);
            self.views.extend(tables_of(TypeId::of::<B>()));
        }
        self
    }

    /// Sets the nest's name, which identifies it across restarts. Default: the address that it
    /// advertises.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.chosen.nest = Some(name.into());
        self
    }

    /// Adds a value that the birds on this nest can read with
    /// [`Hatching::data`](crate::Hatching::data), such as a database pool. A later value replaces an
    /// earlier one of the same type.
    pub fn data<T: Send + Sync + 'static>(mut self, value: T) -> Self {
        self.settings.data.push(Arc::new(value));
        self
    }

    /// Makes the nest end at once when its last handle is dropped, as if its process had been killed. By default, it
    /// [leaves gracefully](Flock#dropping-the-last-handle). This is mainly for tests.
    pub const fn kill_on_drop(mut self) -> Self {
        self.kills_on_drop = true;
        self
    }

    /// Starts the nest and joins the flock. The future resolves when the nest is up and has taken
    /// its share of the bird names. If the nest is set to
    /// [take its share later](Self::rebalancing), the future doesn't wait for that.
    ///
    /// The future doesn't wait until the other nests can dial this one. Until they can, this nest
    /// gets no birds, and health reports [`Undialable`](crate::watching::Problem::Undialable).
    ///
    /// A nest that reaches no other nest may be the first of its deployment, or its network may be
    /// late. Unless [`form_after`](Self::form_after) is set, a nest without a store decides by its seeds:
    ///
    /// - If it isn't among them, it keeps dialling, and `join` fails after 60 s.
    /// - If it is among them, it founds a flock: after 2 s if the other seeds refuse the connection,
    ///   after 30 s if one is silent, and after 40 s if a host name doesn't resolve. A host name that
    ///   leads to this nest counts as its own address.
    ///
    /// Nests that reach each other form a flock within 2 s.
    ///
    /// A nest that has founded a flock alone logs a warning ([`Event::Alone`](crate::watching::Event::Alone))
    /// and keeps dialling the seeds. If two flocks find each other later, they merge.
    ///
    /// A nest without seeds founds a flock immediately. But if it has a fixed port, it first
    /// listens for 1.5 s. This gives the former peers of a restarted nest time to dial it.
    ///
    /// Dropping the future ends the nest at once. Dropping the last [`Flock`] handle later makes it leave.
    ///
    /// # With a store
    /// A nest founds a flock if no seed replies within 2 s, or within 40 s while a host name doesn't resolve.
    ///
    /// The addresses in the store serve as seeds until they are 6 s old. This nest waits at most 10 s for a reply from
    /// them. If they refuse this nest, it founds a flock, keeps dialling, and isn't ready. So nests that start together
    /// with different cluster keys may wait for each other.
    ///
    /// A nest that can't reach its store keeps its members, but admits no new nest with a store. After 10 s, `join`
    /// treats that as a refusal.
    ///
    /// # Errors
    /// - [`NotJoined`](StartError::NotJoined): no seed accepted this nest, and it may not found a flock, or a seed
    ///   refused its cluster key, certificate, flock name or clock. Or a nest with an incompatible version of Flock
    ///   runs at a seed or uses the store. If that nest was killed, `join` waits up to 6 s to see that it is dead.
    /// - [`NameTaken`](StartError::NameTaken): another nest of the flock has this nest's name.
    /// - [`TooFewNests`](StartError::TooFewNests): the flock's [policy](Self::policy) doesn't allow
    ///   a new nest at the moment.
    ///
    /// The other errors indicate an invalid setting or an operating system failure: see
    /// [`StartError`]. A failed join leaves no threads or sockets behind.
    pub async fn join(self) -> Result<Flock, StartError> {
        self.check_variables(true)?;
        self.check_policy()?;
        let span = spans::join(&self.flock, self.chosen.nest.as_deref());
        let joined = self.start(true).instrument(span.clone()).await;
        spans::finish(&span, joined.is_err().then_some("failed"));
        joined
    }

    /// Starts a flock that consists of this nest only. The nest opens no socket.
    ///
    /// # Errors
    /// A setting is wrong, or the operating system can't start a thread: see [`StartError`]. The start also
    /// fails if a nest of an incompatible version of Flock runs on the store.
    pub async fn local(mut self) -> Result<Flock, StartError> {
        self.check_variables(false)?;
        self.chosen.seeds = None;
        self.chosen.form_after = Some(Duration::ZERO);
        self.start(false).await
    }

    /// Returns a receiver for all of this nest's events. This includes events from the join itself,
    /// such as unreachable seeds and refused connections.
    pub fn events(&self) -> Events {
        self.events.listen()
    }
}
