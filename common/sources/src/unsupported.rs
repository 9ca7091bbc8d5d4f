//! What becomes of a value that its column cannot hold: `unsupported_value_action`.
use std::sync::Arc;

use ancho_core::{
    convert::type_name,
    error::{Error, Result},
    source::remote::{
        Remote,
        mapping::{self, VALUE_ACTION},
    },
};
use arrow::datatypes::DataType;

/// Characters of a value that an error shows.
const SHOWN: usize = 120;

/// The choice of a dataset. By default such values are refused.
#[derive(Debug, Clone, Default)]
pub(crate) struct UnsupportedValues {
    table: Arc<str>,
    sets_null: bool,
    is_key: bool,
    #[cfg(feature = "postgres")]
    includes_infinity: bool,
}

impl UnsupportedValues {
    pub(crate) fn of(remote: &Remote) -> Self {
        Self {
            table: remote.from.as_str().into(),
            sets_null: mapping::sets_null(remote),
            is_key: false,
            #[cfg(feature = "postgres")]
            includes_infinity: !mapping::has_native_types(remote),
        }
    }

    /// The same for a key column, which must not become NULL.
    pub(crate) fn for_key(&self) -> Self {
        Self { sets_null: false, is_key: true, ..self.clone() }
    }

    pub(crate) fn sets_null(&self) -> bool {
        self.sets_null
    }

    /// Whether PostgreSQL's infinite dates and timestamps are among them, as before cluster version 3.
    #[cfg(feature = "postgres")]
    pub(crate) fn includes_infinity(&self) -> bool {
        self.includes_infinity
    }

    /// Succeeds if the value is to be read as NULL.
    pub(crate) fn admit(&self, column: &str, value: &str, data_type: &DataType) -> Result<()> {
        if self.sets_null {
            return Ok(());
        }
        let shown = &value[..value.char_indices().nth(SHOWN).map_or(value.len(), |(end, _)| end)];
        let more = if shown.len() < value.len() { "…" } else { "" };
        let remedy = match self.is_key {
            true => format!("`{VALUE_ACTION}` does not apply to a key"),
            false => format!("or set `{VALUE_ACTION}: set_null` in `params` to read such values as NULL"),
        };
        Err(Error::out_of_range(format!(
            "column `{column}` of {} has {shown}{more}, which {} cannot hold; correct it in the source; {remedy}",
            self.table,
            type_name(data_type)
        )))
    }
}
