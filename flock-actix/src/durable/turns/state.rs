//! The bird's state as a participant of turns. A turn that writes encodes all of it, and undoing decodes the last
//! sealed bytes. If the state's type has a `downgrade`, those bytes are in the previous version. Each turn then also
//! encodes the state before it changes it, so that it can be undone.

use std::any::Any;
use std::cell::{Ref, RefCell};
use std::rc::Rc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{self, StorableValue};
use crate::base::error::CallError;
use crate::base::error::UNDONE;
use crate::base::error::amounts::Size;
use crate::durable::format::copies::Part;
use crate::durable::format::record::Record;
use crate::durable::headroom::Limit;
use crate::durable::patches::editor::Editor;
use crate::durable::storage::gate::Gate;
use crate::durable::turns::participant::{Committed, Participant, Turn, Unsealed};
use crate::durable::turns::unknown_fields::{STATE_KEY, UnknownFields};
use crate::engine::versions::downgrade::Downgrader;
use crate::engine::versions::state::State;
use crate::store::Changes;

/// Decodes a value when a turn is undone. Only a species with methods needs one.
pub(crate) type Decode<T> = Box<dyn Fn(&[u8]) -> Result<T, CallError>>;

/// A value with its version.
type Prepared<'a> = (Ref<'a, dyn Any>, u32);

#[derive(Default)]
pub(crate) struct StatePart {
    sealed: Option<State>,
    /// `None` until `hatch` asks for the state.
    value: Option<Box<dyn Value>>,
    is_written: bool,
    prepared: Option<State>,
    /// What undoing goes back to while no state is sealed in the value's own version.
    initial: Option<Bytes>,
    /// The length of the sealed state when the value was last weighed, and that weight.
    weighed: (usize, usize),
    pub(crate) unknown: Option<Box<UnknownFields>>,
}

pub(crate) struct Typed<T> {
    pub(crate) value: Rc<RefCell<T>>,
    pub(crate) version: u32,
    pub(crate) max_bytes: usize,
    pub(crate) decode: Option<Decode<T>>,
    pub(crate) downgrader: Option<Downgrader>,
}

trait Value {
    /// Also returns whether the state has got any of the `unknown` fields.
    fn encode(
        &self,
        gate: &Gate,
        unknown: Option<&mut UnknownFields>,
    ) -> Result<(State, bool), Unsealed>;
    /// Follows a successful call of `encode`. Returns the state in its previous version, if it fits.
    fn downgraded(&self) -> Option<State>;
    fn version(&self) -> u32;
    fn downgrader(&self) -> Option<Downgrader>;
    fn can_restore(&self) -> bool;
    /// Follows a successful call of `encode`.
    fn any(&self) -> Ref<'_, dyn Any>;
    /// `None` while a future holds a guard.
    fn weigh(&self, encoded: Option<&[u8]>) -> Option<usize>;
    fn restore(&self, bytes: &[u8]) -> Result<(), String>;
    /// Returns what replaces the value, if the editor has a new one.
    fn edit(&self, editor: &mut Editor<'_>) -> Result<Option<Box<dyn FnOnce()>>, String>;
}

impl StatePart {
    /// The state as it was loaded. `Err` if the bird has taken its state already.
    pub(crate) fn loaded(&self) -> Result<Option<State>, ()> {
        self.value.is_none().then(|| self.sealed.clone()).ok_or(())
    }

    pub(crate) fn attach<T: Serialize + DeserializeOwned + 'static>(&mut self, value: Typed<T>) {
        self.value = Some(Box::new(value));
    }

    /// The value and its version, if the open turn has prepared them.
    pub(crate) fn prepared(&self) -> Result<Option<Prepared<'_>>, &'static str> {
        let value = self.value.as_ref().ok_or("it takes a state, but the bird has none")?;
        Ok(self.prepared.as_ref().map(|_| (value.any(), value.version())))
    }

