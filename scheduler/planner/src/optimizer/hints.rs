//! `/*+ disable_rules(name, …) */` before a statement plans it without some optimizer rules, or without `all` optional ones.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    sql_text::{Scanner, skip_comments},
};
use ancho_exec::operators::Switches;
use datafusion::execution::{SessionState, SessionStateBuilder};

use super::rules;

/// The switches of the plan cache, which is above the optimizer.
pub(crate) const REUSE_PHYSICAL_PLANS: &str = "ancho_reuse_physical_plans";
pub const GENERIC_PLANS: &str = "ancho_generic_plans";

/// Whether the session's statement has left the optional rule of this name on.
pub(crate) fn is_enabled(session: &SessionState, name: &str) -> bool {
    session.config().get_extension::<DisabledRules>().is_none_or(|disabled| !disabled.contains(name))
}

/// The rules that a statement switches off.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DisabledRules(BTreeSet<String>);

impl DisabledRules {
    /// Reads the hint at the start of a statement. Any other comment is only a comment.
    ///
    /// # Errors
    /// `Invalid` if the hint is malformed.
    pub fn of(sql: &str) -> Result<Self> {
        let comments = Scanner::DEFAULT.tokens(&sql[..sql.len() - skip_comments(sql).len()]);
        let mut hints = comments.filter_map(|comment| comment.text.strip_prefix("/*+")?.strip_suffix("*/"));
        let Some(list) = hints.find_map(|hint| hint.trim().strip_prefix("disable_rules")) else {
            return Ok(Self::default());
        };
        let names = list.trim_start().strip_prefix('(').and_then(|list| list.strip_suffix(')'));
        let names = names.ok_or_else(|| Error::invalid("write the hint as /*+ disable_rules(name, …) */"))?;
        Ok(Self(names.split(',').map(|name| name.trim().to_lowercase()).collect()))
    }

    /// Whether it switches off the optional rule of this name.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains("all") || self.0.contains(&name.to_lowercase())
    }

    /// These and all rules that rely on estimates; `None` if those are off already.
    #[must_use]
    pub fn and_cost_based(&self) -> Option<Self> {
        let names: Vec<_> = rules::cost_based().filter(|name| !self.contains(name)).collect();
        let all = self.0.iter().cloned().chain(names.iter().map(|name| name.to_lowercase()));
        (!names.is_empty()).then(|| Self(all.collect()))
    }

    /// The session without these rules.
    ///
    /// # Errors
    /// `Invalid` for a name that is no optional rule.
    pub fn apply(&self, session: SessionState) -> Result<SessionState> {
        if self.0.is_empty() {
            return Ok(session);
        }
        let optional = || rules::all().filter(|rule| rule.is_optional()).map(|rule| rule.name);
        let is_optional = |name: &str| optional().any(|known| known.eq_ignore_ascii_case(name));
        if let Some(unknown) = self.0.iter().find(|name| *name != "all" && !is_optional(name)) {
            let known = Vec::from_iter(optional().map(str::to_lowercase).collect::<BTreeSet<_>>()).join(", ");
            return Err(Error::invalid(format!(
                "disable_rules: {unknown:?} is not an optional rule; use all, or {known}"
            )));
        }
        let mut session = without(session, |name| self.contains(name) && is_optional(name));
        session.config_mut().set_extension(Arc::new(self.clone()));
        session.config_mut().set_extension(Arc::new(crate::catalog::aggregates::Hinted));
        session.config_mut().set_extension(Arc::new(Switches::without(|name| self.contains(name))));
        Ok(session)
    }
}

/// Removes those of the rules that DataFusion runs. Building a session registers all functions again, so it is avoided.
fn without(session: SessionState, is_removed: impl Fn(&str) -> bool) -> SessionState {
    let (mut logical, mut physical) = (session.optimizers().to_vec(), session.physical_optimizers().to_vec());
    logical.retain(|rule| !is_removed(rule.name()));
    physical.retain(|rule| !is_removed(rule.name()));
    let mut analyzer = session.analyzer().rules.clone();
    analyzer.retain(|rule| !is_removed(rule.name()));
    if analyzer.len() == session.analyzer().rules.len()
        && logical.len() == session.optimizers().len()
        && physical.len() == session.physical_optimizers().len()
    {
        return session;
    }
    // The builder would start the statement's clock anew.
    let properties = session.execution_props().clone();
    let builder = SessionStateBuilder::new_from_existing(session).with_analyzer_rules(analyzer);
    let mut session = builder.with_optimizer_rules(logical).with_physical_optimizer_rules(physical).build();
    *session.execution_props_mut() = properties;
    session
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rules without which a plan cannot run, is wrong, or escapes the limits on statements.
    const REQUIRED: [&str; 25] = [
        "rewrite_set_comparison",
        "simplify_expressions",
        "replace_distinct_aggregate",
        "ancho_compute_sort_keys",
        "decorrelate_predicate_subquery",
        "scalar_subquery_to_join",
        "decorrelate_lateral_join",
        "extract_equijoin_predicate",
        "ancho_limit_below_projections",
        "group_conjuncts",
        "check_size",
        "check_constants",
        "check_sketches",
        "check_unnest",
        "ancho_insert_barriers",
        "OutputRequirements",
        "join_selection",
        "ancho_spread_joins",
        "ancho_orient_asof_joins",
        "ancho_keep_sort_order",
        "EnsureRequirements",
        "EnsureCooperative",
        "ancho_replace_faulty_operators",
        "SanityCheckPlan",
        "ancho_stamp_slots",
    ];

    fn rules_under(sql: &str) -> Result<BTreeSet<String>> {
        let session = DisabledRules::of(sql)?.apply(rules::session_builder(true).build())?;
        let logical = session.optimizers().iter().map(|rule| rule.name());
        Ok(logical.chain(session.physical_optimizers().iter().map(|rule| rule.name())).map(str::to_owned).collect())
    }

    #[test]
    fn all_leaves_exactly_the_required_rules() {
        assert_eq!(rules_under(" /*+ disable_rules(all) */ SELECT 1").unwrap(), REQUIRED.map(str::to_owned).into());
    }

    #[test]
    fn named_rules_are_removed_and_other_comments_change_nothing() {
        let all = rules_under("SELECT 1").unwrap();
        let fewer = rules_under("/*+ disable_rules( push_down_filter, limitpushdown ) */ SELECT 1").unwrap();
        assert_eq!(all.difference(&fewer).collect::<Vec<_>>(), ["LimitPushdown", "push_down_filter"]);
        assert_eq!(rules_under("/*+ use_index(t) */ SELECT '/*+ disable_rules(all) */'").unwrap(), all);
    }

    #[test]
    fn cost_based_rules_are_optional() {
        let sql = "/*+ disable_rules(ancho_join_order) */ SELECT 1";
        rules_under(sql).unwrap();
        let one = DisabledRules::of(sql).unwrap();
        assert!(one.contains("ancho_join_order") && !one.contains("ancho_select_joins"));
        let all = one.and_cost_based().unwrap();
        assert!(all.contains("ancho_select_joins") && !all.contains("push_down_filter"));
        assert_eq!(all.and_cost_based(), None);
    }

    #[test]
    fn mistakes_are_named() {
        for (hint, told) in [("(nonsense)", "\"nonsense\""), ("(join_selection)", "not an optional"), (" all", "write")]
        {
            let error = rules_under(&format!("/*+ disable_rules{hint} */ SELECT 1")).unwrap_err();
            assert!(error.message.contains(told), "{error}");
        }
    }
}
