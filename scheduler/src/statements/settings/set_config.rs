//! `set_config(name, value, is_local)`: `SET` as a function.
use std::sync::Arc;

use ancho_core::error::{Condition, Error, Result};
use ancho_frontend::session::Settings;
use ancho_planner::catalog::effects::Declaration;
use arrow::{
    array::{Array, ArrayRef, AsArray, StringArray},
    datatypes::DataType,
};

use crate::{
    context::StatementContext,
    statements::effects::{Call, Effect},
};

pub(crate) static EFFECTS: &[Effect] = &[Effect {
    declaration: Declaration {
        name: "set_config",
        forms: &[&[DataType::Utf8, DataType::Utf8, DataType::Boolean]],
        returns: DataType::Utf8,
    },
    run: |call| Box::pin(set_all(call)),
}];

async fn set_all(call: Call) -> Result<ArrayRef> {
    let [names, values, are_local] = call.arguments.as_slice() else {
        return Err(Error::internal("set_config takes three arguments"));
    };
    let (names, values, are_local) = (names.as_string::<i32>(), values.as_string::<i32>(), are_local.as_boolean());
    let mut results = Vec::new();
    for row in 0..call.rows {
        if names.is_null(row) {
            return Err(Error::invalid("set_config needs the name of a setting").with(Condition::BadArgument));
        }
        let value = values.is_valid(row).then(|| values.value(row).to_owned());
        let is_local = are_local.is_valid(row) && are_local.value(row);
        results.push(call.statement.set_config(names.value(row), value, is_local).await?);
    }
    Ok(Arc::new(StringArray::from(results)))
}

impl StatementContext {
    /// Returns the new value.
    async fn set_config(&self, name: &str, value: Option<String>, is_local: bool) -> Result<String> {
        let name = Settings::key(name)?;
        self.assign(&name, value, is_local, Setter::Function).await?;
        let mut current = self.for_request(&self.request);
        current.request.settings = self.session()?.settings();
        current.settings().get(&name)
    }
}

/// What changes a setting. Outside a transaction, the change of a function ends with a statement that fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Setter {
    Statement,
    Function,
}
