//! Compiles the exact sums, averages and counts of a node into one program over columns of 64-bit integers.
//!
//! Equal subexpressions are one column. Constants cost nothing for each row: the sum of `2 * x + 1` is derived from the sum
//! and the count of `x`. Instead, `x` gets a limit within which none of the operations could have overflowed.
use std::sync::Arc;

use ancho_semantics::exact::steps::{Step, limit_of, scale_of};
use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::ScalarValue,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{BinaryExpr, CaseExpr, CastExpr, Column, Literal, NegativeExpr},
    },
    physical_expr_common::physical_expr::is_volatile,
};

use super::Call;

/// Each column has a buffer outside of the memory pool. Calls that need more keep their own accumulators.
const MAX_NODES: usize = 128;

/// Levels of an argument that are compiled. DataFusion evaluates what is below.
const MAX_DEPTH: usize = 12;

/// The node of [`Operation::Zero`].
const ZERO: usize = 0;

/// `factor * node + offset`, or NULL where the node is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Term {
    pub(super) node: usize,
    pub(super) factor: i64,
    pub(super) offset: i64,
}

impl Term {
    pub(super) fn constant(offset: i64) -> Self {
        Self { node: ZERO, factor: 0, offset }
    }

    fn times(self, by: i64) -> Option<Self> {
        Some(Self { node: self.node, factor: self.factor.checked_mul(by)?, offset: self.offset.checked_mul(by)? })
    }

    /// With more digits after the point.
    fn shifted(self, digits: i32) -> Option<Self> {
        self.times(10_i64.checked_pow(u32::try_from(digits).ok()?)?)
    }
}

/// Operands are earlier nodes, or positions in [`Program::inputs`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Zero,
    /// An input's unscaled values.
    Values(usize),
    /// 0, or NULL where an input of any type is.
    Presence(usize),
    /// NULL, with the value 1, where a boolean input is not true; 0 elsewhere.
    Condition(usize),
    Add(Term, Term),
    Multiply(Term, Term),
    Choose {
        condition: usize,
        then: Term,
        otherwise: Option<Term>,
    },
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) operation: Operation,
    /// The greatest magnitude that its values may have.
    pub(super) limit: u64,
    /// A measure needs its total.
    pub(super) is_summed: bool,
    /// A measure needs the number of its NULLs.
    pub(super) is_measured: bool,
    /// Another node is computed from its values.
    pub(super) is_operand: bool,
}

/// A column of a call's partial state: the total of a term. A count is the total of `0 * node + 1`.
#[derive(Debug)]
pub(super) struct Measure {
    pub(super) term: Term,
    pub(super) data_type: DataType,
    /// Whether it is NULL, rather than 0, for a group without values.
    pub(super) is_nullable: bool,
}

#[derive(Debug, Default)]
pub(super) struct Program {
    pub(super) inputs: Vec<(Arc<dyn PhysicalExpr>, DataType)>,
    pub(super) nodes: Vec<Node>,
    /// By call; none for a call that keeps its accumulator.
    pub(super) measures: Vec<Vec<Measure>>,
    /// A measure needs the number of rows of each group.
    pub(super) counts_rows: bool,
}

impl Program {
    /// For rows of the schema `rows`, or without one for partial states. `None` if it would compute no call.
    pub(super) fn of(calls: &[Call], states: &Schema, rows: Option<&Schema>) -> Option<Arc<Self>> {
        let mut compiler = Compiler { program: Self::default(), schema: rows.unwrap_or(states), in_branch: false };
        compiler.node(Operation::Zero)?;
        for call in calls {
            let types: Vec<&DataType> = call.state.clone().map(|column| states.field(column).data_type()).collect();
            let terms = compiler.attempt(|compiler| compiler.call(call, &types, rows.is_none())).unwrap_or_default();
            let (program, mut measures) = (&mut compiler.program, Vec::new());
            for (term, data_type) in terms.into_iter().zip(types) {
                program.nodes[term.node].is_measured = true;
                program.nodes[term.node].is_summed |= term.factor != 0;
                program.counts_rows |= term.offset != 0;
                let is_nullable = call.function.fun().name() != "count";
                measures.push(Measure { term, data_type: data_type.clone(), is_nullable });
            }
            program.measures.push(measures);
        }
        let program = compiler.program;
        program.nodes.iter().any(|node| node.is_measured).then(|| Arc::new(program))
    }
}

