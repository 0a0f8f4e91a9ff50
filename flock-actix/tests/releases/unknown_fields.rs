//! After a rollback, the old build keeps the stored fields that it doesn't know.

use flock_actix::birds::ById;
use flock_actix::check::Verdict;
use flock_actix::{BirdRef, Flock};
use serde_json::json;

use crate::check::{assert_finds, check};
use crate::deploys::{Deploys, has_problem};
use crate::fields::assert_says;
use crate::kept;
use crate::lots::new::LotCalls as _;
use crate::lots::old::LotCalls as _;
use crate::lots::{new, noted, old};
use crate::site::Site;

fn lot<B: ById<Args = u32>>(nest: &Flock) -> BirdRef<B> {
    nest.by_id::<B>(1).unwrap()
}

/// Gives lot 1 a note in its state, in its reserve, in three bids and in an offer.
async fn fill(site: &Site) {
    let nest = site.nest::<new::Lot>().await;
    let lot = lot::<new::Lot>(&nest);
    lot.annotate("mint".into()).await.unwrap();
    for cents in [10, 20, 30] {
        lot.place(noted(cents)).await.unwrap();
    }
    lot.offer(7, noted(70)).await.unwrap();
    nest.leave().await.unwrap();
}

on!(memory, sqlite, postgres: they_are_there_after_changes_and_a_second_deploy);
async fn they_are_there_after_changes_and_a_second_deploy(site: &Site) {
    fill(site).await;
    for _ in 0..3 {
        let nest = site.nest::<old::Lot>().await;
        lot::<old::Lot>(&nest).look().await.unwrap();
        lot::<old::Lot>(&nest).raise().await.unwrap();
        assert_eq!(nest.health().problems, []);
        nest.leave().await.unwrap();
    }

    let nest = site.nest::<new::Lot>().await;
    let table = nest.view::<new::StateRow>();
    table.clone().filled().await.unwrap();
    let rows = table.all().await.unwrap();
    assert_eq!((rows[0].views, rows[0].note.as_deref()), (3, Some("mint")));
    let (state, offers) = lot::<new::Lot>(&nest).show().await.unwrap();
    assert_eq!(state.reserve, new::Bid { cents: 3, note: Some("mint".into()) });
    assert_eq!(state.bids, [30, 20, 10].map(noted));
    assert_eq!(offers, [new::Bid { cents: 73, ..noted(70) }]);
    nest.leave().await.unwrap();
}

#[actix::test]
async fn a_field_whose_place_is_lost_is_copied_and_reported_and_goes_nowhere_else() {
    let site = Site::memory().unwrap();
    fill(&site).await;
    let nest = kept::nest::<old::Lot>(&site).await;
    let copies = || kept::api(&nest, "copies?name=lot-1", "")["copies"].clone();
    lot::<old::Lot>(&nest).look().await.unwrap();
    assert_eq!(copies(), json!([]));
    lot::<old::Lot>(&nest).raise_first_bid().await.unwrap();
    lot::<old::Lot>(&nest).offer(7, old::Bid { cents: 71 }).await.unwrap();
    has_problem(&nest, &["lot-1", "`note`"]).await;
    assert_says(copies(), &["note 10", "note 70"]);
    nest.leave().await.unwrap();

    let nest = site.nest::<new::Lot>().await;
    let (state, offers) = lot::<new::Lot>(&nest).show().await.unwrap();
    assert_eq!(state.bids, [new::Bid { cents: 11, note: None }, noted(20), noted(30)]);
    assert_eq!(offers, [new::Bid { cents: 71, note: None }]);
    assert_eq!(state.note.as_deref(), Some("mint"));
}

#[simulated::test]
async fn the_check_before_a_rollback_tells_what_is_kept_lost_and_stranded() {
    let site = Site::memory().unwrap();
    let nest = site.nest::<new::Lot>().await;
    lot::<new::Lot>(&nest).annotate("mint".into()).await.unwrap();
    lot::<new::Lot>(&nest).offer(7, noted(70)).await.unwrap();
    let report = check::<old::Lot>(&site).await;
    let kept = [
        "1 unknown but kept lot-1: the field `note` of the state",
        "1 unknown but kept lot-1: the field `note` of an entry of the map \"offers\"",
    ];
    assert_finds(&report, 0, &kept);
    assert_says(report, &["PASSED"]);

    lot::<new::Lot>(&nest).place(noted(10)).await.unwrap();
    nest.by_id::<new::Lot>(2).unwrap().ship(new::Shipping::Courier).await.unwrap();
    let report = check::<old::Lot>(&site).await;
    assert_eq!(report.birds_with(Verdict::Dropped), 1);
    assert_eq!(report.birds_with(Verdict::Unreadable), 1);
    assert_says(report, &["`note` in a list of the state", "Courier", "FAILED"]);
}

