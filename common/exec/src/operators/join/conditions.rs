//! Reads a join's filter as alternatives that an index can search: each a conjunction of equalities and bounds.
use std::sync::Arc;

use ancho_kernels::points::Points;
use ancho_semantics::asof;
use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::{JoinSide, ScalarValue},
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{BinaryExpr, InListExpr, IsNullExpr, Literal, NotExpr, lit},
        utils::{collect_columns, conjunction, split_conjunction},
    },
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::joins::utils::JoinFilter,
};

use super::{bands, linear, patterns, table::Table};

pub(super) type Expr = Arc<dyn PhysicalExpr>;

/// Each alternative has an index of its own.
const MAX_BRANCHES: usize = 16;
const MAX_DIMENSIONS: usize = 4;
const MAX_DEPTH: usize = 64;
/// Assumed bytes per row to rank the values of a dimension that are no numbers.
const RANK_BYTES: usize = 64;
/// The same for the values of a lone `<>`, and their numbers.
const UNEQUAL_BYTES: usize = 28;

/// Every pair that passes the filter meets one of the branches. Expressions refer to the filter's columns.
#[derive(Debug, Clone)]
pub(super) struct Conditions {
    pub(super) filter: JoinFilter,
    pub(super) branches: Vec<Branch>,
    /// A probe row matches only the nearest build row in the first dimension of the only branch.
    pub(super) is_asof: bool,
    /// It only spares a semi join further matches, so no memory is set aside for it.
    pub(super) is_optional: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Branch {
    pub(super) keys: Vec<Key>,
    pub(super) dimensions: Vec<Dimension>,
    /// Conditions on one side alone.
    pub(super) guards: Vec<(JoinSide, Expr)>,
    /// Pairs that meet it may still fail the filter.
    pub(super) is_partial: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Key {
    pub(super) build: Expr,
    pub(super) probe: Expr,
    pub(super) nulls_match: bool,
}

/// A value of the build side, and at least one bound on it.
#[derive(Debug, Clone)]
pub(super) struct Dimension {
    pub(super) build: Expr,
    pub(super) bounds: Vec<Bound>,
}

/// An inclusive bound: the [ordinal](super::ordinals) of `probe`, plus `offset`.
#[derive(Debug, Clone)]
pub(super) struct Bound {
    pub(super) probe: Expr,
    pub(super) is_upper: bool,
    pub(super) offset: i128,
    /// The offset is a distance between values, and does not just exclude equal ones.
    pub(super) is_distance: bool,
}

impl Dimension {
    pub(super) fn is_two_sided(&self) -> bool {
        self.bounds.iter().any(|bound| bound.is_upper != self.bounds[0].is_upper)
    }
}

impl Branch {
    fn unknown() -> Self {
        Self { is_partial: true, ..Self::default() }
    }

    fn compares_sides(&self) -> bool {
        !self.keys.is_empty() || !self.dimensions.is_empty()
    }

    fn and(mut self, other: &Self) -> Self {
        self.keys.extend_from_slice(&other.keys);
        self.guards.extend_from_slice(&other.guards);
        self.is_partial |= other.is_partial;
        for added in &other.dimensions {
            match self.dimensions.iter().position(|own| own.build.as_ref() == added.build.as_ref()) {
                Some(at) => self.dimensions[at].bounds.extend_from_slice(&added.bounds),
                None if self.dimensions.len() < MAX_DIMENSIONS => self.dimensions.push(added.clone()),
                None => self.is_partial = true,
            }
        }
        self
    }
}

impl Conditions {
    /// `None` if an index would not help. `is_semi` stands for anti and mark joins too.
    pub(super) fn of(mut reader: Reader<'_>, has_keys: bool, is_semi: bool) -> Option<Self> {
        let read = |reader: Reader<'_>| reader.when(reader.filter.expression(), Some(true));
        let mut branches = read(reader);
        let is_selective = branches.iter().any(Branch::compares_sides);
        if !is_selective {
            if !(is_semi && reader.ranges) {
                return None;
            }
            reader.unequal_as_ranges = true;
            branches = Some(read(reader)).filter(|split| split.len() <= 2).unwrap_or(branches);
            // Plain loops are faster at testing all pairs.
            if !has_keys && branches.iter().any(|branch| branch.is_partial) {
                return None;
            }
        }
        for branch in &mut branches {
            branch.dimensions.sort_by_key(|dimension| !dimension.is_two_sided());
        }
        Some(Self { filter: reader.filter.clone(), branches, is_asof: false, is_optional: has_keys && !is_selective })
    }

    /// For the filter of an ASOF join, which loses its marker. `None` if the inequality cannot be searched.
    pub(super) fn of_asof(marked: &JoinFilter) -> Option<Self> {
        let mut parts = split_conjunction(marked.expression());
        let at = parts.iter().position(|part| asof::inequality(part).is_some())?;
        parts[at] = asof::inequality(parts[at])?;
        let reader = Reader::new(marked, true, false);
        let nearest = reader.when(parts[at], Some(true)).pop();
        let mut branch = nearest.filter(|branch| branch.dimensions.len() == 1 && !branch.is_partial)?;
        for part in parts[..at].iter().chain(&parts[at + 1..]) {
            branch = branch.and(&reader.when(part, Some(true)).pop()?);
        }
        let expression = conjunction(parts.into_iter().cloned());
        let filter = JoinFilter::new(expression, marked.column_indices().to_vec(), Arc::clone(marked.schema()));
        Some(Self { filter, branches: vec![branch], is_asof: true, is_optional: false })
    }

    /// Whether the filter holds for all pairs that the indexes find.
    pub(super) fn is_exact(&self) -> bool {
        self.branches.iter().all(|branch| !branch.is_partial)
    }

    /// Whether this is an ASOF join that compares its sides only by equalities and its own inequality.
    pub(super) fn can_merge(&self) -> bool {
        self.is_asof && self.is_exact() && matches!(&self.branches[0].dimensions[..], [only] if only.bounds.len() == 1)
    }

    /// Whether the whole filter is a `<>` that was read as two inequalities.
    pub(super) fn is_unequal(&self) -> bool {
        let comparison = self.filter.expression().downcast_ref::<BinaryExpr>();
        comparison.is_some_and(|both| *both.op() == Operator::NotEq) && self.branches.len() == 2
    }

    /// The memory to set aside for the indexes.
    pub(super) fn estimate(&self, rows: usize) -> usize {
        if self.is_unequal() {
            return Table::estimate(rows, u64::MAX) + rows * UNEQUAL_BYTES;
        }
        let is_ranked = |own: &&Dimension| !own.build.data_type(self.filter.schema()).is_ok_and(|t| t.is_primitive());
        let bytes = |branch: &Branch| {
            let table = if branch.keys.is_empty() { 0 } else { Table::estimate(rows, u64::MAX) };
            let ranks = branch.dimensions.iter().filter(is_ranked).count() * RANK_BYTES;
            table + rows * (Points::row_bytes(branch.dimensions.len()) + ranks)
        };
        self.branches.iter().map(bytes).sum()
    }
}

#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    filter: &'a JoinFilter,
    ranges: bool,
    alternatives: bool,
    unequal_as_ranges: bool,
    depth: usize,
}

/// Two operands of one type, one of each side.
pub(super) struct Operands {
    pub(super) build: Expr,
    pub(super) probe: Expr,
    pub(super) data_type: DataType,
    /// The probe side's came first.
    pub(super) swapped: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(filter: &'a JoinFilter, ranges: bool, alternatives: bool) -> Self {
        Self { filter, ranges, alternatives, unequal_as_ranges: false, depth: 0 }
    }

