//! `EXCHANGE TABLES a AND b` and `ALTER TABLE a SWAP WITH b`: two tables exchange their names under their views and grants.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{ClusterState, Command, ObjectChange, TableName, definitions::Step};
use ancho_core::{
    error::{Condition, Error, Result},
    release::ClusterVersion,
    sql_text::{Text, Verb, significant},
};
use ancho_planner::catalog::names::Names;
use ancho_sql::parse::statement::{after_keywords, expect, simple, table, takes};
use datafusion::logical_expr::sqlparser::{ast::ObjectName, parser::Parser};
use futures::FutureExt;

use crate::{
    context::StatementContext,
    statements::{
        catalog::{CatalogStatement, relation},
        reading::{end, object},
    },
};

pub(crate) const NAME: &str = "a swap of tables";

/// The two names, and `IF EXISTS`.
type Written = (ObjectName, ObjectName, bool);

/// `None` for any other statement.
pub(crate) fn parse(text: &Text, names: &Names<'_>) -> Result<Option<CatalogStatement>> {
    let written = match text.verb() {
        Verb::Exchange => Some(simple(text, read_exchange)?),
        Verb::Alter if significant(text).any(|token| token.is("SWAP")) => after_keywords(text, read_swap)?,
        _ => None,
    };
    let Some((name, other, if_exists)) = written else { return Ok(None) };
    let (name, other) = (relation(&name, names)?, relation(&other, names)?);
    Ok(Some(CatalogStatement::Change(Box::new(ObjectChange::ExchangeTables { name, other, if_exists }))))
}

fn read_exchange(parser: &mut Parser<'_>) -> Result<Written, String> {
    expect(parser, "TABLES")?;
    let name = table(parser)?;
    expect(parser, "AND")?;
    Ok((name, table(parser)?, false))
}

fn read_swap(parser: &mut Parser<'_>) -> Result<Option<Written>> {
    if !takes(parser, "TABLE") {
        return Ok(None);
    }
    let if_exists = takes(parser, "IF EXISTS");
    let Some(name) = object(parser).ok().filter(|_| takes(parser, "SWAP WITH")) else { return Ok(None) };
    let other = object(parser)?;
    end(parser).map(|()| Some((name, other, if_exists)))
}

impl StatementContext {
    /// Refuses a swap that would break a view.
    pub(crate) async fn check_exchange(
        &self,
        state: &Arc<ClusterState>,
        change: &ObjectChange,
        names: [&TableName; 2],
    ) -> Result<()> {
        state.require(ClusterVersion::V5, NAME)?;
        let step = Step::Apply(Box::new(Command::ChangeObjects(Box::new(change.clone()))));
        let swapped = Arc::new(ClusterState::clone(state).after_steps(&[step], 0)?);
        for view in state.dependent_views(&BTreeSet::from(names.map(TableName::clone))) {
            if let Err(error) = self.plan_view(&swapped, &view).boxed().await
                && self.plan_view(state, &view).boxed().await.is_ok()
            {
                let text = format!("view {view} would fail after the swap ({}); replace it first", error.message);
                return Err(Error::invalid(text).with(Condition::HasDependents));
            }
        }
        Ok(())
    }
}