    pub(super) const fn sealed(&self) -> Option<&State> {
        self.sealed.as_ref()
    }

    /// The state's downgrade, if the sealed state is stranded, which means that it can't be downgraded.
    pub(crate) fn stranded(&self) -> Option<Downgrader> {
        let stored = self.sealed.as_ref()?.version;
        self.value.as_ref()?.downgrader().filter(|downgrader| downgrader.strands(stored))
    }

    /// The sealed state, if the prepared one is the first that can't be downgraded.
    pub(super) fn last_before_stranding(&self) -> Option<&State> {
        let next = self.prepared.as_ref()?.version;
        let last = self.sealed.as_ref().filter(|sealed| sealed.version < next)?;
        self.value
            .as_ref()?
            .downgrader()
            .filter(|downgrader| downgrader.strands(next))
            .map(|_| last)
    }

    /// The sealed state, if the prepared one loses a field that this build doesn't know.
    pub(super) fn losing_fields(&self) -> Option<State> {
        let (_, version, value) = self.unknown.as_ref()?.to_copy().next()?;
        Some(State { version, value: value.clone() })
    }

    /// The sealed bytes, if they have the value's own version.
    fn restorable(&self) -> Option<&Bytes> {
        let version = self.value.as_ref()?.version();
        self.sealed.as_ref().filter(|sealed| sealed.version == version).map(|sealed| &sealed.value)
    }

    /// The length of the sealed bytes.
    pub(crate) fn length(&self) -> usize {
        self.sealed.as_ref().map_or(0, |sealed| sealed.value.len())
    }

    /// About how much memory the value and its sealed bytes take. The value is weighed again only when the
    /// length of those has changed by an eighth.
    pub(crate) fn weight(&mut self) -> usize {
        let length = self.length();
        if length.abs_diff(self.weighed.0) > self.weighed.0 / 8
            && let Some(value) = &self.value
            && let Some(weight) = value.weigh(self.restorable().map(|bytes| &bytes[..]))
        {
            self.weighed = (length, weight);
        }
        length + self.weighed.1
    }

    /// Lets the editor replace the state in the open turn. If it does, returns the old one.
    pub(crate) fn edit(
        &mut self,
        turn: Turn<'_>,
        editor: &mut Editor<'_>,
    ) -> Result<Option<Part>, String> {
        let value = self.value.as_ref().ok_or("the bird has no state; name an entry of a map")?;
        let Some(replace) = value.edit(editor)? else { return Ok(None) };
        self.write(turn);
        replace();
        Ok(Some(Part::State(self.sealed.clone())))
    }

    /// Makes the open turn write the state. Call this before the value changes.
    pub(crate) fn write(&mut self, turn: Turn<'_>) {
        if !std::mem::replace(&mut self.is_written, true) && self.restorable().is_none() {
            let value = self.value.as_ref().filter(|value| value.can_restore());
            self.initial =
                value.and_then(|value| Some(value.encode(turn.gate, None).ok()?.0.value));
        }
    }
}

impl Participant for StatePart {
    fn load(bird: &mut Committed) -> Self {
        let sealed = bird.record.state.take();
        Self { sealed, ..Self::default() }
    }

    fn has_changes(&self) -> bool {
        self.is_written
    }

    fn prepare(&mut self, turn: Turn<'_>) -> Result<(), Unsealed> {
        let is_needed = self.is_written || (self.sealed.is_none() && turn.has_changes);
        let value = self.value.as_ref().filter(|_| is_needed && !turn.deletes);
        self.unknown.iter_mut().for_each(|unknown| unknown.discard());
        self.prepared = None;
        let Some(value) = value else { return Ok(()) };
        let (own, has_unknown) = value.encode(turn.gate, self.unknown.as_deref_mut())?;
        // The previous version has no place for those fields.
        self.prepared = Some(if has_unknown { own } else { value.downgraded().unwrap_or(own) });
        Ok(())
    }

