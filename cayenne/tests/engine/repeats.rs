//! Conflict detection ends in a partition that has rows.

use std::sync::Arc;

use cayenne::{InstallOptions, Partition, PartitionOptions, ScanRequest, TableSettings, WriteMode, WriteOptions, scan};
use datafusion::logical_expr::Operator;
use tempfile::TempDir;
use uuid::Uuid;

use crate::harness::*;

#[tokio::test]
async fn earlier_writes_still_replace_and_every_repeat_is_found_also_in_a_replica() {
    let dirs = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    let settings = TableSettings { primary_key: vec!["id".into()], ..TableSettings::default() };
    let [primary, replica] = dirs.each_ref().map(|dir| {
        Partition::create_table(dir.path(), identity(), numbers_schema(), settings.clone(), PartitionOptions::default())
            .unwrap()
    });
    let writes = [false, false, true].map(|keep_repeats| (Uuid::new_v4(), keep_repeats));
    for (id, keep_repeats) in writes {
        let options = WriteOptions { keep_repeats, ..WriteOptions::default() };
        let mut writer = primary.begin_write_with(id, WriteMode::Append, options).await.unwrap();
        writer.write(numbers(0, 3)).await.unwrap();
        writer.finish().await.unwrap();
        let (manifest, files) = primary.export_staged(id).await.unwrap();
        replica.stage_copy(&manifest, Arc::new(files), &InstallOptions::default()).await.unwrap();
    }
    replica.close();
    for partition in [primary, Partition::open(dirs[1].path(), PartitionOptions::default()).unwrap()] {
        for (version, (id, _)) in (1..).zip(writes) {
            partition.publish(id, version).await.unwrap();
        }
        rewrite_all(&partition).await.unwrap();
        partition.index_keys().await.unwrap();
        let predicates = vec![comparison(&numbers_schema(), "id", Operator::Eq, 1_i64.into())];
        let plan = scan(&[partition.pin(None).unwrap()], &ScanRequest { predicates, ..ScanRequest::default() });
        assert_eq!(first_column(&run(plan.unwrap()).await), [1, 1]);
    }
}
