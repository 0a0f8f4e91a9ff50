//! What the HTTP handlers wait for, and what they refuse.

use serde_json::{Value, json};
use shop::order::Step;
use shop::random_id;

use crate::client::Client;
use crate::nests::{Nests, sandbox};

#[test]
fn a_payment_is_answered_at_once_and_its_outcome_after_the_webhook() {
    let provider = sandbox();
    let nests = Nests::of(1, None, Some(provider.clone()));
    let ada = Client::sign_up(&nests, "ada");
    let order = ada.place(&json!({ "0": [1], "1": [1] }));
    assert_eq!(ada.outcome(order), Step::Unpaid);
    assert_eq!(ada.outcome(ada.place(&json!({ "1": [1] }))), Step::SeatsTaken);
    ada.pay(order, "declined");
    assert_eq!(ada.outcome(order), Step::Declined);

    provider.send_webhooks_to(Vec::new());
    ada.pay(order, "good");
    assert_eq!(ada.page("orders").0[1].step, Step::Charging);
    provider.send_webhooks_to(vec![format!("{}/api/webhook", nests.url().unwrap())]);
    assert_eq!(ada.outcome(order), Step::Paid);
}

#[test]
fn a_nest_without_a_provider_takes_payments_in_its_own_sandbox() {
    let nests = Nests::alone();
    let ada = Client::sign_up(&nests, "ada");
    let order = ada.place(&json!({ "0": [1] }));
    assert_eq!(ada.outcome(order), Step::Unpaid);
    ada.pay(order, "good");
    assert_eq!(ada.outcome(order), Step::Paid);
}

#[test]
fn bad_requests_are_refused_and_change_nothing() {
    let nests = Nests::alone();
    let [ada, bob] = ["ada", "bob"].map(|name| Client::sign_up(&nests, name));
    let stranger = Client::with_token(&nests, &format!("{}.{}", random_id(), random_id()));
    let (id, new, none) = (ada.place(&json!({ "0": [1] })), random_id(), Value::Null);
    let (order, other) = (format!("orders/{id}"), || format!("orders/{}", random_id()));
    let payment = format!("{order}/payments/{new}");
    for (client, method, path, body, status) in [
        (&stranger, "POST", "customers", json!({ "name": "a\nb", "email": "a@example.com" }), 400),
        (&stranger, "GET", "orders", none.clone(), 401),
        (&stranger, "GET", &format!("shows/3/live/{new}"), none.clone(), 404),
        (&ada, "PUT", &other(), json!({ "0": [96] }), 400),
        (&ada, "PUT", &other(), json!({ "3": [0] }), 400),
        (&ada, "PUT", &other(), json!({ "0": [0], "1": [] }), 400),
        (&ada, "PUT", &other(), json!({ "0": [0, 1, 2, 3, 4], "1": [0, 1, 2, 3] }), 400),
        (&ada, "PUT", &order, json!({ "0": [1] }), 200),
        (&ada, "PUT", &order, json!({ "0": [2] }), 422),
        (&ada, "GET", "orders?after=x", none.clone(), 400),
        (&ada, "GET", "admin/orders", none.clone(), 401),
        (&ada, "GET", "admin/revenue", none.clone(), 401),
        (&ada, "POST", "webhook", json!({ "order": id, "charge": "ch_1" }), 401),
        (&bob, "PUT", &payment, json!("good"), 404),
        (&stranger, "GET", &format!("{order}/outcome"), none.clone(), 401),
        (&bob, "GET", &format!("{order}/outcome"), none.clone(), 404),
        (&ada, "GET", &format!("{}/outcome", other()), none.clone(), 404),
        (&bob, "DELETE", &order, none.clone(), 404),
    ] {
        let (got, text) = client.send(method, path, &body);
        assert_eq!(got, status, "{method} {path} {body}: {text}");
    }
    assert_eq!(bob.page("orders").0.len(), 0);
    assert_eq!(ada.outcome(id), Step::Unpaid);
    assert_eq!(ada.page("orders").0.iter().map(|order| order.id).collect::<Vec<_>>(), [id]);
}
