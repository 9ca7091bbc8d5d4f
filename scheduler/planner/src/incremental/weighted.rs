//! Groups whose counts, exact sums, minimums and maximums are merged with their change, without reading their other rows.
//!
//! A view stores each such *state* in a hidden column, and computes the aggregates of its query from them.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::alter::VIEW_STATE;
use ancho_semantics::functions::view_state::{average, is_hashed};
use ancho_sql::logical::result_types;
use arrow::datatypes::{DECIMAL256_MAX_PRECISION, DataType};
use datafusion::{
    common::{DFSchemaRef, ScalarValue, internal_datafusion_err, metadata::FieldMetadata},
    error::Result,
    execution::SessionState,
    logical_expr::{AggregateUDF, Expr, ExprSchemable, LogicalPlan, cast, expr::AggregateFunction, lit, when},
};

use super::{
    plans::{aggregate, column, key_name, project, types_of},
    rules::unaliased,
};
use crate::catalog::changes::WEIGHT;

/// Among the parts of groups: whether the row is the stored one.
pub(super) const STORED: &str = "__ancho_stored";
/// Among merged groups: whether the group must be computed from its rows after all.
pub(super) const UNKNOWN: &str = "__ancho_unknown";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Count,
    Sum,
    Min,
    Max,
}

impl Kind {
    const ALL: [Self; 4] = [Self::Count, Self::Sum, Self::Min, Self::Max];

