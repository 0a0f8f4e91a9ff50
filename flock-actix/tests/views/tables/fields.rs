//! Fields with serde's attributes, and with types that lack traits.

use flock_actix::prelude::*;
use flock_actix::views::Table;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::site::{Site, filled};
use crate::tables::{as_json, nest};

/// Has neither `Clone` nor `Debug`.
#[derive(Default, Serialize, Deserialize)]
struct Address {
    town: String,
}

/// Has none of serde's traits.
#[derive(Clone)]
struct Pin(String);

impl AsRef<str> for Pin {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl From<String> for Pin {
    fn from(digits: String) -> Self {
        Self(digits)
    }
}

/// Relies on `skip_serializing_if`.
mod present {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(
        text: &Option<String>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_str(text.as_ref().unwrap())
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(
        from: D,
    ) -> Result<Option<String>, D::Error> {
        String::deserialize(from).map(Some)
    }
}

mod backwards {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(
        text: &impl AsRef<str>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_str(&String::from_iter(text.as_ref().chars().rev()))
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>, T: From<String>>(
        from: D,
    ) -> Result<T, D::Error> {
        Ok(String::from_iter(String::deserialize(from)?.chars().rev()).into())
    }
}

#[derive(Serialize, Deserialize, Table)]
#[serde(default, rename_all = "camelCase")]
#[table("profiles", of = User, list(ByType = r#type))]
struct Profile {
    daily_limit: u32,
    #[serde(rename = "kind", default = "five")]
    r#type: u8,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[table(name = children)]
    kids: Vec<Self>,
    #[serde(with = "backwards")]
    masked: String,
    #[serde(with = "backwards")]
    #[table(text)]
    pin: Pin,
    #[serde(skip_serializing_if = "Option::is_none", with = "present")]
    nickname: Option<String>,
    #[serde(flatten)]
    #[table(json)]
    address: Address,
    #[serde(skip)]
    _cache: Option<std::time::Instant>,
}

const fn five() -> u8 {
    5
}

impl Default for Profile {
    fn default() -> Self {
        Self {
            daily_limit: 100,
            r#type: 1,
            kids: Vec::new(),
            masked: "abc".into(),
            pin: Pin("123".into()),
            nickname: None,
            address: Address::default(),
            _cache: None,
        }
    }
}

#[derive(Hatch)]
struct User(Stored<Profile>);

#[species("user", id = u32)]
impl User {
    fn move_to(&mut self, town: String) {
        self.0.write().address.town = town;
    }
}

on!(sqlite, postgres: a_row_is_serialized_like_its_state_and_sql_has_the_names_of_the_fields);
async fn a_row_is_serialized_like_its_state_and_sql_has_the_names_of_the_fields(site: &Site) {
    let nest = nest::<User>(site).await;
    nest.by_id::<User>(7).unwrap().move_to("Ulm".into()).await.unwrap();
    let row = json!([{
        "id": 7, "dailyLimit": 100, "kind": 1, "children": [], "masked": "cba", "pin": "321",
        "address": {"town": "Ulm"},
    }]);
    assert_eq!(as_json::<ProfileRow>(&nest).await, row);
    assert_eq!(filled::<ByType>(&nest).await[0].masked, "abc");
    let sql = "SELECT daily_limit, type, children, masked, pin, address ->> 'town'
               FROM shop_profiles WHERE nickname IS NULL";
    assert_eq!(site.sql(sql).unwrap(), "100|1|[]|cba|321|Ulm");
}

#[test]
fn a_row_has_the_defaults_of_its_state() {
    let row: ByType = serde_json::from_value(json!({"id": 7})).unwrap();
    assert_eq!((row.daily_limit, row.r#type), (100, 5));
}
