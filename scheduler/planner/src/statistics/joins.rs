//! The cardinality of joins.
use std::collections::BTreeMap;

use ancho_semantics::asof::is_asof;
use datafusion::{
    common::{JoinType, NullEquality},
    logical_expr::{Expr, Join},
};

use super::{
    predicates::Predicates,
    profile::{ColumnProfile, Profile, Relation, Scope, bounded},
    sample_filters::SampleFilters,
    scan_keys,
};

/// An anti join keeps at least this fraction: distinct counts cannot show that every row has a match.
const UNMATCHED: f64 = 0.1;

/// The distinct values of `key` when it is compared with `other`. Without a measured count, it is taken for a foreign key.
fn compared_values(key: &ColumnProfile, other: &ColumnProfile) -> f64 {
    if key.measured { key.distinct } else { key.distinct.min(other.candidates) }
}

/// The number of values that two equated columns draw from. The smaller set of candidates is taken to lie within the
/// larger one, and filters on other columns to choose from it independently.
fn shared_values(a: &ColumnProfile, b: &ColumnProfile) -> f64 {
    a.candidates.min(b.candidates).max(compared_values(a, b)).max(compared_values(b, a))
}

/// The inverse of the selectivity of all these equalities.
///
/// Equalities between the same two relations are one composite key. It has at most as many values as the smaller
/// relation has rows, however many its columns have.
pub(super) fn key_combinations(keys: &[(ColumnProfile, ColumnProfile)]) -> f64 {
    let mut composites: BTreeMap<(usize, usize), (f64, f64)> = BTreeMap::new();
    for (a, b) in keys {
        let values = shared_values(a, b);
        let smaller = a.relation.rows.min(b.relation.rows);
        let (product, limit) = composites.entry((a.relation.id, b.relation.id)).or_insert((1.0, smaller));
        *product *= values;
        *limit = limit.max(values);
    }
    bounded(composites.values().map(|(product, limit)| product.min(*limit)).product())
}

pub(super) fn join(samples: &SampleFilters, join: &Join, left: &Profile, right: &Profile) -> Profile {
    let (left_schema, right_schema) = (join.left.schema().as_ref(), join.right.schema().as_ref());
    let (left_scope, right_scope) = (Scope::of(left_schema, left), Scope::of(right_schema, right));
    let keys: Vec<_> = join.on.iter().map(|(a, b)| (left_scope.expression(a), right_scope.expression(b))).collect();
    let both = Scope(vec![(left_schema, left), (right_schema, right)]);
    let residual = join.filter.as_ref().map_or(1.0, |filter| Predicates { samples, scope: &both }.selectivity(filter));

    let values = key_combinations(&keys);
    let drops_nulls = join.null_equality == NullEquality::NullEqualsNothing;
    let left_keys = Keys::of(left, keys.iter().map(|(a, b)| (a, b)), drops_nulls);
    let right_keys = Keys::of(right, keys.iter().map(|(a, b)| (b, a)), drops_nulls);
    let inner = left_keys.rows * right_keys.rows / values * residual;
    let left_matched = left_keys.rows / left.rows * right_keys.match_probability(values, residual);
    let right_matched = right_keys.rows / right.rows * left_keys.match_probability(values, residual);

    // The rows of each side that have a match.
    let (mut left_semi, mut right_semi) = (left.clone().thinned(left_matched), right.clone().thinned(right_matched));
    for ((left_key, right_key), (a, b)) in join.on.iter().zip(&keys) {
        let sides = [(left_key, left_schema, &mut left_semi), (right_key, right_schema, &mut right_semi)];
        for (key, schema, side) in sides {
            if let Expr::Column(column) = key
                && let Some(column) = schema.maybe_index_of_column(column).and_then(|at| side.columns.get_mut(at))
            {
                equate(column, a, b);
            }
        }
    }
    let (left_unmatched, right_unmatched) = (left.rows * (1.0 - left_matched), right.rows * (1.0 - right_matched));
    match join.join_type {
        JoinType::Inner => beside(left_semi, right_semi, inner),
        JoinType::Left => {
            let rows = if is_asof(join) { left.rows } else { (inner + left_unmatched).max(left.rows) };
            beside(left.clone(), padded(right_semi, left_unmatched / rows), rows)
        }
        JoinType::Right => {
            let rows = (inner + right_unmatched).max(right.rows);
            beside(padded(left_semi, right_unmatched / rows), right.clone(), rows)
        }
        JoinType::Full => {
            let inner = if is_asof(join) { inner.min(left.rows) } else { inner };
            let rows = (inner + left_unmatched + right_unmatched).max(left.rows).max(right.rows);
            beside(padded(left.clone(), right_unmatched / rows), padded(right.clone(), left_unmatched / rows), rows)
        }
        JoinType::LeftSemi => scan_keys::narrowed(join, left_semi, right),
        JoinType::RightSemi => right_semi,
        JoinType::LeftAnti => left.clone().thinned((1.0 - left_matched).max(UNMATCHED)),
        JoinType::RightAnti => right.clone().thinned((1.0 - right_matched).max(UNMATCHED)),
        JoinType::LeftMark => marked(left.clone()),
        JoinType::RightMark => marked(right.clone()),
    }
}

/// The join keys of one side.
struct Keys {
    /// Rows whose key can match.
    rows: f64,
    distinct: f64,
}

impl Keys {
    /// `keys` are this side's, each with the one that it is compared with.
    fn of<'a>(
        side: &Profile,
        keys: impl Iterator<Item = (&'a ColumnProfile, &'a ColumnProfile)>,
        drops_nulls: bool,
    ) -> Self {
        let (mut nulls, mut distinct) = (0.0_f64, 1.0_f64);
        for (key, other) in keys {
            nulls = nulls.max(if drops_nulls { key.nulls } else { 0.0 });
            distinct *= compared_values(key, other);
        }
        let rows = bounded(side.rows * (1.0 - nulls));
        Self { rows, distinct: distinct.min(rows) }
    }

    /// That a row of the other side finds its key here, and one of the key's rows passes the residual filter.
    fn match_probability(&self, values: f64, residual: f64) -> f64 {
        let distinct = self.distinct.min(values);
        distinct / values * (1.0 - (1.0 - residual).powf(self.rows / distinct))
    }
}

/// Narrows a key column to the values that both `a` and `b` have.
fn equate(column: &mut ColumnProfile, a: &ColumnProfile, b: &ColumnProfile) {
    column.distinct = column.distinct.min(compared_values(a, b) * compared_values(b, a) / shared_values(a, b));
    column.candidates = a.candidates.min(b.candidates);
    column.nulls = 0.0;
    // A dimension's key now stands for the fact table's column, also as a part of a later composite key.
    column.relation = if a.relation.rows >= b.relation.rows { a.relation } else { b.relation };
}

fn beside(mut left: Profile, right: Profile, rows: f64) -> Profile {
    left.columns.extend(right.columns);
    Profile { rows, columns: left.columns }
}

/// The side of an outer join that is NULL in this fraction of the rows, which its sample does not show.
fn padded(mut side: Profile, fraction: f64) -> Profile {
    for column in &mut side.columns {
        column.nulls += (1.0 - column.nulls) * fraction;
        column.origin = None;
    }
    side
}

fn marked(mut side: Profile) -> Profile {
    side.columns.push(ColumnProfile::at_most(2.0, Relation::default()));
    side
}