#[actix::test]
async fn a_patch_keeps_them_and_so_does_its_undoing() {
    let site = Site::memory().unwrap();
    fill(&site).await;
    let nest = kept::nest::<old::Lot>(&site).await;
    let patch = |key, entry: Option<&str>, changes| {
        let map = entry.map(|_| "offers");
        let body = json!({
            "name": "lot-1", "map": map, "entry": entry, "changes": changes, "reason": "T-1", "key": key, "apply": true,
        });
        kept::api(&nest, "patch", &body.to_string())["undo"].clone()
    };
    patch("a", None, r#"{"reserve": {"cents": 5}}"#);
    patch("b", Some("7"), r#"{"cents": 71}"#);
    let undo = patch("c", Some("7"), r#"{"cents": 72}"#);
    kept::api(
        &nest,
        "restore",
        &json!({ "name": "lot-1", "copy": undo, "apply": true }).to_string(),
    );
    nest.leave().await.unwrap();

    let nest = site.nest::<new::Lot>().await;
    let (state, offers) = lot::<new::Lot>(&nest).show().await.unwrap();
    assert_eq!(state.reserve, new::Bid { cents: 5, note: Some("mint".into()) });
    assert_eq!(offers, [new::Bid { cents: 71, ..noted(70) }]);
}

/// Builds of a user. The first has a phone number and two maps.
macro_rules! user {
    ($build:ident { $($phone:ident)? } [$($map:ident $name:literal)*] $($dropped:literal)?) => {
        #[allow(dead_code, reason = "each test uses its own part of a build")]
        mod $build {
            use flock_actix::prelude::*;

            #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
            pub(super) struct Profile { pub(super) name: String, $(pub(super) $phone: Option<String>)? }

            #[derive(Hatch)]
            pub(super) struct User { profile: Stored<Profile>, $(#[hatch(map = $name)] $map: StoredMap<u8, Profile>,)* }

            #[species("user", id = u32)]
            impl User {
                const DROPPED_FIELDS: &[&str] = &[$($dropped)?];

                pub(super) fn set(&mut self, profile: Profile) {
                    $(self.$map.insert(0, profile.clone());)*
                    *self.profile.write() = profile;
                }

                pub(super) fn rename(&mut self, name: String) {
                    self.profile.write().name = name;
                }

                pub(super) fn unfriend(&mut self) {
                    self.friends.remove(&0);
                }
            }
        }
    };
}

user!(full { phone } [friends "friends" blocked "blocked"]);
user!(without_phone {} [friends "friends" blocked "blocked"]);
user!(without_map { phone } [friends "friends"]);
user!(declared { phone } [friends "friends"] "blocked");

/// Ada has a phone number, and `B` runs now.
async fn rolled_back_to<B: ById<Args = u32>>() -> (Deploys, BirdRef<B>) {
    use full::UserCalls;
    let mut flock = Deploys::of::<full::User>().await;
    let ada = full::Profile { name: "Ada".into(), phone: Some("555".into()) };
    lot::<full::User>(flock.nest()).set(ada).await.unwrap();
    flock.deploy::<B>().await;
    let user = lot(flock.nest());
    (flock, user)
}

#[simulated::test]
async fn a_field_that_outlasts_a_reset_is_reported() {
    use without_phone::{User, UserCalls};
    let (flock, user) = rolled_back_to::<User>().await;
    user.rename("Bob".into()).await.unwrap();
    assert_eq!(flock.nest().health().problems, []);
    user.rename(String::new()).await.unwrap();
    has_problem(flock.nest(), &["user-1", "reset", "`phone`"]).await;
}

#[simulated::test]
async fn the_field_of_a_removed_entry_is_reported() {
    use without_phone::{User, UserCalls};
    let (flock, user) = rolled_back_to::<User>().await;
    user.unfriend().await.unwrap();
    has_problem(flock.nest(), &["user-1", "lose", "`phone`"]).await;
}

#[simulated::test]
async fn a_map_that_no_field_opens_is_reported_unless_it_is_declared() {
    let (flock, user) = rolled_back_to::<without_map::User>().await;
    without_map::UserCalls::unfriend(&user).await.unwrap();
    has_problem(flock.nest(), &["user-1", "the map \"blocked\""]).await;
    let (flock, user) = rolled_back_to::<declared::User>().await;
    declared::UserCalls::unfriend(&user).await.unwrap();
    assert_eq!(flock.nest().health().problems, []);
}
