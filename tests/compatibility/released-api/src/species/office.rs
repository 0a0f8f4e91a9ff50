//! A species with two schedules.

use std::time::SystemTime;

use flock_actix::{Hatch, MethodError, Stored, species};

#[derive(Hatch)]
pub(crate) struct Office(Stored<u32>);

#[species("office")]
impl Office {
    #[schedule("0 3 * * *", zone = "Europe/Berlin")]
    fn night(&mut self) {
        *self.0.write() += 1;
    }

    #[schedule("0 8 * * MON", zone = "UTC")]
    fn week(&mut self, _due: SystemTime) -> Result<(), MethodError> {
        Ok(())
    }

    pub(crate) fn schedules(&self) -> usize {
        self.0.reminders().len()
    }
}
