//! `EXPLAIN (FORMAT JSON)`: Ancho's plan in the shape that PostgreSQL's clients read.
use std::{sync::Arc, time::Instant};

use ancho_common::{
    error::{Error, Result},
    ignored,
    sql_text::{Token, significant},
    text_types::TextType,
};
use ancho_planner::{
    attempt::Attempt,
    explain::nodes::{self, Node},
    refusal::PlanResult,
};
use arrow::{
    array::{RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::logical_expr::LogicalPlan;
use futures::TryStreamExt;
use serde_json::{Value, json};

use super::statement::Statement;

/// Options for parts of PostgreSQL's output that this format always has, or never.
const WITHOUT_EFFECT: [&str; 6] = ["buffers", "costs", "settings", "summary", "timing", "wal"];

/// If an `EXPLAIN` asks for JSON, its text without that option and those that go with it. Positions stay the same.
fn without_format(sql: &str) -> Option<String> {
    let mut tokens = significant(sql).skip(1);
    let open = tokens.next().filter(|token| token.is("("))?;
    let mut list: Vec<Token<'_>> = Vec::new();
    let close = loop {
        match tokens.next()? {
            token if token.is(")") => break token,
            token => list.push(token),
        }
    };
    let is_json = |option: &[Token<'_>]| matches!(option, [name, value] if name.is("format") && (value.is("json") || value.is("'json'")));
    list.split(|token| token.is(",")).any(is_json).then_some(())?;
    let mut kept = Vec::new();
    for option in list.split(|token| token.is(",")).filter(|option| !is_json(option)) {
        let (name, value) = option.split_first()?;
        if !WITHOUT_EFFECT.iter().any(|known| name.is(known)) {
            kept.push(option.iter().map(|token| token.text).collect::<Vec<_>>().join(" "));
        } else if !name.is("costs") && !value.iter().any(|value| value.is("false") || value.is("off")) {
            ignored::note(name.text.to_ascii_uppercase());
        }
    }
    let kept = if kept.is_empty() { String::new() } else { format!("({})", kept.join(",")) };
    let width = sql[open.start..=close.start].chars().count();
    Some(format!("{}{kept:width$}{}", &sql[..open.start], &sql[close.start + 1..]))
}

pub(super) fn schema() -> SchemaRef {
    Arc::new(Schema::new(vec![TextType::Json.mark(Field::new("QUERY PLAN", DataType::Utf8, false))]))
}

/// Without a plan, the statement removes all rows at once.
pub(super) async fn explain(attempt: &Attempt, plan: Option<LogicalPlan>) -> PlanResult<Value> {
    let Some(plan) = plan else { return Ok(json!({"Plan": {"Node Type": "Truncate"}})) };
    Ok(json!({"Plan": object(&nodes::of(attempt, plan).await?)}))
}

/// Runs a query, and adds its rows and time to its explanation.
pub(super) async fn analyze(attempt: &Attempt, plan: LogicalPlan, mut explained: Value) -> PlanResult<Value> {
    let started = Instant::now();
    let stream = attempt.stream(plan).await?;
    let rows = stream.try_fold(0, |rows, batch| std::future::ready(Ok(rows + batch.num_rows()))).await?;
    explained["Plan"]["Actual Rows"] = json!(rows);
    explained["Execution Time"] = json!(started.elapsed().as_micros() as f64 / 1e3);
    Ok(explained)
}

pub(super) fn batch(explained: Value) -> Result<RecordBatch> {
    let text = StringArray::from(vec![format!("{:#}", Value::Array(vec![explained]))]);
    RecordBatch::try_new(schema(), vec![Arc::new(text)]).map_err(|e| Error::internal(e.to_string()))
}

fn object(node: &Node) -> Value {
    let mut object = json!({"Node Type": node.kind, "Details": node.details});
    if let Some((schema, table)) = &node.relation {
        (object["Schema"], object["Relation Name"]) = (json!(schema), json!(table));
    }
    if let Some(rows) = node.rows {
        object["Plan Rows"] = json!(rows.round() as u64);
    }
    if !node.inputs.is_empty() {
        object["Plans"] = node.inputs.iter().map(self::object).collect();
    }
    object
}

/// Parses an `EXPLAIN`.
pub(super) fn parse(sql: &str, standard: impl FnOnce(&str) -> Result<Statement>) -> Result<Statement> {
    let Some(plain) = without_format(sql) else { return standard(sql) };
    Ok(match standard(&plain)? {
        Statement::Explain { inner, analyze, verbose, tree, .. } => {
            Statement::Explain { inner, analyze, verbose, tree, json: true }
        }
        other => other,
    })
}
