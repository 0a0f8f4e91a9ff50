//! Stored claims keep their owners. The fixture never changes, and holds what `fill` wrote when they were new.

use flock_actix::transactions::{Taken, Transact as _};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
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
