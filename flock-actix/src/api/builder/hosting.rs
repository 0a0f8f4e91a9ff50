//! The settings that determine where and when birds run.

use flock_proto::NestName;

use crate::{Builder, StartError};

impl Builder {
    /// Adds a label to this nest. Birds that ask for a label run only on nests that have it: see
    /// [`Bird::NEST_LABELS`](crate::Bird::NEST_LABELS) and [`Start::on`](crate::Request::on).
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.hosting.labels.insert(label.into());
        self
    }

    /// Sets this nest's failure domain, such as its rack or data centre: see
    /// [`Standby::spread`](crate::Standby::spread).
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.hosting.zone = Some(zone.into());
        self
    }

    /// Checks the labels and the zone, and collects the rules of all species.
    pub(super) fn prepare_hosting(&mut self) -> Result<(), StartError> {
        let mut texts = self.hosting.labels.iter().chain(&self.hosting.zone);
        if let Some(bad) = texts.find(|text| NestName::new(text).is_err()) {
            return Err(StartError::BadLabel(bad.clone()));
        }
        self.hosting.species = self.species.iter().map(|(id, it)| (*id, it.rules)).collect();
        Ok(())
    }
}
