//! Stored claims keep their owners. The fixtures never change. They hold what `fill` and `fill_with_owners` wrote at first.

use flock_actix::transactions::{Taken, Transact as _};
use flock_actix::{BirdRef, Builder, Flock, Hatch, Stored, species};
use harness::TempDir;

use crate::format_3::flockctl;
use crate::helpers::{FLOCK, postgres};

const ADA: &str = "ada@example.com";
const BOB: &str = "bob@example.com";
const SLUG: (i8, &str, bool) = (-7, "café", true);

#[derive(Hatch)]
struct User(Stored<Option<String>>);

#[species("user", id = u64)]
impl User {
    fn set_address(&mut self, address: String) -> Option<String> {
        self.0.write().replace(address)
    }

    fn close(&mut self) {
        self.0.delete();
    }
}

fn program(url: &str) -> Builder {
    Flock::builder(FLOCK).store(url).species::<User>()
}

/// The future must be `Send`, as in a handler of axum.
async fn set_address(nest: &Flock, id: u64, address: &str) -> Result<(), Taken> {
    let user = nest.by_id::<User>(id).unwrap();
    let address = address.to_owned();
    let handler = async move {
        let change = user.transaction("set address", &address[..1], &address).run(async |tx| {
            let old = tx.call(user.set_address(address.clone())).await;
            tx.change_claim("e-mail", old.as_deref(), &address, id).await?;
            tx.claim("slug", (id == 1).then_some(SLUG), user.name()).await
        });
        change.await.unwrap()
    };
    tokio::spawn(handler).await.unwrap()
}

async fn fill(url: &str) {
    let nest = program(url).local().await.unwrap();
    set_address(&nest, 1, BOB).await.unwrap();
    set_address(&nest, 1, ADA).await.unwrap();
}

async fn check(export: &str, url: &str) {
    flockctl(&["import", export, "--store", url]);
    let report = program(url).check().await.unwrap();
    let claims = &report.species[0];
    assert_eq!((&*claims.name, claims.birds, claims.findings.len()), ("flock.claim", 2, 0));
    let nest = program(url).local().await.unwrap();
    assert_eq!(nest.owner_of("slug", SLUG).await, Ok(Some("user-1".to_owned())));
    assert_eq!(set_address(&nest, 2, ADA).await.unwrap_err().kind(), "e-mail");
    assert_eq!(set_address(&nest, 1, BOB.to_uppercase().as_str()).await, Ok(()));
    assert_eq!(set_address(&nest, 2, BOB).await, Ok(()));
    assert_eq!(set_address(&nest, 3, ADA).await, Ok(()));
    assert_eq!(nest.owner_of("e-mail", ADA).await, Ok(Some(3)));
}

#[actix::test]
async fn claims_of_format_1_keep_their_owners() {
    let folder = TempDir::new().unwrap();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/fixtures/claims-1.jsonl");
    check(fixture, &format!("sqlite:{}", folder.path().join("users.db").display())).await;
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn claims_move_from_sqlite_to_postgres() {
    let Some(server) = postgres("") else { return };
    let folder = TempDir::new().unwrap();
    let path = |name| folder.path().join(name).display().to_string();
    let source = format!("sqlite:{}", path("users.db"));
    fill(&source).await;
    flockctl(&["export", &path("export"), "--store", &source]);
    check(&path("export"), &server.url()).await;
}

async fn own(nest: &Flock, id: u64, address: &str) -> Result<(), Taken> {
    let user = nest.by_id::<User>(id).unwrap();
    let address = address.to_owned();
    let handler = async move {
        let begun = user.transaction("own", &address, &());
        let owned = begun.run(async |tx| {
            tx.owner_of::<BirdRef<User>>("e-mail", &address).await;
            tx.claim("e-mail", &address, &user).await
        });
        owned.await.unwrap()
    };
    tokio::spawn(handler).await.unwrap()
}

/// User 2 is deleted, and the row of its claim is still there.
async fn fill_with_owners(url: &str) {
    let nest = program(url).local().await.unwrap();
    own(&nest, 1, ADA).await.unwrap();
    own(&nest, 2, BOB).await.unwrap();
    nest.by_id::<User>(2u64).unwrap().close().await.unwrap();
}

async fn check_owners(export: &str, url: &str) {
    flockctl(&["import", export, "--store", url]);
    let nest = program(url).local().await.unwrap();
    assert_eq!(nest.owner_of("e-mail", ADA).await, Ok(nest.by_id::<User>(1u64).ok()));
    assert_eq!(nest.owner_of::<u64>("e-mail", BOB).await, Ok(None));
    assert!(own(&nest, 3, ADA).await.is_err());
    for user in ["user-1", "user-2"] {
        nest.erase(user).await.unwrap();
    }
    assert_eq!(nest.stored_birds::<User>(None, 9).await.unwrap().len(), 0);
    assert_eq!(
        program(url).check().await.unwrap().species.iter().map(|one| one.birds).sum::<u64>(),
        0
    );
    assert_eq!((own(&nest, 4, ADA).await, own(&nest, 4, BOB).await), (Ok(()), Ok(())));
}

#[actix::test]
async fn birds_of_format_9_keep_their_claims_until_they_are_erased() {
    let folder = TempDir::new().unwrap();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/fixtures/format-9.jsonl");
    check_owners(fixture, &format!("sqlite:{}", folder.path().join("users.db").display())).await;
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn the_claims_of_birds_move_from_sqlite_to_postgres() {
    let Some(server) = postgres("") else { return };
    let folder = TempDir::new().unwrap();
    let path = |name| folder.path().join(name).display().to_string();
    let source = format!("sqlite:{}", path("users.db"));
    fill_with_owners(&source).await;
    flockctl(&["export", &path("export"), "--store", &source]);
    check_owners(&path("export"), &server.url()).await;
}
