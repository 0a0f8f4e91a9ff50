//! A bird with named maps and a stalled outbox, as an operator sees and mends it.

use std::time::Duration;

use flock_actix::state::StoredMap;
use flock_actix::testing::{TestClock, TestFlock};
use flock_actix::{Flock, Hatch, MethodError, Stored, species};

use crate::flockctl::diary::operated;
use crate::flockctl::program::Ctl;

#[derive(Hatch)]
struct Depot {
    got: Stored<Vec<String>>,
    #[hatch(map = "bins")]
    bins: StoredMap<u8, u8>,
    #[hatch(map = "sent")]
    sent: StoredMap<String, bool>,
    flock: Flock,
}

#[species("depot", id = u64)]
impl Depot {
    fn ship(&mut self, parcel: String) -> Result<(), MethodError> {
        (0..100).for_each(|bin| _ = self.bins.insert(bin, 0));
        self.sent.insert(parcel.clone(), true);
        Ok(self.got.deliver(&self.flock.by_id::<Self>(2)?, Accept { parcel })?)
    }

    #[message(type = Accept)]
    fn accept(&mut self, parcel: String) -> Result<(), String> {
        self.got.write().push(parcel.clone());
        if parcel == "eel" { Err("no \x1b[2J fish".into()) } else { Ok(()) }
    }
}

#[tokio::test]
async fn status_shows_a_stalled_outbox_and_resume_drops_its_first_message() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let flock =
        TestFlock::with(1, move |nest| operated(nest).species::<Depot>().clock(&shared)).await;
    let (depot, ctl) = (flock.nest(0).by_id::<Depot>(1).unwrap(), Ctl::of(flock.nest(0)));
    for parcel in ["eel", "tea"] {
        depot.ship(parcel.into()).await.unwrap().unwrap();
    }
    clock.set_ahead(Duration::from_secs(40));

    let status = ctl.until("status", |run| run.out.contains("from depot-1 to depot-2. Repair"));
    assert!(status.code == 7 && !status.out.contains('\x1b'), "{}", status.out);
    let shown = ctl.ok("bird depot-1");
    assert!(shown.contains("Map \"bins\"") && shown.contains("Map \"sent\""), "{shown}");
    let tea = shown.lines().find(|line| line.contains("Accept") && line.contains("tea")).unwrap();
    let resume = format!("resume depot-1 depot-2 {}", tea.split_whitespace().nth(1).unwrap());

    ctl.fails(&resume, 8, "hint: add --yes");
    ctl.fails("resume depot-1 depot-2 7 -y", 3, "hint: `flockctl bird FROM`");
    assert!(ctl.ok(&format!("{resume} -y")).ends_with("dropped messages: 1\n"));
    assert!(!ctl.until("bird depot-2", |run| run.out.contains("\"tea\"")).out.contains("eel"));
    ctl.until("status", |run| run.code == 0);
}
