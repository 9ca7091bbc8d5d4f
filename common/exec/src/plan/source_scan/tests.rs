//! Source scans over a reader that makes one row of each byte of a split.
use arrow::{
    array::{AsArray, UInt8Array},
    datatypes::{DataType, Field, Schema, UInt8Type},
};
use datafusion::physical_plan::{collect, displayable};

use super::*;
use crate::plan::split_scan::Leaf;

/// An empty split stands for a source that is down.
const READER: SourceReader = SourceReader(|_, split, schema, _| {
    let batch = RecordBatch::try_new(schema, vec![Arc::new(UInt8Array::from(split.to_vec()))]).unwrap();
    stream::iter([if split.is_empty() { Err(Error::unavailable("refused")) } else { Ok(batch) }]).boxed()
});

fn scan(splits: &[&'static [u8]], streams: usize, limit: Option<usize>) -> SourceScanExec {
    let remote = r#"{"kind": "postgres", "from": "postgres:t", "params": {"pg_pass": "${env:PASSWORD}"}}"#;
    let scan = SourceScan {
        remote: serde_json::from_str(remote).unwrap(),
        schema: Arc::new(Schema::new(vec![Field::new("n", DataType::UInt8, false)])),
        filters: vec!["n > 0".to_owned()],
        limit,
        estimated_rows: Some(7),
    };
    let splits = splits.iter().copied().map(Bytes::from_static).collect();
    SourceScanExec::new(scan, splits, streams, READER, Arc::new(()))
}

/// Sends the scan to a task and runs it there.
async fn rows(scan: &SourceScanExec) -> Result<Vec<u8>> {
    let received = SourceScanExec::decode(&scan.encode()?)?;
    assert_eq!((received.scan(), &received.inner.streams), (scan.scan(), &scan.inner.streams));
    let context = TaskContext::default().with_session_config(SessionConfig::new().with_extension(Arc::new(READER)));
    let batches = collect(Arc::new(received), Arc::new(context)).await?;
    Ok(batches.iter().flat_map(|batch| batch.column(0).as_primitive::<UInt8Type>().values().to_vec()).collect())
}

#[tokio::test]
async fn the_variants_read_every_split_once() {
    let planned = scan(&[&[1, 2], &[3], &[4], &[5], &[6, 7]], 2, None);
    assert_eq!(planned.desired_tasks(), 5);
    let variants = planned.variants(3);
    assert_eq!(variants.iter().map(SourceScanExec::splits).collect::<Vec<_>>(), [2, 2, 1]);
    let mut read = Vec::new();
    for variant in &variants {
        assert_eq!(variant.inner.streams.len(), 2);
        read.extend(rows(variant).await.unwrap());
    }
    read.sort_unstable();
    assert_eq!(read, [1, 2, 3, 4, 5, 6, 7]);
}

#[test]
fn a_stage_that_skips_or_repeats_splits_is_refused() {
    let planned = scan(&[&[1], &[2], &[3]], 2, None);
    let (whole, halves) = (planned.task_plans(1), planned.task_plans(2));
    assert_eq!((planned.check(&whole, None), planned.check(&halves, Some(2))), (Ok(()), Ok(())));
    for (variants, tasks) in [(&whole[..], Some(2)), (&halves[..], None), (&halves[1..], Some(1))] {
        assert_eq!(planned.check(variants, tasks).unwrap_err(), "postgres:t would not be read exactly once");
    }
}

#[test]
fn what_cannot_be_divided_asks_for_one_task() {
    assert_eq!(scan(&[], 2, None).desired_tasks(), 1);
    assert_eq!(scan(&[&[1], &[2]], 1, None).desired_tasks(), 1);
}

#[tokio::test]
async fn a_limit_leaves_later_splits_unread() {
    assert_eq!(rows(&scan(&[&[1, 2, 3], &[]], 1, Some(2))).await.unwrap(), [1, 2]);
}

#[tokio::test]
async fn a_source_that_is_down_is_told_from_a_node_that_is() {
    let error = Error::from(rows(&scan(&[&[]], 1, None)).await.unwrap_err());
    assert_eq!((error.kind, error.condition), (ErrorKind::Unavailable, Some(Condition::SourceUnavailable)));
    assert_eq!(source_error(Error::invalid("wrong password")).condition, None);
}

#[test]
fn explain_shows_no_parameters() {
    assert_eq!(
        displayable(&scan(&[&[1], &[2]], 2, Some(5))).one_line().to_string().trim(),
        "SourceScanExec: source=postgres:t, splits=2, projection=[n], filters=[n > 0], limit=5"
    );
}
