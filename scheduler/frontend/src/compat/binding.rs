//! Released ways to bind parameters without a time zone, and to encode handles without an owner.
use ancho_core::error::Result;
use arrow::{array::RecordBatch, datatypes::Schema};
use bytes::Bytes;

use crate::{binding::fit_in_zone, handle::StatementHandle, service::StatementKind};

/// The bound rows in the wanted types; the i-th column is parameter `$i`.
///
/// # Errors
/// The number of columns is not that of the parameters, or a value does not fit an update's parameter.
pub fn fit_parameters(given: &RecordBatch, wanted: &Schema, kind: StatementKind) -> Result<RecordBatch> {
    fit_in_zone(given, wanted, kind, None)
}

impl StatementHandle {
    /// The handle as bytes, for a client that takes messages of at most `limit` bytes: it gets the handle in one.
    ///
    /// # Errors
    /// `Exhausted`: text and parameters together are larger than that.
    pub fn encode(&self, limit: usize) -> Result<Bytes> {
        self.encode_for("", limit)
    }

    /// Reads what [`StatementHandle::encode`] wrote.
    ///
    /// # Errors
    /// `NotFound`: the bytes are no handle of this version.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        Self::decode_for("", bytes)
    }
}