    fn seal(&mut self, _: Turn<'_>, _: &mut Changes) {
        self.unknown.iter_mut().for_each(|unknown| unknown.seal());
        self.sealed = self.prepared.take().or(self.sealed.take());
        self.is_written = false;
        self.initial = None;
    }

    fn discard(&mut self) -> Result<(), String> {
        let before = self.initial.take().or_else(|| self.restorable().cloned());
        self.prepared = None;
        self.unknown.iter_mut().for_each(|unknown| unknown.discard());
        match (std::mem::take(&mut self.is_written), &self.value) {
            (true, Some(value)) => value.restore(&before.ok_or("the first state can't be stored")?),
            _ => Ok(()),
        }
    }

    fn record(&self, record: &mut Record) {
        record.state.clone_from(&self.sealed);
    }

    fn close(&mut self, _: &Gate) {
        drop(self.value.take());
        self.unknown = None;
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Value for Typed<T> {
    fn encode(
        &self,
        gate: &Gate,
        unknown: Option<&mut UnknownFields>,
    ) -> Result<(State, bool), Unsealed> {
        let state = self.value.try_borrow().or(Err(Unsealed::Guarded))?;
        let kept =
            codec::refuse_inner_versions(&*state).and_then(|()| codec::encode_for_storage(&*state));
        let own = match kept {
            Ok(StorableValue { bytes, round_trip_error: None }) => bytes,
            Ok(StorableValue { round_trip_error: Some(why), .. }) | Err(why) => {
                let why = format!("the bird's state can't be stored, and {UNDONE}: {why}");
                return Err(Unsealed::Unstorable(why));
            }
        };
        let merged = unknown.and_then(|unknown| unknown.merge(&STATE_KEY, &*state, &own));
        let has_unknown = merged.is_some();
        let value = merged.unwrap_or(own);
        check_length(gate, value.len(), self.max_bytes)?;
        Ok((State { version: self.version, value }, has_unknown))
    }

    fn downgraded(&self) -> Option<State> {
        let downgrader = self.downgrader?;
        let value = downgrader.encode(&*self.value.borrow())?;
        let version = downgrader.previous_version();
        (value.len() <= self.max_bytes).then_some(State { version, value })
    }

    fn version(&self) -> u32 {
        self.version
    }

    fn downgrader(&self) -> Option<Downgrader> {
        self.downgrader
    }

    fn any(&self) -> Ref<'_, dyn Any> {
        self.value.borrow()
    }

    fn can_restore(&self) -> bool {
        self.decode.is_some()
    }

    fn weigh(&self, encoded: Option<&[u8]>) -> Option<usize> {
        Some(codec::weigh(&*self.value.try_borrow().ok()?, encoded))
    }

    fn edit(&self, editor: &mut Editor<'_>) -> Result<Option<Box<dyn FnOnce()>>, String> {
        let old = self.value.try_borrow_mut().or(Err("a guard of the state is held"))?;
        let mut next = None::<T>;
        let is_changed = editor.edit(&*old, &mut next)?;
        let value = self.value.clone();
        Ok(next.filter(|_| is_changed).map(|next| Box::new(move || drop(value.replace(next))) as _))
    }

    fn restore(&self, bytes: &[u8]) -> Result<(), String> {
        let decode = self.decode.as_ref().ok_or("the species has no methods")?;
        let before = decode(bytes).map_err(|error| error.text().to_owned())?;
        *self.value.try_borrow_mut().or(Err("a guard of the state is held"))? = before;
        Ok(())
    }
}

fn check_length(gate: &Gate, length: usize, limit: usize) -> Result<(), Unsealed> {
    if length > limit {
        return Err(Unsealed::Unstorable(format!(
            "the bird's state would have {}, more than the {} that `Builder::snapshot_bytes` \
             allows; {UNDONE}",
            Size(length),
            Size(limit)
        )));
    }
    Limit::StateBytes.watch(gate, length, limit);
    Ok(())
}
