//! The limits on plans, for a session that does not take its rules from the planner's table, and may use DataFusion's
//! SQL planner.
use std::{cell::Cell, sync::Arc};

use ancho_core::limits::watch::checkpoint;
use ancho_semantics::workarounds::table_calls;
use datafusion::{
    common::DFSchema,
    error::Result,
    execution::{SessionState, SessionStateBuilder},
    logical_expr::{
        Expr, ScalarUDF,
        planner::{
            ExprPlanner, PlannedRelation, PlannerResult, RawDictionaryExpr, RelationPlanner, RelationPlannerContext,
            RelationPlanning,
        },
        sqlparser::ast::TableFactor,
    },
    optimizer::OptimizerRule,
};

use crate::limits::{
    constructors::Constructor,
    passes::{
        CHECK_CONSTANTS, CHECK_SKETCHES, CHECK_UNNEST, CheckSize, FenceProjections, GROUP_CONJUNCTS, with_checkpoints,
    },
    size,
};

/// The session with the checks around its rules.
///
/// # Errors
/// Never; the library's signature allows it.
pub fn guarded(session: SessionState) -> Result<SessionState> {
    let mut rules: Vec<Arc<dyn OptimizerRule + Send + Sync>> = Vec::new();
    for rule in session.optimizers() {
        rules.push(Arc::clone(rule));
        if rule.name() == "simplify_expressions" {
            rules.push(Arc::new(GROUP_CONJUNCTS));
        }
        if matches!(rule.name(), "simplify_expressions" | "push_down_filter") {
            rules.push(Arc::new(CheckSize));
        }
    }
    for check in [CHECK_CONSTANTS, CHECK_SKETCHES, CHECK_UNNEST] {
        rules.push(Arc::new(check));
    }
    let planners = planners(&session);
    let builder = SessionStateBuilder::new_from_existing(session).with_analyzer_rule(Arc::new(FenceProjections));
    let mut session = with_checkpoints(builder.with_optimizer_rules(rules).with_expr_planners(planners).build())?;
    session.register_relation_planner(Arc::new(Relations))?;
    Ok(session)
}

#[derive(Debug)]
struct Relations;

thread_local! {
    /// Set while a relation is handed back to the planner, which asks every extension again.
    static HANDED_BACK: Cell<bool> = const { Cell::new(false) };
}

impl RelationPlanner for Relations {
    /// Checks each relation before the next one builds on it: a struct of two copies of a column doubles its type.
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        if HANDED_BACK.take() {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }
        checkpoint()?;
        let arguments = table_calls::arguments_of(&relation);
        HANDED_BACK.set(true);
        let plan = context.plan(relation);
        HANDED_BACK.set(false);
        let plan = match arguments {
            Some(arguments) => table_calls::named_after(plan?, &arguments)?,
            None => plan?,
        };
        size::check_columns(&plan)?;
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None))))
    }
}

/// The session's planners of expressions, after one that adds the check to literals, which look up no function.
fn planners(session: &SessionState) -> Vec<Arc<dyn ExprPlanner>> {
    let mut planners = session.expr_planners().to_vec();
    planners.insert(0, Arc::new(Literals(session.expr_planners().to_vec())));
    planners
}

#[derive(Debug)]
struct Literals(Vec<Arc<dyn ExprPlanner>>);

impl Literals {
    fn plan<T>(
        &self,
        mut literal: T,
        plan: impl Fn(&dyn ExprPlanner, T) -> Result<PlannerResult<T>>,
    ) -> Result<PlannerResult<T>> {
        // DataFusion plans the arguments of `map` twice, at each level.
        checkpoint()?;
        for planner in &self.0 {
            match plan(planner.as_ref(), literal)? {
                PlannerResult::Original(original) => literal = original,
                PlannerResult::Planned(Expr::ScalarFunction(call)) => {
                    return Ok(PlannerResult::Planned(ScalarUDF::from(Constructor(call.func)).call(call.args)));
                }
                planned => return Ok(planned),
            }
        }
        Ok(PlannerResult::Original(literal))
    }
}

impl ExprPlanner for Literals {
    fn plan_dictionary_literal(
        &self,
        expr: RawDictionaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawDictionaryExpr>> {
        self.plan(expr, |planner, expr| planner.plan_dictionary_literal(expr, schema))
    }

    fn plan_struct_literal(&self, args: Vec<Expr>, is_named: bool) -> Result<PlannerResult<Vec<Expr>>> {
        self.plan(args, |planner, args| planner.plan_struct_literal(args, is_named))
    }

    fn plan_make_map(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        self.plan(args, |planner, args| planner.plan_make_map(args))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rules that others follow are found by their names, which another release may change.
    #[test]
    fn the_checks_find_their_places() {
        let session = guarded(SessionStateBuilder::new().with_default_features().build()).unwrap();
        let count = |name: &str| session.optimizers().iter().filter(|rule| rule.name() == name).count();
        assert_eq!((count("group_conjuncts"), count("check_size")), (1, 2));
    }
}
