//! The engine gives the types of the target's columns to every `VALUES` in an `INSERT` or `CREATE TABLE … AS`, also to one that is only
//! read from: `SELECT x * 2 FROM (VALUES (1.5)) AS v(x)` would store 2 in an integer. Such a query is planned by itself.
use std::{ops::ControlFlow, sync::Arc};

use ancho_core::{error::Result, walk::Walk};
use ancho_semantics::workarounds::group_by;
use datafusion::{
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{
        LogicalPlan,
        planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning},
        sqlparser::ast::{Query, SetExpr, Statement as Sql, TableFactor, Visitor},
    },
    sql::parser::Statement,
};

use crate::parse::parse_query;

/// The logical plan of any statement.
pub(crate) async fn plan(session: &SessionState, mut statement: Statement) -> Result<LogicalPlan> {
    if let Statement::Statement(sql) = &mut statement {
        // A statement that selects a column which only depends on its keys cannot be planned with the marks.
        if let Some(marked) = group_by::mark(sql)
            && let Ok(plan) = with_typed_values(session, Statement::Statement(marked)).await
            && let Ok(plan) = group_by::unmark(plan)
        {
            return Ok(plan);
        }
    }
    with_typed_values(session, statement).await
}

async fn with_typed_values(session: &SessionState, mut statement: Statement) -> Result<LogicalPlan> {
    let Some(source) = source_of(&mut statement).filter(|query| has_inner_values(query)) else {
        return Ok(session.statement_to_plan(statement).await?);
    };
    let query = std::mem::replace(source, parse_query("SELECT * FROM (SELECT 1)")?);
    let rows = session.statement_to_plan(Statement::Statement(Box::new(Sql::Query(query)))).await?;
    let mut session = session.clone();
    session.register_relation_planner(Arc::new(Planned(rows)))?;
    Ok(session.statement_to_plan(statement).await?)
}

fn source_of(statement: &mut Statement) -> Option<&mut Box<Query>> {
    let Statement::Statement(sql) = statement else { return None };
    match sql.as_mut() {
        Sql::Insert(insert) => insert.source.as_mut(),
        Sql::CreateTable(create) => create.query.as_mut(),
        _ => None,
    }
}

fn has_inner_values(query: &Query) -> bool {
    let mut lists = Lists(0);
    let _ = query.walk(&mut lists);
    lists.0 > usize::from(is_list(query))
}

fn is_list(query: &Query) -> bool {
    match query.body.as_ref() {
        _ if query.order_by.is_some() => false,
        SetExpr::Query(inner) => is_list(inner),
        body => matches!(body, SetExpr::Values(_)),
    }
}

/// Counts `VALUES`.
struct Lists(usize);

impl Visitor for Lists {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let mut open = vec![query.body.as_ref()];
        while let Some(body) = open.pop() {
            match body {
                SetExpr::Values(_) => self.0 += 1,
                SetExpr::SetOperation { left, right, .. } => open.extend([left.as_ref(), right.as_ref()]),
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }
}

/// Stands for whatever is read from.
#[derive(Debug)]
struct Planned(LogicalPlan);

impl RelationPlanner for Planned {
    fn plan_relation(&self, _: TableFactor, _: &mut dyn RelationPlannerContext) -> DfResult<RelationPlanning> {
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(self.0.clone(), None))))
    }
}
