//! The stored forms that differ from the types of the state.
use std::collections::BTreeMap;

use ancho_core::ids::TableId;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::{Constraint, KeyAction, KeyClauses, KeyMatch, details::Details};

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

/// Ends the options of a foreign key.
const NOT_VALID: &str = " NOT VALID";

#[derive(Serialize, Deserialize)]
struct ForeignKey {
    columns: Vec<String>,
    table: TableId,
    referenced: Vec<String>,
    /// Its clauses as SQL, each after a space.
    options: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_enforced: bool,
}

impl Serialize for super::ForeignKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { columns, table, referenced, clauses, is_not_valid, is_enforced } = self.clone();
        let options = format!("{clauses}{}", if is_not_valid { NOT_VALID } else { "" });
        ForeignKey { columns, table, referenced, options, is_enforced }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for super::ForeignKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let ForeignKey { columns, table, referenced, options, is_enforced } = ForeignKey::deserialize(deserializer)?;
        let (clauses, is_not_valid) = (key_clauses(&options), options.ends_with(NOT_VALID));
        Ok(Self { columns, table, referenced, clauses, is_not_valid, is_enforced })
    }
}

fn key_clauses(options: &str) -> KeyClauses {
    use KeyAction::{Cascade, NoAction, Restrict, SetDefault, SetNull};

    let (none, actions) = (KeyClauses::default(), [NoAction, Restrict, Cascade, SetNull, SetDefault]);
    let has = |clause: KeyClauses| options.contains(&clause.to_string());
    let kinds = [KeyMatch::Simple, KeyMatch::Full, KeyMatch::Partial];
    KeyClauses {
        matching: kinds.into_iter().find(|kind| has(KeyClauses { matching: Some(*kind), ..none })),
        on_update: actions.into_iter().find(|action| has(KeyClauses { on_update: Some(*action), ..none })),
        on_delete: actions.into_iter().find(|action| has(KeyClauses { on_delete: Some(*action), ..none })),
        // `NOT DEFERRABLE` first, since it contains the other.
        is_deferrable: [false, true].into_iter().find(|is| has(KeyClauses { is_deferrable: Some(*is), ..none })),
        is_initially_deferred: [false, true]
            .into_iter()
            .find(|is| has(KeyClauses { is_initially_deferred: Some(*is), ..none })),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::state::{ConstraintKind, Constraints, ForeignKey, KeyAction};

    #[test]
    fn the_options_of_a_foreign_key_are_written_back_as_they_were() {
        for (options, on_delete, is_deferrable) in [
            ("", KeyAction::NoAction, false),
            (" MATCH PARTIAL ON UPDATE CASCADE ON DELETE NO ACTION NOT DEFERRABLE", KeyAction::NoAction, false),
            (
                " MATCH FULL ON UPDATE SET NULL ON DELETE SET DEFAULT DEFERRABLE INITIALLY IMMEDIATE",
                KeyAction::SetDefault,
                true,
            ),
            (" MATCH SIMPLE ON DELETE RESTRICT INITIALLY DEFERRED NOT VALID", KeyAction::Restrict, true),
        ] {
            let stored = json!({ "columns": ["a"], "table": 1, "referenced": ["b"], "options": options });
            let key: ForeignKey = serde_json::from_value(stored.clone()).unwrap();
            assert_eq!((key.on_delete(), key.is_deferrable(), key.is_enforced), (on_delete, is_deferrable, false));
            assert_eq!(serde_json::to_value(&key).unwrap(), stored);
        }
    }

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
