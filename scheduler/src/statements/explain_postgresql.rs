//! Ancho's plan in the shapes that PostgreSQL's clients read: JSON, and lines of text with costs.
use std::{sync::Arc, time::Instant};

use ancho_core::{error::Result, text_types::TextType};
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Json,
    Text,
}

pub(super) struct Explained {
    root: Node,
    pub(super) measured: Option<Measured>,
}

/// What a run of the whole query gave.
pub(super) struct Measured {
    rows: usize,
    milliseconds: f64,
}

impl Explained {
    /// Without a plan, the statement removes all rows at once.
    pub(super) async fn of(attempt: &Attempt, plan: Option<LogicalPlan>) -> PlanResult<Self> {
        let root = match plan {
            Some(plan) => nodes::of(attempt, plan).await?,
            None => Node { kind: "Truncate".to_owned(), ..Node::default() },
        };
        Ok(Self { root, measured: None })
    }

    fn json(&self) -> String {
        let mut all = json!({"Plan": object(&self.root)});
        if let Some(Measured { rows, milliseconds }) = self.measured {
            (all["Plan"]["Actual Rows"], all["Plan"]["Actual Loops"]) = (json!(rows), json!(1));
            all["Execution Time"] = json!(milliseconds);
        }
        format!("{:#}", Value::Array(vec![all]))
    }

    fn text(&self) -> Vec<String> {
        let mut all = Vec::new();
        lines(&self.root, 0, &mut all);
        if let Some(Measured { rows, milliseconds }) = self.measured {
            all[0] = format!("{} (actual rows={rows} loops=1)", all[0]);
            all.push(format!("Execution Time: {milliseconds:.3} ms"));
        }
        all
    }
}

impl Measured {
    pub(super) async fn of(attempt: &Attempt, plan: LogicalPlan) -> PlanResult<Self> {
        let started = Instant::now();
        let stream = attempt.stream(plan).await?;
        let rows = stream.try_fold(0, |rows, batch| std::future::ready(Ok(rows + batch.num_rows()))).await?;
        Ok(Self { rows, milliseconds: started.elapsed().as_micros() as f64 / 1e3 })
    }
}

impl Format {
    pub(super) fn schema(self) -> SchemaRef {
        let field = Field::new("QUERY PLAN", DataType::Utf8, false);
        Arc::new(Schema::new(vec![if self == Self::Json { TextType::Json.mark(field) } else { field }]))
    }

    pub(super) fn batch(self, explained: &Explained) -> Result<RecordBatch> {
        let rows = if self == Self::Json { vec![explained.json()] } else { explained.text() };
        Ok(RecordBatch::try_new(self.schema(), vec![Arc::new(StringArray::from(rows))])?)
    }
}

fn object(node: &Node) -> Value {
    let rounded = |cost: f64| (cost * 100.0).round() / 100.0;
    let mut object = json!({
        "Node Type": node.kind,
        "Details": node.details,
        "Startup Cost": rounded(node.startup_cost),
        "Total Cost": rounded(node.total_cost),
        "Plan Rows": node.rows.round() as u64,
        "Plan Width": node.width,
    });
    if let Some((schema, table)) = &node.relation {
        (object["Schema"], object["Relation Name"]) = (json!(schema), json!(table));
    }
    if !node.inputs.is_empty() {
        object["Plans"] = node.inputs.iter().map(self::object).collect();
    }
    object
}

fn lines(node: &Node, indent: usize, all: &mut Vec<String>) {
    let Node { kind, details, startup_cost, total_cost, rows, width, .. } = node;
    let arrow = if indent == 0 { "" } else { "->  " };
    let on = node.relation.as_ref().map(|(_, table)| format!(" on {table}")).unwrap_or_default();
    all.push(format!(
        "{arrow:>indent$}{kind}{on}  (cost={startup_cost:.2}..{total_cost:.2} rows={rows:.0} width={width})"
    ));
    if !details.is_empty() {
        all.push(format!("{:indent$}  Details: {details}", ""));
    }
    node.inputs.iter().for_each(|input| lines(input, indent + 6, all));
}
