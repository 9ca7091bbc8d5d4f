//! The workarounds and the dialect of `ancho-semantics`, at their released path.
pub use ancho_semantics::{
    dialect::{after_coercion, aggregates, before_coercion, floats, functions, spellings, time},
    workarounds::{
        any_of_list, array_literal, barrier, casts, correlated, float_precision, functions, group_by, logical,
        operators, options, sort_keys, subquery_order, unread_probe, volatile_ctes,
    },
};
