use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::base::codec::format::Format;
use crate::base::codec::write::encode_as;
use crate::base::codec::{HintCollector, Loss, SuspectPayload, decode};

fn loss_of<T: Serialize + DeserializeOwned>(stored: &Value, declared: &[&str]) -> Loss {
    let [plain, extended] = [Format::Plain, Format::Extended].map(|format| {
        let (bytes, collector) = (&encode_as(format, stored).unwrap(), HintCollector::begin());
        let value = decode::<T>(bytes).unwrap();
        let suspect =
            collector.end().map(|hints| SuspectPayload { bytes, hints, declared, is_row: false });
        suspect.map(|payload| payload.loss(&value)).unwrap_or_default()
    });
    let [plain, extended] = [plain, extended].map(|loss| Loss { may_have_unknown: false, ..loss });
    assert_eq!(plain, extended);
    plain
}

/// The dropped fields, or `from -> to` for a rename.
fn verdict<T: Serialize + DeserializeOwned>(stored: Value) -> String {
    let Loss { fields, rename, .. } = loss_of::<T>(&stored, &[]);
    let list = |names| Vec::from_iter(names).join(" ");
    rename.map_or_else(
        || list(fields),
        |rename| format!("{} -> {}", list(rename.from), list(rename.to)),
    )
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Account {
    #[serde(alias = "user")]
    owner: String,
    balance: Option<u64>,
}

#[test]
fn a_struct_that_drops_a_value_and_defaults_a_field_looks_renamed() {
    let verdict = verdict::<Account>;
    assert_eq!(verdict(json!({"owner": "ada"})), "");
    assert_eq!(verdict(json!({"owner": "ada", "cents": 5000})), "cents -> balance");
    assert_eq!(verdict(json!({"owner": "ada", "balance": 1, "cents": 0})), "cents");
    assert_eq!(verdict(json!({"user": "ada", "balance": 1, "cents": 5000})), "cents");
    assert_eq!(verdict(json!({"owner": "ada", "a": null, "b": [], "c": {}})), "");
}

#[test]
fn a_drop_in_one_struct_and_a_default_in_another_are_no_rename() {
    let accounts =
        json!({"x": [{"owner": "ada"}, {"owner": "bob", "balance": 1, "fax": {"n": 1}}]});
    assert_eq!(verdict::<BTreeMap<String, Vec<Option<Account>>>>(accounts), "fax");
}

#[test]
fn a_declared_drop_is_neither_named_nor_a_rename() {
    let declared = Loss { has_declared: true, ..Loss::default() };
    assert_eq!(loss_of::<Account>(&json!({"cents": 5000}), &["cents"]), declared);

    #[derive(Serialize, Deserialize)]
    struct Explicit {
        #[serde(skip_serializing, rename = "cents")]
        _cents: IgnoredAny,
    }
    assert_eq!(loss_of::<Explicit>(&json!({"cents": 5000}), &[]), declared);
}

#[test]
fn the_names_are_few_and_hold_no_data() {
    let stored = json!({"owner": "", "balance": 1, "ada@example.org": 1, "4111": 2});
    assert_eq!(verdict::<Account>(stored), "(not a name)");
    let many = Value::Object((0..1000).map(|n| (format!("f{n}"), json!(1))).collect());
    assert_eq!(loss_of::<Account>(&many, &[]).fields.len(), 16);
}

#[derive(PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Step {
    Paid {
        #[serde(default, alias = "sum")]
        balance: u64,
    },
    Tipped {
        sum: u64,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_cash: bool,
    },
}

#[test]
fn a_tagged_enum_hides_no_drop() {
    let verdict = verdict::<Vec<Step>>;
    assert_eq!(verdict(json!([{"type": "Paid", "cents": 5000}])), "cents -> balance");
    assert_eq!(verdict(json!([{"type": "Paid", "balance": 1, "cents": 5000}])), "cents");
    let tip = json!({"type": "Tipped", "sum": 7, "is_cash": false});
    assert_eq!(verdict(json!([{"type": "Paid", "sum": 5000}, tip])), "");
    assert_eq!(
        verdict(
            json!([{"type": "Tipped", "sum": 1, "balance": 2}, {"type": "Paid", "balance": 3}])
        ),
        "balance"
    );
}

