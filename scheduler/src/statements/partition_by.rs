//! `ALTER TABLE … PARTITION BY (…)` and `ALTER TABLE … CANCEL PARTITION BY`.
use std::sync::Arc;

use ancho_control::state::{Table, TableName, lookup::existing, relayout::RelayoutChange};
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::Text,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{collations, definition::new_table};
use ancho_sql::parse::statement::{after_keywords, end, table, takes};
use datafusion::logical_expr::sqlparser::{
    ast::{Expr, ObjectName},
    parser::Parser,
    tokenizer::Token,
};
use futures::FutureExt;

use super::{
    constraints::collated::check_order,
    ddl,
    positions::{checked, in_expression},
};
use crate::{context::StatementContext, relayout, write::routes};

#[derive(Debug, Clone)]
pub(super) enum PartitionBy {
    Set(Vec<Expr>),
    Cancel,
}

impl PartitionBy {
    /// With the table, and whether that may be missing. `None` for any other `ALTER`.
    pub(super) fn parse(text: &Text) -> Result<Option<(ObjectName, bool, Self)>> {
        after_keywords(text, |parser| {
            let (is_table, if_exists) = (takes(parser, "TABLE"), takes(parser, "IF EXISTS"));
            let Some(name) = table(parser).ok().filter(|_| is_table) else { return Ok(None) };
            let parsed = if takes(parser, "CANCEL PARTITION BY") {
                Ok(Self::Cancel)
            } else if takes(parser, "PARTITION BY") {
                expressions(parser).map(Self::Set)
            } else {
                return Ok(None);
            };
            parsed.and_then(|parsed| end(parser).map(|()| Some((name, if_exists, parsed)))).map_err(|why| {
                let forms = "ALTER TABLE name PARTITION BY (expression, …) or ALTER TABLE name CANCEL PARTITION BY";
                Error::invalid(format!("write {forms}: {why}")).with(Condition::Syntax).with_parser_position()
            })
        })
    }

    pub(super) async fn run(&self, engine: &StatementContext, table: &Table, caller: &Caller) -> Result<()> {
        match self {
            Self::Set(expressions) => set(engine, &table.name, expressions, caller).boxed().await,
            Self::Cancel => relayout::change(engine.node(), RelayoutChange::Cancel { table: table.id }).await.map(drop),
        }
    }
}

fn expressions(parser: &mut Parser<'_>) -> Result<Vec<Expr>, String> {
    if parser.consume_tokens(&[Token::LParen, Token::RParen]) {
        return Ok(Vec::new());
    }
    parser.parse_expr().map(ddl::members).map_err(|e| e.to_string())
}

async fn set(engine: &StatementContext, name: &TableName, expressions: &[Expr], caller: &Caller) -> Result<()> {
    let requested = engine.attempts(|state, attempt| async move {
        let table = existing(&state, name)?;
        if table.dataset.is_some() {
            let text =
                format!("the partitioning of table {name} is that of its spec; set partition_by there and apply it");
            return Err(Error::unsupported(text).into());
        }
        let partitioned = |list: &[Expr]| {
            let (schema, key) = (Arc::clone(&table.schema.0), table.primary_key.clone());
            new_table(name.clone(), schema, ddl::expressions(list), key, table.params.clone())
        };
        let spec = checked(expressions, |expr| in_expression(expr, &table.schema.0), partitioned)?.partition_spec;
        super::stored_sql::check_partitioning(&state, &spec)?;
        check_order(attempt.session(), &table.schema.0, collations::declared(&table), &spec.expressions)
            .boxed()
            .await?;
        routes(&state, &table)?;
        Ok((table.id, relayout::request(engine, &table, spec.clone(), false).boxed().await?, spec))
    });
    let (table, job, spec) = requested.await?;
    let waiting = async { Ok::<_, Error>(relayout::outcome(engine.node(), table, job, &spec).await) };
    caller.unless_gone(waiting).await.map_err(|stopped| {
        let text = format!(
            "the statement was stopped, but table {name} is still being repartitioned; see system.relayouts, or run \
             ALTER TABLE {name} CANCEL PARTITION BY"
        );
        Error::new(stopped.kind, text)
    })?
}
