//! The records of birds with reminders whose instances have just ended or departed here.
//!
//! During a heal, the other side may remove such a bird as idle before it has the reminders. This
//! nest then restores the record.

use crate::collections::name_map::NameMap;
use crate::nest::reminders::Reminders;
use crate::registry::Record;
use crate::{BirdName, Time};

#[derive(Debug, Default)]
pub(crate) struct Backups(NameMap<(Record, Time)>);

impl Backups {
    pub(crate) fn keep(&mut self, record: Record, until: Time) {
        self.0.insert(record.name.clone(), (record, until));
    }

    pub(super) fn get(&self, name: &BirdName) -> Option<&Record> {
        self.0.get(name).map(|(record, _)| record)
    }

    /// Drops the record of a bird without reminders. A stop deletes them, so no backup can bring a
    /// stopped bird back.
    #[inline]
    pub(crate) fn drop_unneeded(&mut self, reminders: &Reminders, name: &BirdName) {
        if !self.0.is_empty() && !reminders.has_reminders(name) {
            self.0.remove(name);
        }
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|_, (_, until)| now < *until);
    }
}
