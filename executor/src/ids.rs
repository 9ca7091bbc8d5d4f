//! Parses the IDs that requests carry as strings.
use ancho_core::{
    error::{Error, Result},
    ids::WriteId,
};

pub(crate) fn write_id(text: &str) -> Result<WriteId> {
    WriteId::parse(text).map_err(|e| Error::invalid(format!("write id {text:?}: {e}")))
}
