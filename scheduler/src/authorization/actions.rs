//! Who may run which admin action. An action without a rule is for admins.
use ancho_control::state::TableName;
use ancho_core::{error::Result, identity::Role};
use ancho_planner::catalog::table_name;
use datafusion::common::TableReference;
use serde_json::Value;

use crate::context::StatementContext;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// Changes nothing, so only denials are audited. Without a role, the action shows each user only what is theirs.
    Shows(Option<Role>),
    /// Changes something, and is audited.
    Changes(Role),
}

const ADMINS: Rule = Rule::Changes(Role::Admin);
const SNAPSHOTS: &str = "ancho.snapshots";

const RULES: &[(&str, Rule)] = &[
    ("ancho.datasets", Rule::Shows(None)),
    ("ancho.cluster_status", Rule::Shows(Some(Role::Read))),
    ("ancho.cluster_usage", Rule::Shows(Some(Role::Read))),
    (SNAPSHOTS, Rule::Shows(Some(Role::Read))),
    ("ancho.upgrade_status", Rule::Shows(Some(Role::Admin))),
    ("ancho.apply", ADMINS),
    ("ancho.catalogs", Rule::Shows(Some(Role::Read))),
    ("ancho.follow", ADMINS),
    ("ancho.unfollow", ADMINS),
    ("ancho.refresh", ADMINS),
    ("ancho.cancel_refresh", ADMINS),
    ("ancho.set_refresh_sql", ADMINS),
    ("ancho.verify", ADMINS),
    ("ancho.upgrade_finalize", ADMINS),
    ("ancho.drain", ADMINS),
    ("ancho.undrain", ADMINS),
    ("ancho.remove_executor", ADMINS),
    ("ancho.add_scheduler", ADMINS),
    ("ancho.remove_scheduler", ADMINS),
    ("ancho.rebalance", ADMINS),
    ("ancho.restore_cluster", ADMINS),
    ("ancho.recover", ADMINS),
];

fn rule(name: &str, body: &[u8]) -> Rule {
    let listed = RULES.iter().find(|(known, _)| *known == name).map_or(ADMINS, |(_, rule)| *rule);
    if name != SNAPSHOTS {
        return listed;
    }
    // What it does depends on its body.
    let Ok(Value::Object(asked)) = serde_json::from_slice::<Value>(body) else { return ADMINS };
    let mut asked =
        asked.iter().filter(|(key, value)| *key != "table" && !matches!(value, Value::Null | Value::Bool(false)));
    match (asked.next().map(|(key, _)| key.as_str()), asked.next()) {
        (None, _) => listed,
        (Some("create" | "pin" | "unpin" | "restore"), None) => Rule::Changes(Role::Write),
        (Some(_), _) => ADMINS,
    }
}

/// The table whose snapshots an action concerns. The action itself reports a body that cannot be read.
fn snapshot_table(name: &str, body: &[u8]) -> Option<TableName> {
    if name != SNAPSHOTS {
        return None;
    }
    let asked: Value = serde_json::from_slice(body).ok()?;
    table_name(&TableReference::from(asked["table"].as_str()?)).ok()
}

/// Whether an action is recorded in the audit log when it is allowed.
pub(crate) fn is_audited(name: &str, body: &[u8]) -> bool {
    matches!(rule(name, body), Rule::Changes(_))
}

impl StatementContext {
    /// # Errors
    /// `PermissionDenied`, naming the role that the action needs.
    pub(crate) async fn authorize_action(&self, name: &str, body: &[u8]) -> Result<()> {
        let (role, state) = match rule(name, body) {
            // The status must be available without a majority.
            Rule::Shows(role) => (role, self.node().state()),
            Rule::Changes(role) => (Some(role), self.state_of_user().await?),
        };
        let access = self.access(&state)?;
        role.map_or(Ok(()), |role| access.require_role(role, name))?;
        snapshot_table(name, body).map_or(Ok(()), |table| state.check_whole_table(&access, &table, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_action_has_a_rule_and_unknown_ones_are_for_admins() {
        let arms = include_str!("../admin/mod.rs").lines().filter_map(|line| line.trim().strip_prefix("\"ancho."));
        let names: Vec<String> = arms.filter_map(|arm| Some(format!("ancho.{}", arm.split_once('"')?.0))).collect();
        assert!(names.contains(&"ancho.apply".to_owned()), "{names:?}");
        for name in names {
            assert!(RULES.iter().any(|(known, _)| *known == name), "{name} has no rule");
        }
        assert_eq!(rule("ancho.new", b""), ADMINS);
    }

    #[test]
    fn the_rule_of_snapshots_depends_on_what_is_asked() {
        for (body, expected) in [
            (r#"{"table":"t","create":false,"pin":null}"#, Rule::Shows(Some(Role::Read))),
            (r#"{"table":"t","restore":"1"}"#, Rule::Changes(Role::Write)),
            (r#"{"table":"t","create":true,"take_over":true}"#, ADMINS),
            (r#"{"table":"t","verify":true}"#, ADMINS),
            (r#"["t",true]"#, ADMINS),
        ] {
            assert_eq!(rule(SNAPSHOTS, body.as_bytes()), expected, "{body}");
        }
    }
}
