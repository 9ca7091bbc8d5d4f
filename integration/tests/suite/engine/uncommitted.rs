//! Rows in uncommitted columns: between their version and that of the columns, and as an earlier build has stored them.
use std::sync::Arc;

use ancho_integration::{client::first_column, cluster::processes::ProcessBuilder, run, turns};
use anyhow::{Result, ensure};
use arrow::{
    array::{ArrayRef, AsArray, Int32Array, Int64Array, RecordBatch},
    datatypes::{DataType, Field, Int64Type, Schema},
};
use cayenne::{
    CompactionResources, InstallOptions, Partition, PartitionIdentity, PartitionOptions, ScanRequest, SchemaChange,
    SchemaEdit, WriteMode,
};
use datafusion::{common::ScalarValue, physical_plan::collect};
use uuid::Uuid;

use crate::disaster::restore_fixture;

const LARGE: i64 = 5_000_000_000;

fn edits() -> Vec<SchemaEdit> {
    let (field, default) = (Field::new("b", DataType::Int64, true), Some(ScalarValue::Int64(Some(7))));
    vec![
        SchemaEdit::Change(SchemaChange::Widen { path: vec!["a".to_owned()], to: DataType::Int64 }),
        SchemaEdit::Change(SchemaChange::Add { parent: Vec::new(), field, default }),
    ]
}

/// Publishes one row, in the columns after `edits`.
async fn append(partition: &Partition, edits: Vec<SchemaEdit>, columns: Vec<ArrayRef>) -> Result<()> {
    let id = Uuid::now_v7();
    let mut writer = partition.begin_write(id, WriteMode::Append).await?;
    let schema = if edits.is_empty() { partition.schema() } else { writer.use_uncommitted_columns(edits).await? };
    writer.write(RecordBatch::try_new(schema, columns)?).await?;
    writer.finish().await?;
    Ok(partition.publish(id, partition.version() + 1).await?)
}

async fn rows(partition: &Partition) -> Result<Vec<(i64, i64)>> {
    let plan = cayenne::scan(&[partition.pin(None)?], &ScanRequest::default())?;
    let mut rows = Vec::new();
    for batch in collect(plan, Arc::default()).await? {
        let column = |at: usize| batch.column(at).as_primitive::<Int64Type>().values().to_vec();
        rows.extend(column(0).into_iter().zip(column(1)));
    }
    rows.sort_unstable();
    Ok(rows)
}

#[test]
fn a_restart_a_copy_or_compaction_before_the_change_loses_no_value() {
    run(async {
        let (dir, options) = (tempfile::tempdir()?, PartitionOptions::default);
        let (own, other) = (dir.path().join("own"), dir.path().join("other"));
        let identity = PartitionIdentity { table: "t".to_owned(), partition: String::new(), partition_id: 1 };
        let schema = Arc::new(Schema::new(vec![Field::new("a", DataType::Int32, true)]));
        let partition = Partition::create(&own, identity, schema, options())?;
        append(&partition, Vec::new(), vec![Arc::new(Int32Array::from(vec![1]))]).await?;
        let large: ArrayRef = Arc::new(Int64Array::from(vec![LARGE]));
        append(&partition, edits(), vec![Arc::clone(&large), large]).await?;
        partition.close();

        let partition = Partition::open(&own, options())?;
        let pin = partition.pin(None)?;
        let manifest = pin.export().await?;
        let copy = Partition::install(&other, &manifest, Arc::new(pin), options(), &InstallOptions::default()).await?;
        partition.compact_all(&CompactionResources::new(64 << 20, None)?).await?;
        ensure!(partition.pin(None)?.data_files().len() == 1);
        for partition in [partition, copy] {
            let id = Uuid::now_v7();
            partition.alter_all(id, edits()).await?;
            partition.publish(id, 3).await?;
            assert_eq!(rows(&partition).await?, [(1, 7), (LARGE, LARGE)]);
        }
        anyhow::Ok(())
    });
}

#[test]
fn a_stored_journal_is_restored() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(1).start().await?;
        let _store = restore_fixture(&cluster, "uncommitted_columns").await?;
        let client = cluster.client(0)?;
        for table in ["lagging", "waiting"] {
            let rows = client.query(&format!("SELECT concat_ws(' ', k, v, c) FROM {table} ORDER BY k")).await?;
            assert_eq!(first_column(&rows)?, ["1 1 7", "2 2 7", "3 3 8", "4 5000000000 9"], "{table}");
        }
        cluster.stop().await
    });
}
