//! In PostgreSQL's dialect, `*` lists the merged columns of a join first.
use ancho_core::{
    dialect::{folded, quoted},
    error::{Error, Result},
};
use datafusion::logical_expr::sqlparser::ast::{Expr, JoinConstraint, Select, SelectItem, TableFactor, TableWithJoins};

use super::{Keeps, Merged, Separate, constraint, joins_merge};

/// Each with its table, if one has its value.
type Columns = Vec<(Option<String>, String)>;

impl Separate<'_> {
    /// Writes out each plain `*` over such a join.
    pub(super) fn list_keys_first(&mut self, select: &mut Select) -> Result<()> {
        let is_plain =
            |item: &SelectItem| matches!(item, SelectItem::Wildcard(options) if options.to_string().is_empty());
        if !select.projection.iter().any(is_plain) || !select.from.iter().any(joins_merge) {
            return Ok(());
        }
        let mut columns = Columns::new();
        for from in &mut select.from {
            columns.extend(self.of_joins(from)?);
        }
        // Only without its table does the name of a key mean the merged column, whose type may be wider.
        let is_repeated = |name: &String| columns.iter().filter(|(_, other)| other == name).count() > 1;
        let listed = Vec::from_iter(columns.iter().map(|(table, name)| {
            SelectItem::UnnamedExpr(match table {
                Some(table) if is_repeated(name) => Expr::CompoundIdentifier(vec![quoted(table), quoted(name)]),
                _ => Expr::Identifier(quoted(name)),
            })
        }));
        let items = std::mem::take(&mut select.projection).into_iter();
        select.projection = items.flat_map(|item| if is_plain(&item) { listed.clone() } else { vec![item] }).collect();
        Ok(())
    }

    fn of_joins(&mut self, from: &mut TableWithJoins) -> Result<Columns> {
        let mut left = self.of_factor(&mut from.relation)?;
        for join in &mut from.joins {
            let mut right = self.of_factor(&mut join.relation)?;
            let (keeps, names): (Keeps, Vec<String>) = match constraint(&mut join.join_operator) {
                Some((keeps, JoinConstraint::Using(names))) => {
                    (keeps, names.iter().filter_map(|name| name.0.first()?.as_ident()).map(folded).collect())
                }
                Some((keeps, JoinConstraint::Natural)) => (keeps, left.iter().map(|(_, name)| name.clone()).collect()),
                _ => (Keeps::None, Vec::new()),
            };
            let mut keys = Columns::new();
            for name in names {
                let position = |side: &Columns| side.iter().position(|(_, own)| *own == name);
                let Some((in_left, in_right)) = position(&left).zip(position(&right)) else { continue };
                let (own, _) = (left.remove(in_left), right.remove(in_right));
                keys.push(if matches!(keeps, Keeps::None | Keeps::Left) { own } else { (None, name) });
            }
            left = [keys, left, right].concat();
        }
        Ok(left)
    }

    fn of_factor(&mut self, factor: &mut TableFactor) -> Result<Columns> {
        if let TableFactor::NestedJoin { table_with_joins, alias: None } = factor {
            return self.of_joins(table_with_joins);
        }
        self.factor(factor, &mut Merged::default())?;
        self.qualified(&TableWithJoins { relation: factor.clone(), joins: Vec::new() }).ok_or_else(|| {
            Error::unsupported(
                "* over USING or NATURAL is not supported where an input is LATERAL or has an error; list the columns",
            )
        })
    }
}
