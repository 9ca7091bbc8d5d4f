//! Turns documents without a schema into columns.
//!
//! [`Inference`] finds a type that holds each field's values exactly. [`Rows`] refuses a value that does not fit, and
//! keeps the fields that have no column in [`EXTRA`].
#![cfg_attr(not(feature = "mongodb"), allow(dead_code, unused_imports))]
mod inference;
mod rows;
#[cfg(test)]
mod tests;
mod value;

#[cfg(feature = "cdc")]
pub(crate) use self::rows::convert;
pub(crate) use self::{
    inference::{Inference, MAX_COLUMNS},
    rows::Rows,
    value::{Document, EXTRA, Value, flatten},
};