#[test]
fn the_order_of_a_set_is_no_drop() {
    let steps = (1..200).flat_map(|n| {
        [
            json!({"type": "Paid", "balance": n}),
            json!({"type": "Tipped", "sum": n, "is_cash": false}),
        ]
    });
    assert_eq!(verdict::<HashSet<Step>>(steps.collect()), "");
}

#[test]
fn flatten_and_the_other_forms_of_enum_hide_no_drop() {
    #[derive(Serialize, Deserialize)]
    struct Price {
        #[serde(default)]
        balance: u64,
    }
    #[derive(Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        price: Price,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u64),
        Price(Price),
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "a", content = "b")]
    enum Adjacent {
        Paid { balance: Option<u64> },
    }
    #[derive(Serialize, Deserialize)]
    enum External {
        Paid { balance: Option<u64> },
    }
    let old = || json!({"cents": 5000});
    assert_eq!(verdict::<Flat>(old()), "cents -> balance");
    assert_eq!(verdict::<Untagged>(old()), "cents -> balance");
    assert_eq!(verdict::<Adjacent>(json!({"a": "Paid", "b": old()})), "cents -> balance");
    assert_eq!(verdict::<External>(json!({"Paid": old()})), "cents -> balance");
    assert_eq!(verdict::<Value>(json!({"a": [old(), 1.5]})), "");
}

#[test]
fn a_value_that_a_conversion_uses_is_not_dropped() {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Forms {
        New { cents: u64 },
        Old { euros: u64 },
    }
    #[derive(Serialize, Deserialize)]
    #[serde(from = "Forms")]
    struct Price {
        cents: u64,
    }
    impl From<Forms> for Price {
        fn from(form: Forms) -> Self {
            match form {
                Forms::New { cents } => Self { cents },
                Forms::Old { euros } => Self { cents: euros * 100 },
            }
        }
    }
    assert_eq!(verdict::<Price>(json!({"euros": 50})), "");
    assert_eq!(verdict::<Price>(json!({"euros": 50, "tax": 9})), "tax");
}

#[test]
fn a_default_that_changes_hides_no_rename() {
    fn next() -> u64 {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        NEXT.fetch_add(1, Ordering::Relaxed)
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Ticket {
        Sold {
            #[serde(default = "next")]
            serial: u64,
        },
    }
    assert_eq!(verdict::<Ticket>(json!({"type": "Sold", "number": 5000})), "number -> serial");
}

#[test]
fn a_field_that_is_left_out_again_is_not_the_target_of_a_rename() {
    #[derive(Serialize, Deserialize)]
    struct Profile {
        #[serde(skip_serializing_if = "Option::is_none")]
        nickname: Option<String>,
        city: Option<String>,
    }
    assert_eq!(verdict::<Profile>(json!({"city": null, "phone": "555"})), "phone");
    assert_eq!(verdict::<Profile>(json!({"town": "Bath"})), "town -> city");
}

#[test]
fn a_variant_that_becomes_the_catch_all_is_dropped_and_no_other_text_is() {
    #[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    enum Plan {
        #[serde(alias = "Gratis")]
        Free,
        #[serde(other)]
        Unknown,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Order {
        Bought {
            plan: Plan,
            #[serde(skip_deserializing)]
            shown: String,
        },
        #[serde(other)]
        Unknown,
    }
    assert_eq!(verdict::<Vec<Plan>>(json!(["Free", "Gratis", "Unknown"])), "");
    assert_eq!(verdict::<Vec<Plan>>(json!(["Free", "Gold", "Unknown"])), "Gold");
    assert_eq!(verdict::<BTreeMap<Plan, u8>>(json!({"Gold": 1})), "Gold");
    assert_eq!(verdict::<Order>(json!({"type": "Refunded"})), "Refunded");
    assert_eq!(verdict::<Order>(json!({"type": "Bought", "plan": "Gold", "shown": ""})), "Gold");
    assert_eq!(verdict::<Order>(json!({"type": "Bought", "plan": "Gratis", "shown": "Ada"})), "");
}
