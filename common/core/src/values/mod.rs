//! Values and SQL text: types, conversion, limits and the dialect of the parser.
pub mod calendar;
pub mod convert;
pub mod csv;
pub mod dialect;
#[doc(hidden)]
pub mod export;
pub mod expressions;
#[doc(hidden)]
pub mod ignored;
pub mod ipc;
pub mod limits;
#[doc(hidden)]
pub mod literals;
#[doc(hidden)]
pub mod parameters;
#[doc(hidden)]
pub mod postgres;
#[doc(hidden)]
pub mod row_hash;
pub mod row_ids;
pub mod schema;
pub mod sql_text;
pub mod storable;
pub mod text_types;
pub mod walk;
