use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::base::codec::format::Format;
use crate::base::codec::write::encode_as;
use crate::base::codec::{self, Loss, Unknown};

fn find<T: Serialize + DeserializeOwned>(format: Format, stored: &Value) -> (T, Option<Unknown>) {
    let payload = encode_as(format, stored).unwrap();
    let value = codec::decode(&payload).unwrap();
    let unknown = Unknown::find(&payload, &value, &["fax"], &mut Loss::default());
    (value, unknown)
}

/// What is stored after these changes, each in a turn of its own, and the names of the lost fields.
fn after<T: Serialize + DeserializeOwned>(
    stored: &Value,
    changes: &[fn(&mut T)],
) -> (Value, String) {
    let [plain, extended] = [Format::Plain, Format::Extended].map(|format| {
        let (mut value, mut unknown) = find::<T>(format, stored);
        let mut lost = Vec::new();
        let mut written = Vec::new();
        for change in changes {
            change(&mut value);
            written = codec::encode_plainly(&value).unwrap();
            let Some(merged) = unknown.map(|old| old.merge_into(&value, &written)) else {
                unknown = None;
                continue;
            };
            lost.extend(merged.lost);
            unknown = merged.kept;
            unknown.iter().for_each(|kept| written = kept.payload().to_vec());
        }
        codec::decode::<T>(&written).expect("the type still reads it");
        (codec::decode::<Value>(&written).unwrap(), lost.join(" "))
    });
    assert_eq!(plain, extended);
    plain
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Bid {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
enum Sale {
    Open { cents: u64 },
    Sold { cents: u64 },
    Withdrawn,
}

#[derive(Serialize, Deserialize)]
struct Lot {
    best: Option<Bid>,
    by_user: BTreeMap<String, Bid>,
    sale: Sale,
}

fn lot() -> Value {
    json!({
        "best": {"cents": 1, "note": "best"},
        "by_user": {"ada": {"cents": 2, "note": "ada"}, "bob": {"cents": 3, "note": null}},
        "sale": {"Open": {"cents": 4, "note": "open"}},
        "photos": [{"url": "a"}],
    })
}

#[test]
fn a_field_stays_at_its_path_through_several_changes() {
    let raise: fn(&mut Lot) = |lot| {
        lot.best.iter_mut().chain(lot.by_user.values_mut()).for_each(|bid| bid.cents += 10);
        lot.by_user.insert("abe".into(), Bid { cents: 9 });
        lot.sale = Sale::Open { cents: 5 };
    };
    let expected = json!({
        "best": {"cents": 21, "note": "best"},
        "by_user": {"abe": {"cents": 9}, "ada": {"cents": 22, "note": "ada"}, "bob": {"cents": 23, "note": null}},
        "sale": {"Open": {"cents": 5, "note": "open"}},
        "photos": [{"url": "a"}],
    });
    assert_eq!(after(&lot(), &[raise, raise]), (expected, String::new()));
}

#[test]
fn a_field_is_lost_with_its_holder_and_does_not_come_back() {
    let remove: fn(&mut Lot) = |lot| {
        *lot = Lot { best: None, by_user: BTreeMap::new(), sale: Sale::Sold { cents: 4 } };
    };
    let put_back: fn(&mut Lot) = |lot| {
        lot.best = Some(Bid { cents: 1 });
        lot.by_user.insert("ada".into(), Bid { cents: 2 });
        lot.sale = Sale::Open { cents: 4 };
    };
    let expected = json!({
        "best": {"cents": 1},
        "by_user": {"ada": {"cents": 2}},
        "sale": {"Open": {"cents": 4}},
        "photos": [{"url": "a"}],
    });
    assert_eq!(after(&lot(), &[remove, put_back]), (expected, "note".into()));
    assert_eq!(after::<Lot>(&lot(), &[|lot| lot.sale = Sale::Withdrawn]).0["sale"], "Withdrawn");
}

#[test]
fn in_a_list_only_an_unchanged_element_without_an_equal_keeps_its_fields() {
    let bids = json!([{"cents": 1, "a": "one"}, {"cents": 2, "b": "two"}]);
    let after = |change| after::<Vec<Bid>>(&bids, &[change]);
    let (one, two) = (&bids[0], &bids[1]);
    assert_eq!(after(|bids| bids.reverse()), (json!([two, one]), String::new()));
    assert_eq!(after(|bids| _ = bids.remove(0)), (json!([two]), "a".into()));
    let pushed = json!([{"cents": 0}, one, two]);
    assert_eq!(after(|bids| bids.insert(0, Bid::default())), (pushed, String::new()));
    assert_eq!(after(|bids| bids[0].cents = 3), (json!([{"cents": 3}, two]), "a".into()));
    let twins = json!([{"cents": 1}, two, {"cents": 1}]);
    assert_eq!(after(|bids| bids.push(Bid { cents: 1 })), (twins, "a".into()));
    assert_eq!(
        after(|bids| bids[0].cents = 2),
        (json!([{"cents": 2}, {"cents": 2}]), "a b".into())
    );
}

#[test]
fn the_order_within_an_element_counts() {
    #[derive(Serialize, Deserialize)]
    struct Pin {
        at: (u8, u8),
    }
    let moved =
        after::<Vec<Pin>>(&json!([{"at": [1, 2], "label": "x"}]), &[|pins| pins[0].at = (2, 1)]);
    assert_eq!(moved, (json!([{"at": [2, 1]}]), "label".into()));
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "at")]
enum Payment {
    Card { name: String, bid: Bid },
    Cash { name: String, bid: Bid },
}

#[test]
fn a_field_of_a_tagged_variant_never_goes_to_another_variant() {
    let card = json!({"at": "Card", "name": "Ada", "bid": {"cents": 1, "tip": 0}, "saves": false});
    let changed = after::<Payment>(
        &card,
        &[|payment| {
            *payment = Payment::Card { name: "Bob".into(), bid: Bid { cents: 2 } };
        }],
    );
    let expected =
        json!({"at": "Card", "name": "Bob", "bid": {"cents": 2, "tip": 0}, "saves": false});
    assert_eq!(changed, (expected, String::new()));
    let replaced = after::<Payment>(
        &card,
        &[|payment| {
            *payment = Payment::Cash { name: "Ada".into(), bid: Bid { cents: 1 } };
        }],
    );
    let cash = json!({"at": "Cash", "name": "Ada", "bid": {"cents": 1}});
    assert_eq!(replaced, (cash, "saves tip".into()));
}

#[test]
fn many_tagged_values_in_a_map_keep_their_fields() {
    let card =
        |name| json!({"at": "Card", "name": name, "bid": {"cents": 1}, "wallet": {"id": name}});
    let cards: Value =
        (0..200).map(|number| (number.to_string(), card(number.to_string()))).collect();
    assert_eq!(after::<BTreeMap<String, Payment>>(&cards, &[|_| ()]), (cards, String::new()));
}

#[test]
fn an_adjacent_tag_is_told_from_the_first_field_of_a_struct() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "a", content = "b")]
    enum Tagged {
        Home(Bid),
        Work(Bid),
    }
    #[derive(Serialize, Deserialize)]
    enum Kind {
        Home,
        Work,
    }
    #[derive(Serialize, Deserialize)]
    struct Plain {
        a: Kind,
        b: Bid,
    }
    let home = json!({"a": "Home", "b": {"cents": 1, "floor": 2}});
    let tagged = after::<Tagged>(&home, &[|tagged| *tagged = Tagged::Work(Bid { cents: 1 })]);
    assert_eq!(tagged, (json!({"a": "Work", "b": {"cents": 1}}), "floor".into()));
    let plain = after::<Plain>(&home, &[|plain| plain.a = Kind::Work]);
    assert_eq!(plain, (json!({"a": "Work", "b": {"cents": 1, "floor": 2}}), String::new()));
}