    fn name(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::Sum => "sum",
            Self::Min => "min",
            Self::Max => "max",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct State {
    kind: Kind,
    /// The number of its argument; `None` counts rows.
    value: Option<usize>,
}

impl State {
    const ROWS: Self = Self { kind: Kind::Count, value: None };

    fn name(self) -> String {
        match self.value {
            Some(value) => format!("{}{value}{VIEW_STATE}", self.kind.name()),
            None => format!("rows{VIEW_STATE}"),
        }
    }

    /// The count of the same argument.
    fn count(self) -> Self {
        Self { kind: Kind::Count, ..self }
    }
}

/// An aggregate of the query.
#[derive(Debug, Clone, Copy)]
enum Output {
    State(State),
    /// Of this sum.
    Average(State),
    /// The view does not depend on it. It has no state, which could fail where the query does not.
    Unused,
}

/// See the module.
#[derive(Debug, Clone)]
pub(super) struct Weighted {
    keys: usize,
    /// The arguments of the states, over the input.
    values: Vec<Expr>,
    states: Vec<State>,
    outputs: Vec<(Output, DataType)>,
    /// Of the query's node.
    schema: DFSchemaRef,
    /// In the order of [`Kind::ALL`].
    functions: Vec<Arc<AggregateUDF>>,
}

fn value_name(number: usize) -> String {
    format!("__ancho_value_{number}")
}

/// The type in which values are added exactly, if there is one.
fn addend(own: &DataType, is_average: bool) -> Option<DataType> {
    Some(match own {
        _ if own.is_integer() && is_average => DataType::Decimal128(20, 0),
        _ if own.is_signed_integer() => DataType::Int64,
        _ if own.is_integer() => DataType::UInt64,
        DataType::Decimal32(digits, scale) | DataType::Decimal64(digits, scale) => {
            DataType::Decimal128(*digits, *scale)
        }
        // An average may fit where the sum does not.
        DataType::Decimal128(digits @ 26.., scale) if is_average => DataType::Decimal256(*digits, *scale),
        DataType::Decimal128(..) | DataType::Decimal256(..) => own.clone(),
        _ => return None,
    })
}

impl Weighted {
    /// Of an aggregate or a `DISTINCT` with so many keys. `None` if a function among the `used` columns has no such state.
    pub(super) fn of(
        node: &LogicalPlan,
        input: &LogicalPlan,
        keys: usize,
        used: &BTreeSet<usize>,
        session: &SessionState,
    ) -> Result<Option<Self>> {
        let function = |kind: &Kind| {
            let found = session.aggregate_functions().get(kind.name()).cloned();
            found.ok_or_else(|| internal_datafusion_err!("the session has no function {}", kind.name()))
        };
        let mut all = Self {
            keys,
            values: Vec::new(),
            states: vec![State::ROWS],
            outputs: Vec::new(),
            schema: Arc::clone(node.schema()),
            functions: Kind::ALL.iter().map(function).collect::<Result<_>>()?,
        };
        let LogicalPlan::Aggregate(groups) = node else { return Ok(Some(all)) };
        let mut calls = Vec::new();
        for (_, call) in (keys..).zip(&groups.aggr_expr).filter(|(at, _)| used.contains(at)) {
            match unaliased(call) {
                Expr::AggregateFunction(call) if !call.params.distinct && call.params.args.len() == 1 => {
                    calls.push(call)
                }
                _ => return Ok(None),
            }
        }
        let arguments = Vec::from_iter(calls.iter().map(|call| call.params.args[0].clone()));
        let typed = result_types::resolve(node.clone(), session)?;
        let mut calls = calls.into_iter().zip(types_of(&arguments, input, session)?);
        for (at, result) in typed.schema().fields().iter().enumerate().skip(keys) {
            let output = match used.contains(&at).then(|| calls.next()).flatten() {
                Some((call, own)) => all.add(call, &own, input)?,
                None => Some(Output::Unused),
            };
            let Some(output) = output else { return Ok(None) };
            all.outputs.push((output, result.data_type().clone()));
        }
        Ok(Some(all))
    }

    /// Adds the states of a call whose argument has the type `own`.
    fn add(&mut self, call: &AggregateFunction, own: &DataType, input: &LogicalPlan) -> Result<Option<Output>> {
        let (name, argument, condition) = (call.func.name(), &call.params.args[0], call.params.filter.as_deref());
        let is_plain = is_hashed(own) && !matches!(own, DataType::Dictionary(..));
        let (kind, taken_as) = match name {
            "count" if condition.is_none() && matches!(argument, Expr::Literal(value, _) if !value.is_null()) => {
                return Ok(Some(Output::State(State::ROWS)));
            }
            "count" => (Kind::Count, Some(own.clone())),
            "sum" | "avg" => (Kind::Sum, addend(own, name == "avg")),
            "min" => (Kind::Min, is_plain.then(|| own.clone())),
            "max" => (Kind::Max, is_plain.then(|| own.clone())),
            _ => return Ok(None),
        };
        let Some(taken_as) = taken_as else { return Ok(None) };
        let mut value = argument.clone().cast_to(&taken_as, input.schema())?;
        if let Some(condition) = condition {
            value = when(condition.clone(), value).end()?;
        }
        if !self.values.contains(&value) {
            self.values.push(value.clone());
        }
        let state = State { kind, value: self.values.iter().position(|known| *known == value) };
        for needed in [state.count(), state] {
            if !self.states.contains(&needed) {
                self.states.push(needed);
            }
        }
        Ok(Some(if name == "avg" { Output::Average(state) } else { Output::State(state) }))
    }

    /// The arguments, under the names by which [`Self::states`] reads them.
    pub(super) fn values(&self) -> Vec<Expr> {
        self.values.iter().enumerate().map(|(number, value)| value.clone().alias(value_name(number))).collect()
    }

    fn call(&self, kind: Kind, argument: Expr) -> Expr {
        self.functions[kind as usize].call(vec![argument])
    }

    fn keys(&self, rows: &LogicalPlan) -> Result<Vec<Expr>> {
        (0..self.keys).map(|number| column(rows, &key_name(number))).collect()
    }

    /// The keys and the states of each group of `rows`, in this order. With a `further` key, that comes between them.
    pub(super) fn states(&self, rows: LogicalPlan, further: Option<&str>) -> Result<LogicalPlan> {
        let mut keys = self.keys(&rows)?;
        keys.extend(further.map(|name| column(&rows, name)).transpose()?);
        let mut calls = Vec::new();
        for state in &self.states {
            let argument = state.value.map_or_else(|| Ok(lit(1_i64)), |number| column(&rows, &value_name(number)))?;
            calls.push(self.call(state.kind, argument).alias(state.name()));
        }
        aggregate(rows, keys, calls)
    }

    /// The columns of the query's node, and then the hidden ones.
    pub(super) fn results(&self, states: LogicalPlan) -> Result<LogicalPlan> {
        let of = |state: State| column(&states, &state.name());
        let mut values = self.keys(&states)?;
        for (output, result) in &self.outputs {
            values.push(match *output {
                Output::State(state) => of(state)?.cast_to(result, states.schema())?,
                Output::Unused => lit(ScalarValue::try_from(result)?),
                Output::Average(sum) => {
                    average().call(vec![of(sum.count())?, of(sum)?, lit(ScalarValue::try_from(result)?)])
                }
            });
        }
        let named = values.into_iter().zip(self.schema.iter()).map(|(value, (table, field))| {
            // The metadata says which SQL type a column has.
            let metadata = Some(FieldMetadata::from(field.as_ref())).filter(|metadata| !metadata.is_empty());
            value.alias_qualified_with_metadata(table.cloned(), field.name(), metadata)
        });
        let mut values = [named.collect(), self.keys(&states)?].concat();
        for state in &self.states {
            values.push(of(*state)?);
        }
        project(states, values)
    }

    /// Whether [`Self::merged`] may leave a group unknown that has a stored row.
    pub(super) fn has_extremes(&self) -> bool {
        self.states.iter().any(|state| matches!(state.kind, Kind::Min | Kind::Max))
    }

    /// The condition under which a merged group has a row.
    pub(super) fn exists(&self, merged: &LogicalPlan) -> Result<Expr> {
        Ok(if self.keys == 0 { lit(true) } else { column(merged, &State::ROWS.name())?.gt(lit(0_i64)) })
    }

    /// The keys, the states and [`UNKNOWN`] of each group among `parts`: states with a weight and [`STORED`]. Unless
    /// `all_are_stored`, a group without a stored row may have other rows.
    pub(super) fn merged(&self, parts: LogicalPlan, all_are_stored: bool) -> Result<LogicalPlan> {
        let weight = column(&parts, WEIGHT)?;
        let (kept, lost) =
            (|state: State| format!("kept_{}", state.name()), |state: State| format!("lost_{}", state.name()));
        let mut calls = vec![self.call(Kind::Max, cast(column(&parts, STORED)?, DataType::Int32)).alias("any_stored")];
        let mut types = Vec::new();
        for &state in &self.states {
            let value = column(&parts, &state.name())?;
            let own = value.get_type(parts.schema())?;
            let call = match (state.kind, &own) {
                (Kind::Count, _) => self.call(Kind::Sum, value * weight.clone()),
                (Kind::Sum, _) => {
                    let scale = if let DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) = own {
                        scale
                    } else {
                        0
                    };
                    let wide = cast(value, DataType::Decimal256(DECIMAL256_MAX_PRECISION, scale));
                    self.call(Kind::Sum, wide * cast(weight.clone(), DataType::Decimal256(20, 0)))
                }
                (extreme, _) => {
                    let removed = when(weight.clone().lt(lit(0_i64)), value.clone()).end()?;
                    calls.push(self.call(extreme, removed).alias(lost(state)));
                    self.call(extreme, when(weight.clone().gt(lit(0_i64)), value).end()?)
                }
            };
            calls.push(call.alias(kept(state)));
            types.push(own);
        }
        let keys = self.keys(&parts)?;
        let groups = aggregate(parts, keys, calls)?;
        let mut values = self.keys(&groups)?;
        let mut is_unknown = if all_are_stored { lit(false) } else { column(&groups, "any_stored")?.eq(lit(0_i32)) };
        for (&state, own) in self.states.iter().zip(types) {
            let (value, count) = (column(&groups, &kept(state))?, column(&groups, &kept(state.count()))?);
            let has_values = count.gt(lit(0_i64));
            if matches!(state.kind, Kind::Min | Kind::Max) {
                let (lost, best) = (column(&groups, &lost(state))?, value.clone());
                let is_lost = if state.kind == Kind::Min { lost.lt_eq(best) } else { lost.gt_eq(best) };
                is_unknown = is_unknown.or(has_values.clone().and(is_lost).is_true());
            }
            let value = if state.kind == Kind::Count { value } else { when(has_values, cast(value, own)).end()? };
            values.push(value.alias(state.name()));
        }
        values.push(is_unknown.alias(UNKNOWN));
        project(groups, values)
    }
}
