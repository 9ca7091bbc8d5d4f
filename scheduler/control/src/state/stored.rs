//! The stored forms that differ from the types of the state.
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::{Constraint, details::Details};

/// The entry of the defaults that holds a table's [`Details`] as JSON. No column can have this name.
const DETAILS: &str = "__ancho_details";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Constraints {
    defaults: BTreeMap<String, String>,
    named: BTreeMap<String, Constraint>,
    indexes: BTreeMap<String, Vec<String>>,
}

impl Serialize for super::Constraints {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { mut defaults, named, indexes, details } = self.clone();
        if details != Details::default() {
            defaults.insert(DETAILS.to_owned(), serde_json::to_string(&details).map_err(ser::Error::custom)?);
        }
        Constraints { defaults, named, indexes }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for super::Constraints {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Constraints { mut defaults, named, indexes } = Constraints::deserialize(deserializer)?;
        let details = match defaults.remove(DETAILS) {
            Some(json) => serde_json::from_str(&json).map_err(de::Error::custom)?,
            None => Details::default(),
        };
        Ok(Self { defaults, named, indexes, details })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::state::{ConstraintKind, Constraints};

    /// Reads constraints, having checked that they are written back as they were.
    fn read(stored: &Value) -> Constraints {
        let constraints: Constraints = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(serde_json::to_value(&constraints).unwrap(), *stored);
        constraints
    }

    #[test]
    fn details_are_stored_among_the_defaults_but_are_no_default() {
        let details = include_str!("../../../../integration/fixtures/table_details/details.json").trim_end();
        let found = read(&json!({ "defaults": { "__ancho_details": details, "k": "1" }, "named": {}, "indexes": {} }));
        assert_eq!(found.details.indexes["recent"].keys[0].value.sql(str::to_uppercase), "lower(EMAIL)");
        assert_eq!(Vec::from_iter(found.defaults.keys()), ["k"]);
        assert_eq!(read(&json!({ "defaults": {}, "named": {}, "indexes": {} })), Constraints::default());
    }

    #[test]
    fn stored_computed_keys_collations_and_included_columns_are_read() {
        let stored = include_str!("../../../../integration/fixtures/table_details/constraints.json");
        let Constraints { named, details, .. } = serde_json::from_str(stored).unwrap();
        let keys = r#"in_dialect('postgresql', CASE WHEN ("b" > 0) THEN lower("email") END)"#;
        assert_eq!(named["live"].kind(), ConstraintKind::UniqueKeys(keys));
        assert_eq!(details.columns["email"].collation.as_deref(), Some("C"));
        assert_eq!(details.form_of_key(false, &["b".to_owned()]).included, ["c"]);
    }
}