#[test]
fn untagged_variants_and_flattened_structs_keep_their_own_fields() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Price {
        Fixed { cents: u64 },
        Range { from: u64 },
    }
    #[derive(Serialize, Deserialize)]
    struct Offer {
        title: String,
        #[serde(flatten)]
        bid: Bid,
    }
    let fixed = json!({"cents": 1, "tax": 7});
    let same = after::<Price>(&fixed, &[|price| *price = Price::Fixed { cents: 2 }]);
    assert_eq!(same, (json!({"cents": 2, "tax": 7}), String::new()));
    let other = after::<Price>(&fixed, &[|price| *price = Price::Range { from: 2 }]);
    assert_eq!(other, (json!({"from": 2}), "tax".into()));
    let offer = json!({"title": "a", "cents": 1, "tax": 7});
    let renamed = after::<Offer>(&offer, &[|offer| offer.title = "b".into()]);
    assert_eq!(renamed, (json!({"title": "b", "cents": 1, "tax": 7}), String::new()));
}

#[test]
fn an_alias_a_skipped_field_data_and_a_declared_drop_are_not_unknown() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "at")]
    enum Known {
        Card {
            #[serde(alias = "user")]
            name: String,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            tip: Option<u64>,
            data: Value,
        },
    }
    let stored = json!({"at": "Card", "user": "Ada", "tip": null, "data": {"a": 1}, "fax": "1"});
    assert!(find::<Known>(Format::Plain, &stored).1.is_none());
    assert!(find::<Bid>(Format::Plain, &json!({"cents": 1, "fax": "1"})).1.is_none());
}

