//! The part of an update that brings only row IDs and the values of some columns.
use ancho_core::error::Result;
use ancho_exec::plan::changes::UpdateForm;
use arrow::array::RecordBatch;

use super::{PartWriter, fault};
use crate::storage::failure;

impl PartWriter {
    /// Takes in a batch of this form, which ends with the IDs of its rows.
    pub(in crate::ingest) async fn update(&mut self, form: UpdateForm, mut batch: RecordBatch) -> Result<()> {
        self.follow_columns(&mut batch).await?;
        let may_carry = form.take_marker(&mut batch);
        let is_known = batch.schema_ref().fields()[..form.assigned()].iter().all(|given| {
            let own = self.schema.fields().find(given.name());
            own.is_some_and(|(_, own)| own.data_type().equals_datatype(given.data_type()))
        });
        if !is_known {
            return Err(self.other_columns());
        }
        self.has_updates = true;
        self.named += batch.num_rows() as u64;
        self.deleted +=
            self.writer.update_rows(&batch, may_carry).map_err(|e| fault(&self.partition, &self.doing, e))?;
        self.check_named_once()?;
        while self.write_update(false).await? {}
        let bytes = self.writer.update_bytes();
        self.held_bytes.clear();
        if !self.held_bytes.add(bytes) || bytes >= self.encoders.buffer_limit(self.columns) {
            self.writer.spill_updates().await.map_err(|e| fault(&self.partition, &self.doing, e))?;
            self.held_bytes.clear();
        }
        Ok(())
    }

    /// Writes the updates of one stored file, if any are due. `is_last` says that no more come.
    pub(in crate::ingest) async fn write_update(&mut self, is_last: bool) -> Result<bool> {
        if !self.writer.has_due_update(is_last) {
            return Ok(false);
        }
        self.check_named_once()?;
        if self.permit.is_none() {
            self.permit = Some(self.encoders.acquire(self.columns).await?);
        }
        let turn = self.turns.acquire().await;
        // A new file fails without memory, which the waiting values may have taken.
        self.held_bytes.clear();
        let written = self.writer.write_update(is_last).await;
        drop(turn);
        written.map_err(|error| match error {
            cayenne::Error::DataFusion(reading) if !self.partition.is_retired() => failure(&self.table, reading).into(),
            other => fault(&self.partition, &self.doing, other),
        })?;
        if !self.writer.has_open_file() {
            self.permit = None;
        }
        self.writer.sync_update().await.map_err(|e| fault(&self.partition, &self.doing, e))?;
        Ok(true)
    }
}
