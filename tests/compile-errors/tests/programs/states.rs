use flock_actix::__private::anyhow;
use flock_actix::state::{OldState, Versioned};
use flock_actix::{Hatch, Stored, species};

struct Profile;

impl Versioned for Profile {
    const VERSION: u32 = 2;

    fn upgrade(_: OldState) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

#[derive(Hatch)]
struct User(Stored<Profile>);

#[species("user")]
impl User {}

fn main() {}