struct Compiler<'a> {
    program: Program,
    schema: &'a Schema,
    /// In a branch of a CASE. It is computed for all rows, so its inputs must be plain columns.
    in_branch: bool,
}

impl Compiler<'_> {
    /// Drops the nodes of a failed attempt.
    fn attempt<T>(&mut self, compile: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let (nodes, in_branch) = (self.program.nodes.len(), self.in_branch);
        let compiled = compile(self);
        if compiled.is_none() {
            self.program.nodes.truncate(nodes);
        }
        self.in_branch = in_branch;
        compiled
    }

    /// A term for each column of the call's state.
    fn call(&mut self, call: &Call, state: &[&DataType], merges: bool) -> Option<Vec<Term>> {
        use DataType::{Decimal128, Float64, Int64, UInt64};
        let name = call.function.fun().name();
        let is_known = matches!(
            (name, state),
            ("count", [Int64]) | ("sum", [Decimal128(..)]) | ("avg", [UInt64, Decimal128(..) | Float64])
        );
        if !is_known || call.function.is_distinct() || !call.function.order_bys().is_empty() {
            return None;
        }
        if merges {
            let column = |index: usize| -> Arc<dyn PhysicalExpr> { Arc::new(Column::new("state", index)) };
            return call.state.clone().map(|index| self.term(&column(index), 0).map(|(term, _)| term)).collect();
        }
        let [argument] = call.arguments.as_slice() else { return None };
        if is_volatile(argument) || call.filter.as_ref().is_some_and(is_volatile) {
            return None;
        }
        let mut term = self.argument(argument, state.last()?)?;
        if let Some(filter) = &call.filter {
            let condition = self.input(filter, Operation::Condition)?.node;
            term = self.node(Operation::Choose { condition, then: term, otherwise: None })?;
        }
        let count = Term { node: term.node, factor: 0, offset: 1 };
        Some(match name {
            "count" => vec![count],
            "sum" => vec![term],
            _ => vec![count, term],
        })
    }

    /// `total` is the type of the last column of the state.
    fn argument(&mut self, argument: &Arc<dyn PhysicalExpr>, total: &DataType) -> Option<Term> {
        match total {
            DataType::Int64 => constant(argument).or_else(|| self.input(argument, Operation::Presence)),
            // `avg` takes narrow integers as doubles.
            DataType::Float64 => {
                let integers = argument.downcast_ref::<CastExpr>()?.expr();
                integers.data_type(self.schema).ok()?.primitive_width().filter(|bytes| *bytes < 8)?;
                self.term(integers, MAX_DEPTH).map(|(term, _)| term)
            }
            _ => {
                let (term, scale) = self.term(argument, MAX_DEPTH)?;
                (scale_of(total) == Some(scale)).then_some(term)
            }
        }
    }

    fn node(&mut self, operation: Operation) -> Option<Term> {
        let nodes = &mut self.program.nodes;
        let node = nodes.iter().position(|node| node.operation == operation).unwrap_or(nodes.len());
        if node == MAX_NODES {
            return None;
        }
        if node == nodes.len() {
            nodes.push(Node { operation, limit: u64::MAX, is_summed: false, is_measured: false, is_operand: false });
        }
        let operands = match operation {
            Operation::Add(a, b) | Operation::Multiply(a, b) => [a.node, b.node],
            Operation::Choose { then, otherwise, .. } => [then.node, otherwise.map_or(ZERO, |term| term.node)],
            _ => [ZERO; 2],
        };
        operands.into_iter().for_each(|operand| nodes[operand].is_operand = true);
        Some(Term { node, factor: 1, offset: 0 })
    }

    fn input(&mut self, expr: &Arc<dyn PhysicalExpr>, read: fn(usize) -> Operation) -> Option<Term> {
        if self.in_branch && !expr.is::<Column>() {
            return None;
        }
        let (inputs, data_type) = (&self.program.inputs, expr.data_type(self.schema).ok()?);
        let input = inputs.iter().position(|(known, _)| known == expr).unwrap_or(inputs.len());
        let term = self.node(read(input))?;
        if input == self.program.inputs.len() {
            self.program.inputs.push((Arc::clone(expr), data_type));
        }
        Some(term)
    }

    /// The unscaled value and the scale of an integer or a decimal.
    fn term(&mut self, expr: &Arc<dyn PhysicalExpr>, depth: usize) -> Option<(Term, i32)> {
        let data_type = expr.data_type(self.schema).ok()?;
        let scale = scale_of(&data_type)?;
        let term = constant(expr)
            .or_else(|| self.attempt(|compiler| compiler.computed(expr, &data_type, depth.checked_sub(1)?)))
            .or_else(|| self.input(expr, Operation::Values))?;
        Some((term, scale))
    }

    fn computed(&mut self, expr: &Arc<dyn PhysicalExpr>, result: &DataType, depth: usize) -> Option<Term> {
        let (scale, limit) = (scale_of(result)?, limit_of(result)?);
        if let Some(case) = expr.downcast_ref::<CaseExpr>() {
            return self.case(case, scale, depth);
        }
        let step = step_of(expr)?;
        let operands: Option<Vec<(Term, i32)>> =
            expr.children().into_iter().map(|child| self.term(child, depth)).collect();
        let term = match (step, operands?.as_slice()) {
            (Step::Convert, &[(a, a_scale)]) => a.shifted(scale - a_scale)?,
            (Step::Negate, &[(a, a_scale)]) if a_scale == scale => a.times(-1)?,
            (Step::Add | Step::Subtract, &[(a, a_scale), (b, b_scale)]) => {
                let sign = if step == Step::Add { 1 } else { -1 };
                self.add(a.shifted(scale - a_scale)?, b.shifted(scale - b_scale)?.times(sign)?)?
            }
            (Step::Multiply, &[(a, a_scale), (b, b_scale)]) if a_scale + b_scale == scale => match (a.node, b.node) {
                (ZERO, _) => b.times(a.offset)?,
                (_, ZERO) => a.times(b.offset)?,
                _ => self.node(Operation::Multiply(a, b))?,
            },
            _ => return None,
        };
        let room = limit.checked_sub(term.offset.unsigned_abs())?;
        let node = &mut self.program.nodes[term.node];
        node.limit = node.limit.min(room.checked_div(term.factor.unsigned_abs()).unwrap_or(u64::MAX));
        Some(term)
    }

    fn add(&mut self, a: Term, b: Term) -> Option<Term> {
        if a.node != b.node && a.node != ZERO && b.node != ZERO {
            return self.node(Operation::Add(a, b));
        }
        let (factor, offset) = (a.factor.checked_add(b.factor)?, a.offset.checked_add(b.offset)?);
        Some(Term { node: a.node.max(b.node), factor, offset })
    }

    fn case(&mut self, case: &CaseExpr, scale: i32, depth: usize) -> Option<Term> {
        let (None, [(when, then)]) = (case.expr(), case.when_then_expr()) else { return None };
        let condition = self.input(when, Operation::Condition)?.node;
        self.in_branch = true;
        let mut branch = |expr: &Arc<dyn PhysicalExpr>| {
            self.term(expr, depth).and_then(|(term, found)| (found == scale).then_some(term))
        };
        let then = branch(then)?;
        let otherwise = match case.else_expr() {
            Some(expr) if !literal(expr).is_some_and(ScalarValue::is_null) => Some(branch(expr)?),
            _ => None,
        };
        self.node(Operation::Choose { condition, then, otherwise })
    }
}

fn literal(expr: &Arc<dyn PhysicalExpr>) -> Option<&ScalarValue> {
    expr.downcast_ref::<Literal>().map(Literal::value)
}

fn constant(expr: &Arc<dyn PhysicalExpr>) -> Option<Term> {
    Some(Term::constant(match literal(expr)? {
        ScalarValue::Int8(Some(value)) => i64::from(*value),
        ScalarValue::Int16(Some(value)) => i64::from(*value),
        ScalarValue::Int32(Some(value)) => i64::from(*value),
        ScalarValue::Int64(Some(value)) => *value,
        ScalarValue::Decimal128(Some(value), ..) => i64::try_from(*value).ok()?,
        _ => return None,
    }))
}

fn step_of(expr: &Arc<dyn PhysicalExpr>) -> Option<Step> {
    if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        Step::of_operator(*binary.op())
    } else if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
        Step::of_function(call.name())
    } else if expr.is::<NegativeExpr>() {
        Some(Step::Negate)
    } else {
        expr.is::<CastExpr>().then_some(Step::Convert)
    }
}
