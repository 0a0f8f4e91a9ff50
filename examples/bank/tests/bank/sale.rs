//! The answers to single buyers. The demonstration has many buyers at once.

use anyhow::Result;

use crate::database::{BALANCES, Database};
use crate::server::{RELEASE_1, Server};

#[test]
fn a_buyer_pays_once_for_each_ticket_and_nothing_without_one() -> Result<()> {
    let database = Database::sqlite()?;
    let server = Server::start(RELEASE_1, "nest-1", &database)?;
    assert_eq!(server.transfer("key=all&payer=1&payee=2&cents=9950")?.0, 200);
    assert_eq!(server.buy("key=a&buyer=1")?, (402, "declined".into()));
    assert_eq!(server.buy("key=all&buyer=1")?.0, 409);
    assert_eq!(server.buy("key=&buyer=1")?.0, 400);
    assert_eq!(server.buy("key=a&buyer=0")?.0, 400);
    assert_eq!(server.buy("key=a&buyer=100")?.0, 404);

    for number in (1..=50).chain([7]) {
        assert_eq!(server.buy(&format!("key={number}&buyer=2"))?, (200, number.to_string()));
    }
    assert_eq!(server.buy("key=51&buyer=2")?, (410, "sold out".into()));
    database.wait_for(BALANCES, &["0|15000", "1|50", "2|14950"])?;
    database.ensure_ledger_agrees()
}