#[test]
fn a_field_of_the_plain_format_is_not_put_into_the_extended_one() {
    let (bid, unknown) =
        find::<Bid>(Format::Plain, &json!({"cents": 1, "address": [127, 0, 0, 1]}));
    let merged = unknown.unwrap().merge_into(&bid, &codec::encode(&bid).unwrap());
    assert!(merged.kept.is_none());
    assert_eq!(merged.lost, ["address".to_owned()].into());
}

#[test]
fn a_nested_struct_whose_fields_all_change_is_another_value() {
    #[derive(Serialize, Deserialize)]
    struct Best {
        bidder: String,
        cents: u64,
    }
    fn outbid(best: &mut Best) {
        *best = Best { bidder: "Bob".into(), cents: 2 };
    }
    let ada = json!({"bidder": "Ada", "cents": 1, "ship_to": "Bath"});
    let bob = json!({"bidder": "Bob", "cents": 2});
    let optional = after::<Option<Best>>(&ada, &[|best| best.iter_mut().for_each(outbid)]);
    assert_eq!(optional, (bob.clone(), "ship_to".into()));
    let nested = after::<BTreeMap<String, Best>>(
        &json!({"a": ada}),
        &[|all| all.values_mut().for_each(outbid)],
    );
    assert_eq!(nested, (json!({"a": bob}), "ship_to".into()));
    let raised =
        after::<Option<Best>>(&ada, &[|best| best.iter_mut().for_each(|best| best.cents = 2)]);
    assert_eq!(raised.0["ship_to"], "Bath");
    assert_eq!(after::<Best>(&ada, &[outbid]).0["ship_to"], "Bath", "a state is always its bird's");
}

#[test]
fn an_unchanged_element_with_a_set_keeps_its_fields() {
    #[derive(Serialize, Deserialize)]
    struct Photo {
        tags: std::collections::HashSet<u8>,
    }
    let stored = json!([{"tags": Vec::from_iter(0..30), "credit": "Ada"}]);
    let (photos, unknown) = find::<Vec<Photo>>(Format::Plain, &stored);
    let merged = unknown.unwrap().merge_into(&photos, &codec::encode_plainly(&photos).unwrap());
    assert_eq!(merged.kept.map(|kept| kept.names()), Some(["credit".to_owned()].into()));
    assert!(merged.lost.is_empty());
}