    /// The side whose row alone decides the value. A constant counts for the probe side.
    pub(super) fn side(self, expr: &Expr) -> Option<JoinSide> {
        let columns = collect_columns(expr);
        let side_of = |index: usize| self.filter.column_indices().get(index).map(|column| column.side);
        let has_all = |side: &JoinSide| columns.iter().all(|column| side_of(column.index()) == Some(*side));
        [JoinSide::Right, JoinSide::Left].into_iter().find(has_all).filter(|_| !is_volatile(expr))
    }

    pub(super) fn data_type(self, expr: &Expr) -> Option<DataType> {
        expr.data_type(self.filter.schema()).ok()
    }

    pub(super) fn operands(self, left: &Expr, right: &Expr) -> Option<Operands> {
        let (side, data_type) = (self.side(left)?, self.data_type(left)?);
        let fits = side != self.side(right)? && data_type == self.data_type(right)?;
        let swapped = side == JoinSide::Right;
        let (build, probe) = if swapped { (right.clone(), left.clone()) } else { (left.clone(), right.clone()) };
        (fits && !data_type.is_nested()).then_some(Operands { build, probe, data_type, swapped })
    }

    /// The cases in which `expr` is true, false or NULL.
    fn when(mut self, expr: &Expr, value: Option<bool>) -> Vec<Branch> {
        self.depth += 1;
        let known = match self.side(expr) {
            Some(side) if value == Some(true) => Some(guard(side, Arc::clone(expr))),
            Some(side) if value.is_some() => Some(guard(side, Arc::new(NotExpr::new(Arc::clone(expr))))),
            Some(side) => Some(guard(side, Arc::new(IsNullExpr::new(Arc::clone(expr))))),
            None if self.depth > MAX_DEPTH => None,
            None => self.of_both_sides(expr, value),
        };
        known.unwrap_or_else(|| vec![Branch::unknown()])
    }

