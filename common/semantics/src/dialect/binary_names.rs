//! `BLOB`, `BINARY` and `VARBINARY` as other names of `BYTEA`.
use std::sync::Arc;

use ancho_core::error::Error;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    common::Result,
    logical_expr::{
        planner::TypePlanner,
        sqlparser::ast::{BinaryLength, DataType as SqlType},
    },
};

/// Plans these names, and leaves other types to the planner that it wraps.
#[derive(Debug)]
pub struct BinaryNames<T>(pub T);

impl<T: TypePlanner> TypePlanner for BinaryNames<T> {
    fn plan_type_field(&self, sql_type: &SqlType) -> Result<Option<FieldRef>> {
        match sql_type {
            SqlType::Blob(None) | SqlType::Binary(None) | SqlType::Varbinary(None | Some(BinaryLength::Max)) => {
                Ok(Some(Arc::new(Field::new("", DataType::Binary, true))))
            }
            SqlType::Blob(_) | SqlType::Binary(_) | SqlType::Varbinary(_) => {
                Err(Error::unsupported(format!("the length of {sql_type} is not supported; leave it out")).into())
            }
            _ => self.0.plan_type_field(sql_type),
        }
    }
}
