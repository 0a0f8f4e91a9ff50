//! Builds of the species `lot`. `new` adds a field in each kind of place, a variant and methods. `trimmed` adds the
//! same, and also removes a field and a method.

macro_rules! build {
    ($build:ident, note: [$($note:ident)?], title: [$($title:ident)?], [$($variant:ident)?], $($methods:tt)*) => {
        #[allow(dead_code, reason = "each test uses its own part of a build")]
        pub(crate) mod $build {
            use flock_actix::prelude::*;
            use flock_actix::views::Table;
            use serde::{Deserialize, Serialize};

            #[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(crate) enum Shipping { #[default] Post, $($variant)? }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(crate) struct Bid { pub(crate) cents: u64, $(pub(crate) $note: Option<String>)? }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, Table)]
            #[table("lots", of = Lot, only(views $(, $note)?))]
            pub(crate) struct State {
                pub(crate) views: u32,
                pub(crate) shipping: Shipping,
                pub(crate) reserve: Bid,
                pub(crate) bids: Vec<Bid>,
                $(#[serde(default)] pub(crate) $title: String,)?
                $(pub(crate) $note: Option<String>,)?
            }

            #[derive(Hatch)]
            pub(crate) struct Lot {
                state: Stored<State>,
                #[hatch(map = "offers")]
                offers: StoredMap<u32, Bid>,
                flock: Flock,
                _feed: Feed<Self>,
            }

            impl Publishes for Lot {
                type Event = ();
                type Presence = ();
            }

            #[species("lot", id = u32)]
            impl Lot {
                pub(crate) fn look(&mut self) -> u32 {
                    self.state.write().views += 1;
                    self.state.read().views
                }

                pub(crate) fn show(&self) -> (State, Vec<Bid>) {
                    (self.state.read().clone(), self.offers.read().values().cloned().collect())
                }

                #[message(type = Place, inbox)]
                pub(crate) fn place(&mut self, bid: Bid) {
                    self.state.write().bids.push(bid);
                }

                pub(crate) fn forward(&mut self, bid: Bid, to: u32) {
                    let to = self.flock.by_id::<Self>(to).unwrap();
                    self.state.deliver(&to, Place { bid }).unwrap();
                }

                pub(crate) fn offer(&mut self, by: u32, bid: Bid) {
                    self.offers.insert(by, bid);
                }

                pub(crate) fn ship(&mut self, by: Shipping) {
                    self.state.write().shipping = by;
                }

                /// Changes the reserve and all offers, and reverses the bids.
                pub(crate) fn raise(&mut self) {
                    self.state.write().reserve.cents += 1;
                    self.state.write().bids.reverse();
                    let bidders = Vec::from_iter(self.offers.read().keys().copied());
                    for by in bidders {
                        self.offers.get_mut(&by).unwrap().cents += 1;
                    }
                }

                pub(crate) fn raise_first_bid(&mut self) {
                    self.state.write().bids[0].cents += 1;
                }

                $($methods)*
            }
        }
    };
}

build!(old, note: [], title: [title], [],
    pub(crate) fn rename(&mut self, title: String) {
        self.state.write().title = title;
    }

    pub(crate) fn postage(&self) -> u32 {
        5
    }
);

build!(new, note: [note], title: [title], [Courier],
    pub(crate) fn rename(&mut self, title: String) {
        self.state.write().title = title;
    }

    pub(crate) fn postage(&self, #[serde(default)] is_express: bool, #[serde(default = "crate::lots::yes")] is_insured: bool) -> u32 {
        4 + 10 * u32::from(is_express) + u32::from(is_insured)
    }

    #[message(inbox)]
    pub(crate) fn annotate(&mut self, note: String) {
        let mut state = self.state.write();
        state.note = Some(note.clone());
        state.reserve.note = Some(note);
    }

    #[message(type = Note)]
    pub(crate) fn note(&self) -> Option<String> {
        self.state.read().note.clone()
    }

    pub(crate) fn plan(&mut self, wait: std::time::Duration, bid: Bid) {
        let schedule = flock_actix::reminders::Schedule::after(wait);
        self.state.remind_with("bid", schedule, &bid).unwrap();
    }

    fn planned(&mut self, due: Due<Bid>) {
        self.state.write().bids.push(due.value);
    }
);

build!(trimmed, note: [note], title: [], [Courier],
    const DROPPED_FIELDS: &[&str] = &["title"];

    pub(crate) fn note(&self) -> Option<String> {
        self.state.read().note.clone()
    }
);

const fn yes() -> bool {
    true
}

pub(crate) fn noted(cents: u64) -> new::Bid {
    new::Bid { cents, note: Some(format!("note {cents}")) }
}