    fn of_both_sides(self, expr: &Expr, value: Option<bool>) -> Option<Vec<Branch>> {
        use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
        if let Some(not) = expr.downcast_ref::<NotExpr>() {
            return Some(self.when(not.arg(), value.map(|value| !value)));
        }
        if let Some(test) = expr.downcast_ref::<IsNullExpr>() {
            return value?.then(|| self.when(test.arg(), None));
        }
        if let Some(list) = expr.downcast_ref::<InListExpr>() {
            if value? == list.negated() || list.list().len() > MAX_BRANCHES {
                return None;
            }
            let equal = |item: &Expr| self.when(&binary(list.expr(), Eq, item), Some(true));
            return self.any(list.list().iter().flat_map(equal).collect());
        }
        if let Some(range) = patterns::implied(self, expr).filter(|_| value == Some(true)) {
            return Some(self.within(&range));
        }
        let operation = expr.downcast_ref::<BinaryExpr>()?;
        let (left, op, right) = (operation.left(), *operation.op(), operation.right());
        let either = || self.any([self.when(left, value), self.when(right, value)].concat());
        match (op, value, literal(right)) {
            (And, Some(true), _) | (Or, Some(false), _) => Some(both(self.when(left, value), self.when(right, value))),
            (And | Or, Some(_), _) => either(),
            (And | Or, None, _) => Some(both(self.unless(expr, Some(op == Or))?, vec![Branch::unknown()])),
            (Eq | NotEq | Lt | LtEq | Gt | GtEq, None, _) => self.operands(left, right).and_then(|_| either()),
            // `IS TRUE`, `IS NOT FALSE` and the like, which `ANY`, `ALL` and `NOT IN` become.
            (IsDistinctFrom | IsNotDistinctFrom, Some(value), Some(ScalarValue::Boolean(tested))) => {
                if value == (op == IsNotDistinctFrom) {
                    return Some(self.when(left, *tested));
                }
                // Nested tests would double the work at each level.
                Self { depth: self.depth + MAX_DEPTH / 4, ..self }.unless(left, *tested)
            }
            (_, Some(value), _) => self.comparison(left, if value { op } else { op.negate()? }, right),
            _ => None,
        }
    }

