//! Result columns of one name.
//!
//! SQL lets a result have them (`SELECT count(*), count(*)`), a plan does not. So a column whose name is taken gets a
//! mark behind its name, and loses it where the columns are announced. The mark holds a character that no keyboard writes.
use std::{ops::ControlFlow, sync::Arc};

use ancho_core::walk::Walk;
use arrow::datatypes::{Field, Fields, Schema, SchemaRef};
use datafusion::logical_expr::sqlparser::ast::{Select, SelectItem, Statement, Visitor};

use crate::syntax::{contains, is_subquery};

/// Starts a mark.
pub const MARK: char = '\u{2063}';

/// The columns as a client sees them.
#[must_use]
pub fn shown(schema: &Schema) -> SchemaRef {
    let names: Vec<&str> = schema.fields().iter().map(|f| f.name().as_str()).collect();
    if !names.iter().any(|name| name.contains(MARK)) {
        return Arc::new(schema.clone());
    }
    let shown = |name: &str| match name.split_once(MARK) {
        // The planner names an expression without an alias; the second one is called what the first one is.
        Some(("", position)) => {
            let first = position.split_once(MARK).and_then(|(first, _)| names.get(first.parse::<usize>().ok()?));
            first.map_or_else(|| name.to_owned(), |first| (*first).to_owned())
        }
        Some((name, _)) => name.to_owned(),
        None => name.to_owned(),
    };
    let fields: Fields =
        schema.fields().iter().map(|f: &Arc<Field>| f.as_ref().clone().with_name(shown(f.name()))).collect();
    Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
}

/// Whether a select list has several subqueries without an alias. The name of one may then depend on whether another
/// has the same literals.
#[must_use]
pub fn has_unnamed_subqueries(statement: &Statement) -> bool {
    struct Finds;
    impl Visitor for Finds {
        type Break = ();

        fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
            let is_one =
                |item: &&SelectItem| matches!(item, SelectItem::UnnamedExpr(own) if contains(own, is_subquery));
            if select.projection.iter().filter(is_one).count() > 1 {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        }
    }
    statement.walk(&mut Finds).is_break()
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::DataType;

    use super::*;
    use crate::parse::parse_query;

    #[test]
    fn only_several_subqueries_without_an_alias_count() {
        for (sql, expected) in [
            ("SELECT (SELECT min(k) FROM t WHERE k > 1), (SELECT min(k) FROM t WHERE k > 2)", true),
            ("SELECT k IN (SELECT 1), k IN (SELECT 2) FROM t", true),
            ("SELECT (SELECT min(k) FROM t), (SELECT min(k) FROM t) AS least", false),
            ("SELECT *, k, (SELECT 1) FROM t WHERE k IN (SELECT 1)", false),
        ] {
            assert_eq!(has_unnamed_subqueries(&Statement::Query(parse_query(sql).unwrap())), expected, "{sql}");
        }
    }

    #[test]
    fn marks_are_not_shown() {
        let fields =
            ["count(*)", "a", "\u{2063}0\u{2063}2", "a\u{2063}3"].map(|n| Field::new(n, DataType::Int64, true));
        let shown = shown(&Schema::new(fields.to_vec()));
        let names: Vec<&str> = shown.fields().iter().map(|f| f.name().as_str()).collect();
        assert_eq!(names, ["count(*)", "a", "count(*)", "a"]);
    }
}
