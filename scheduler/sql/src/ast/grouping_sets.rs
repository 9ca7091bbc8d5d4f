//! Writes a `ROLLUP` or `CUBE` as `GROUPING SETS` if it has a composite element, such as `(a, b)`, or a key twice.
//!
//! DataFusion refuses the former, and makes two columns of one name of the latter.
use std::{collections::HashSet, mem, ops::ControlFlow};

use ancho_core::{
    dialect::folded,
    error::{Error, Result},
    limits::too_complex,
    walk::{Walk, walk_expressions_mut},
};
use datafusion::logical_expr::sqlparser::ast::{Expr, GroupByExpr, Ident, Select, SelectItem, VisitorMut};

use super::clauses::flow;

/// Most elements of a `CUBE` that is rewritten. They make 4,096 sets, the most that DataFusion combines with other keys.
const MAX_CUBE: usize = 12;
/// Most bytes of text in all sets that are written for one statement.
const MAX_BYTES: usize = 1_000_000;

/// Rewrites each such `ROLLUP` and `CUBE`.
///
/// # Errors
/// The sets would be beyond a limit.
pub(crate) fn expand(statement: &mut impl Walk) -> Result<()> {
    statement.walk_mut(&mut Expand { bytes: 0 }).break_value().map_or(Ok(()), Err)
}

struct Expand {
    bytes: usize,
}

impl VisitorMut for Expand {
    type Break = Error;

    // After the subqueries, so that copies of their sets are counted.
    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let Select { group_by: GroupByExpr::Expressions(groups, _), projection, .. } = select else {
            return ControlFlow::Continue(());
        };
        flow(groups.iter_mut().try_for_each(|group| self.rewrite(group, projection)))
    }
}

impl Expand {
    fn rewrite(&mut self, group: &mut Expr, projection: &[SelectItem]) -> Result<()> {
        let (Expr::Rollup(elements) | Expr::Cube(elements)) = &*group else { return Ok(()) };
        let keys = || elements.iter().flatten();
        let required = elements.iter().any(|element| element.len() != 1) || repeats(keys().map(Expr::to_string));
        if !required && !may_repeat(elements, projection) {
            return Ok(());
        }
        match self.sets(elements, matches!(group, Expr::Cube(_))) {
            Ok(sets) => *group = Expr::GroupingSets(sets),
            Err(error) if required => return Err(error),
            // Keys that only look alike, such as `a.id` and `b.id`, need no rewrite.
            Err(_) => {}
        }
        Ok(())
    }

    /// The sets, finest first. Equal sets stay, since each gives its own rows.
    fn sets(&mut self, elements: &[Vec<Expr>], is_cube: bool) -> Result<Vec<Vec<Expr>>> {
        let count = elements.len();
        if is_cube && count > MAX_CUBE {
            return Err(too_complex(format!(
                "the statement exceeds the limit of {MAX_CUBE} items in a CUBE with composite or repeated items"
            )));
        }
        let mut bytes = self.bytes;
        for (at, element) in elements.iter().enumerate() {
            let copies = if is_cube { 1 << (count - 1) } else { count - at };
            let length: usize = element.iter().map(|key| key.to_string().len() + ", ".len()).sum();
            bytes = bytes.saturating_add(length.saturating_mul(copies));
        }
        if bytes > MAX_BYTES {
            return Err(too_complex(format!(
                "the statement exceeds the limit of {MAX_BYTES} bytes in the grouping sets of ROLLUP and CUBE with \
                 composite or repeated items"
            )));
        }
        self.bytes = bytes;
        let total: usize = if is_cube { 1 << count } else { count + 1 };
        let set = |number: usize| {
            let includes = |at: usize| if is_cube { (number >> (count - 1 - at)) & 1 == 1 } else { at < number };
            let mut wanted: HashSet<&Expr> =
                (0..count).filter(|at| includes(*at)).flat_map(|at| &elements[at]).collect();
            elements.iter().flatten().filter(|key| wanted.remove(*key)).cloned().collect::<Vec<Expr>>()
        };
        Ok((0..total).rev().map(set).collect())
    }
}

fn repeats(mut texts: impl Iterator<Item = String>) -> bool {
    let mut seen = HashSet::new();
    texts.any(|text| !seen.insert(text))
}

/// Whether two keys may be one in different spellings, such as `a`, `t.A` and an alias of it. Names are not resolved yet.
fn may_repeat(elements: &[Vec<Expr>], projection: &[SelectItem]) -> bool {
    let keys = || elements.iter().flatten();
    repeats(keys().map(|key| outline(key, &[]))) || repeats(keys().map(|key| outline(key, projection)))
}

/// The text of a key without qualifiers, parentheses, quotes and case, and with these aliases resolved.
fn outline(key: &Expr, aliases: &[SelectItem]) -> String {
    let aliased = |name: &Ident| {
        aliases.iter().find_map(|item| match item {
            SelectItem::ExprWithAlias { expr, alias } if folded(alias) == folded(name) => Some(outline(expr, &[])),
            _ => None,
        })
    };
    let mut key = key.clone();
    let mut room = MAX_BYTES;
    let _: ControlFlow<()> = walk_expressions_mut(&mut key, |expr| {
        let name = match expr {
            Expr::Identifier(name) => aliased(name),
            Expr::CompoundIdentifier(parts) => parts.last_mut().map(|last| mem::take(&mut last.value)),
            _ => None,
        };
        if let Some(name) = name {
            let Some(left) = room.checked_sub(name.len()) else { return ControlFlow::Break(()) };
            room = left;
            *expr = Expr::Identifier(Ident::new(name));
        }
        ControlFlow::Continue(())
    });
    key.to_string().replace(['(', ')', '"', '`'], "").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse_query;

    fn expanded(groups: &str) -> Result<String> {
        let start = "SELECT a AS x FROM t GROUP BY ";
        let mut query = parse_query(&format!("{start}{groups}"))?;
        expand(&mut query)?;
        Ok(query.to_string().replace(start, ""))
    }

    #[test]
    fn composite_and_repeated_elements_become_sets() {
        for (groups, sets) in [
            ("ROLLUP (a, a)", "(a), (a), ()"),
            ("ROLLUP ((a, b))", "(a, b), ()"),
            ("ROLLUP (a, (a, b))", "(a, b), (a), ()"),
            ("CUBE ((a, b), b)", "(a, b), (a, b), (b), ()"),
            ("ROLLUP (a, t.A)", "(a, t.A), (a), ()"),
            ("ROLLUP (x, a)", "(x, a), (x), ()"),
        ] {
            assert_eq!(expanded(groups).unwrap(), format!("GROUPING SETS ({sets})"));
        }
    }

    #[test]
    fn others_stay() {
        let alike: Vec<String> = (0..13).map(|table| format!("t{table}.id")).collect();
        for groups in ["ROLLUP (a, b)", "a, CUBE (a, a + 1)", &format!("CUBE ({})", alike.join(", "))] {
            assert_eq!(expanded(groups).unwrap(), groups);
        }
    }

    #[test]
    fn expansion_is_bounded() {
        for groups in [format!("CUBE (a{})", ", a".repeat(12)), format!("ROLLUP (a{})", ", a".repeat(900))] {
            assert_eq!(expanded(&groups).unwrap_err().sqlstate(), "54001");
        }
    }
}