    /// The cases in which `expr` does not have this value.
    fn unless(mut self, expr: &Expr, value: Option<bool>) -> Option<Vec<Branch>> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return None;
        }
        // `NOT IN` over rows asks whether a conjunction of equalities is not false.
        if let Some(pair) = expr.downcast_ref::<BinaryExpr>()
            && matches!((pair.op(), value), (Operator::And, Some(false)) | (Operator::Or, Some(true)))
        {
            let cases = |part: &Expr| self.unless(part, value).unwrap_or_else(|| vec![Branch::unknown()]);
            return Some(both(cases(pair.left()), cases(pair.right())));
        }
        // Each level reads its operands twice.
        self.depth += MAX_DEPTH / 8;
        let others = [Some(true), Some(false), None].into_iter().filter(|other| *other != value);
        self.any(others.flat_map(|other| self.when(expr, other)).collect())
    }

    /// The cases of a condition that implies this one.
    fn within(self, implied: &Expr) -> Vec<Branch> {
        both(self.when(implied, Some(true)), vec![Branch::unknown()])
    }

    /// A comparison in which an operand reads both sides.
    fn mixed(self, left: &Expr, op: Operator, right: &Expr) -> Option<Vec<Branch>> {
        if let Some(band) = bands::of(self, left, op, right).or_else(|| bands::of(self, right, op.swap()?, left)) {
            return Some(vec![Branch { dimensions: vec![band], ..Branch::unknown() }]);
        }
        let dimensions = match op {
            Operator::Lt | Operator::LtEq => linear::dimensions(self, left, right),
            Operator::Gt | Operator::GtEq => linear::dimensions(self, right, left),
            Operator::Eq => {
                let orders = [(left, right), (right, left)];
                if let Some(range) = orders.iter().find_map(|(a, b)| patterns::implied_by_equality(self, a, b)) {
                    return Some(self.within(&range));
                }
                orders.iter().flat_map(|(small, large)| linear::dimensions(self, small, large)).collect()
            }
            _ => return None,
        };
        Some(vec![Branch::unknown().and(&Branch { dimensions, ..Branch::default() })])
    }

    fn comparison(self, left: &Expr, op: Operator, right: &Expr) -> Option<Vec<Branch>> {
        use Operator::{Eq, Gt, GtEq, IsNotDistinctFrom, Lt, LtEq, NotEq};
        let Some(Operands { build, probe, swapped, .. }) = self.operands(left, right) else {
            return if self.ranges { self.mixed(left, op, right) } else { None };
        };
        let branch = match op {
            Eq | IsNotDistinctFrom => {
                Branch { keys: vec![Key { build, probe, nulls_match: op != Eq }], ..Branch::default() }
            }
            Lt | LtEq | Gt | GtEq if self.ranges => {
                let (is_upper, strict) = (matches!(op, Lt | LtEq) != swapped, i128::from(matches!(op, Lt | Gt)));
                let bound =
                    Bound { probe, is_upper, offset: if is_upper { -strict } else { strict }, is_distance: false };
                Branch { dimensions: vec![Dimension { build, bounds: vec![bound] }], ..Branch::default() }
            }
            NotEq if self.unequal_as_ranges => {
                return self.any([self.comparison(left, Lt, right)?, self.comparison(left, Gt, right)?].concat());
            }
            _ => return None,
        };
        Some(vec![branch])
    }

    /// `None` if one of the alternatives admits all pairs.
    fn any(self, branches: Vec<Branch>) -> Option<Vec<Branch>> {
        let all_narrow = branches.iter().all(|branch| branch.compares_sides() || !branch.guards.is_empty());
        (self.alternatives && all_narrow && (1..=MAX_BRANCHES).contains(&branches.len())).then_some(branches)
    }
}

fn guard(side: JoinSide, condition: Expr) -> Vec<Branch> {
    vec![Branch { guards: vec![(side, condition)], ..Branch::default() }]
}

fn both(mut left: Vec<Branch>, mut right: Vec<Branch>) -> Vec<Branch> {
    if left.len() * right.len() > MAX_BRANCHES {
        let dropped = if left.iter().all(Branch::compares_sides) { &mut right } else { &mut left };
        *dropped = vec![Branch::unknown()];
    }
    left.iter().flat_map(|one| right.iter().map(|other| one.clone().and(other))).collect()
}

pub(super) fn binary(left: &Expr, op: Operator, right: &Expr) -> Expr {
    Arc::new(BinaryExpr::new(Arc::clone(left), op, Arc::clone(right)))
}

/// The name and the arguments, if it calls a function.
pub(super) fn call(expr: &Expr) -> Option<(&str, &[Expr])> {
    expr.downcast_ref::<ScalarFunctionExpr>().map(|call| (call.name(), call.args()))
}

pub(super) fn literal(expr: &Expr) -> Option<&ScalarValue> {
    expr.downcast_ref::<Literal>().map(Literal::value)
}

/// The filter of a join that has none.
pub(super) fn always() -> JoinFilter {
    JoinFilter::new(lit(true), Vec::new(), Arc::new(Schema::empty()))
}
