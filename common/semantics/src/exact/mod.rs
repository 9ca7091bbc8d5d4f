//! Arithmetic that is exact or fails.
//!
//! The engine's own operators and `sum` compute with integers that wrap around: a total that does not fit comes out as
//! some other number. Here it is an error of kind [`OutOfRange`](ancho_core::error::ErrorKind::OutOfRange).
//!
//! * [`sum`] adds in 128 bits and checks the final total only, so that its outcome does not depend on how rows are
//!   spread over tasks.
//! * [`rule`] puts the functions of [`operators`] in place of `+`, `-`, `*` and negation of integers, once types are
//!   known. Functions travel to executors by name; a flag on the engine's operator would be lost on the way.
//! * `decimals` rounds quotients of decimals and checks results against their precision; `average` does so for `avg`.
//! * `kernels` skips the check per row where a batch cannot overflow. [`decimal_kernels`] puts it into physical plans, as
//!   calls of `decimal_functions`.
//! * `group_totals` has the inner loops of `sum` and `avg`; `date_kernels` computes dates and years without a calendar.
//! * `steps` names the plain arithmetic that aggregates compute themselves.
//! * `narrow_decimals` computes with `Decimal32` and `Decimal64` in 128 bits.
//! * `comparisons` compares in 256 bits where 128 could overflow.
//! * [`case`] computes the branches of a CASE for their own rows only.
//! * [`named_cast`] is a cast that shows in names.
//! * [`only_value`] is the value of a subquery that may have one row, and an error if it has more.
//! * [`not_in`] minds the NULLs of `NOT IN` under `OR`.
//! * [`interval_length`] is what intervals are compared by.
//! * `sign` is exact for exact numbers.
//! * [`floats`] makes a decimal a double where it meets one.
//! * [`year_bounds`] keeps comparisons of years right beyond a type's range.
pub mod average;
pub(crate) mod case;
mod checked_groups;
mod checked_total;
mod comparisons;
mod date_kernels;
pub(crate) mod decimal_functions;
pub mod decimal_kernels;
pub(crate) mod decimals;
pub mod floats;
pub mod former_set_operations;
mod group_totals;
mod interval_kernels;
pub mod interval_length;
#[cfg(test)]
mod kernel_tests;
mod kernels;
pub mod named_cast;
pub(crate) mod narrow_decimals;
pub mod not_in;
pub mod only_value;
pub(crate) mod operands;
pub mod operators;
mod quotient;
pub mod rule;
pub mod set_operations;
pub(crate) mod sign;
pub mod steps;
pub mod sum;
pub mod year_bounds;

use datafusion::{error::Result, logical_expr::LogicalPlan};

/// The plan with the types that the analyzer will give to mixed numbers, for the steps before it that rely on types:
/// rewriting subqueries, and fitting rows to a table.
///
/// # Errors
/// The plan is not well typed.
pub fn unify_numbers(plan: LogicalPlan) -> Result<LogicalPlan> {
    let convert = |values: &mut [operands::Operand<'_>], usage| {
        operands::cast_all(values, usage, |own, all, usage| {
            let of_times =
                || crate::workarounds::time_units::target(own, all).filter(|_| usage != operands::Usage::Arithmetic);
            floats::target(own, all, usage).or_else(|| narrow_decimals::target(own, all, usage)).or_else(of_times)
        })
    };
    let computed = former_set_operations::computed_columns(&plan)?;
    operands::convert_with(plan, convert, &|join| set_operations::widen_result(join, &computed))
}
