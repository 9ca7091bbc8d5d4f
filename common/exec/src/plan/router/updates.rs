//! Sends an update of some columns: the assigned values and the IDs of their rows, to the owners that the rows were read from.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use arrow::{
    array::RecordBatch,
    datatypes::{FieldRef, Schema},
};

use super::{Content, RowRouter, by_partition, encoding::own_texts};
use crate::plan::{changes::UpdateForm, packed_row_ids::packed};

impl RowRouter {
    /// Takes the assigned columns and the marker of the rows that a batch of the write's `input` updates.
    pub(super) async fn push_updates(
        &mut self,
        rows: &RecordBatch,
        input: &RecordBatch,
        form: UpdateForm,
    ) -> Result<()> {
        let columns = form.assigned() + 1;
        let ids = self.target.form.split(input)?.replaced.filter(|ids| ids.num_rows() == rows.num_rows());
        let ids = ids.ok_or_else(|| Error::internal("an update of some columns has a row without an ID"))?;
        let parts = by_partition(&joined(rows, columns, &ids)?)?;
        let is_split = parts.len() > 1;
        for (partition, part) in parts {
            let route = self.source(partition).await?;
            let part = own_texts(&joined(&part, columns, &packed(&part)?)?, is_split)?;
            self.hold(route, Content::Updates, part).await?;
        }
        self.relieve().await
    }
}

/// The first `columns` of `values`, followed by those of `ids`.
fn joined(values: &RecordBatch, columns: usize, ids: &RecordBatch) -> Result<RecordBatch> {
    let fields: Vec<FieldRef> =
        values.schema_ref().fields().iter().take(columns).chain(ids.schema_ref().fields().iter()).cloned().collect();
    let arrays = values.columns().iter().take(columns).chain(ids.columns()).cloned().collect();
    RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays)
        .map_err(|e| Error::internal(format!("updated rows cannot be put together: {e}")))
}
