//! The scan over encoded columns returns the rows that a filter over the written batch does.

use std::sync::Arc;

use ancho_types::counting::OnlyCounted;
use ancho_types::key_filter::{KeyFilter, KeySet};
use arrow::array::{
    ArrayRef, AsArray, BooleanArray, Date32Array, Decimal128Array, Float64Array, Int8Array, Int64Array, RecordBatch,
    StringArray, StringViewArray, StructArray, TimestampMicrosecondArray, UInt32Array,
};
use arrow::compute::{
    SortOptions, concat_batches, filter_record_batch, lexsort_to_indices, sort_to_indices, take_record_batch,
};
use arrow::datatypes::Int64Type;
use cayenne::{
    Checksum, Error, Partition, PartitionOptions, ReadCache, ScanRequest, WriteMode, join_key_hint, scan_cached,
    scan_top,
};
use datafusion::common::DFSchema;
use datafusion::error::DataFusionError;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::GreedyMemoryPool;
use datafusion::physical_expr::expressions::{Column, DynamicFilterPhysicalExpr, lit};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::{SessionConfig, SessionContext};
use futures::TryStreamExt;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use tempfile::TempDir;

use crate::harness::*;

/// More than a block, and no multiple of a zone.
const ROWS: i64 = 75_001;

fn rows() -> RecordBatch {
    let unless = |every: i64| (0..ROWS).map(move |id| (id % every != 0).then_some(id));
    let decimals = |values: Decimal128Array| Arc::new(values.with_precision_and_scale(30, 2).unwrap()) as ArrayRef;
    let columns: [(&str, ArrayRef); 12] = [
        ("id", Arc::new(Int64Array::from_iter_values(0..ROWS))),
        ("tiny", Arc::new(unless(7).map(|id| id.map(|id| id as i8)).collect::<Int8Array>())),
        (
            "wide",
            Arc::new(Int64Array::from_iter_values((0..ROWS).map(|id| [i64::MIN, -1, id, i64::MAX][id as usize % 4]))),
        ),
        ("unsigned", Arc::new(UInt32Array::from_iter_values((0..ROWS).map(|id| u32::MAX - id as u32)))),
        ("day", Arc::new((0..ROWS).map(|id| (id >= 9000).then_some(id as i32 / 100 - 300)).collect::<Date32Array>())),
        ("moment", Arc::new(TimestampMicrosecondArray::from_iter_values((0..ROWS).map(|id| id * 1_000_003)))),
        ("price", decimals(unless(11).map(|id| id.map(|id| i128::from(id % 999 - 500))).collect())),
        ("huge", decimals((0..ROWS).map(|id| Some(i128::from(id) << if id > 70_000 { 70 } else { 0 })).collect())),
        (
            "kind",
            Arc::new(unless(5).map(|id| id.map(|id| format!("kind number {}", id % 300))).collect::<StringViewArray>()),
        ),
        (
            "digit",
            Arc::new(
                (0..ROWS)
                    .map(|id| Some(if id == 3 { "x".into() } else { (id % 4).to_string() }))
                    .collect::<StringArray>(),
            ),
        ),
        (
            "name",
            Arc::new(unless(13).map(|id| id.map(|id| format!("a long name {id:06}"))).collect::<StringViewArray>()),
        ),
        ("ratio", Arc::new(Float64Array::from_iter_values((0..ROWS).map(|id| id as f64 / 8.0)))),
    ];
    RecordBatch::try_from_iter_with_nullable(columns.map(|(name, values)| (name, values, true))).unwrap()
}

async fn stored(dir: &TempDir, cache_bytes: u64) -> (Partition, RecordBatch) {
    let rows = rows();
    let cache = ReadCache::new(1 << 20).with_segments(cache_bytes);
    let options = PartitionOptions { cache, ..PartitionOptions::default() };
    let partition = Partition::create(dir.path(), identity(), rows.schema(), options).unwrap();
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    (partition, rows)
}

pub fn predicate(rows: &RecordBatch, sql: &str) -> Arc<dyn PhysicalExpr> {
    let (session, schema) = (SessionContext::new(), DFSchema::try_from(rows.schema()).unwrap());
    let context = datafusion::logical_expr::simplify::SimplifyContext::builder().with_schema(schema.clone().into());
    let simplifier = datafusion::optimizer::simplify_expressions::ExprSimplifier::new(context.build());
    let coerced = simplifier.coerce(session.parse_sql_expr(sql, &schema).unwrap(), &schema).unwrap();
    session.create_physical_expr(simplifier.simplify(coerced).unwrap(), &schema).unwrap()
}

fn plan(partition: &Partition, predicates: Vec<Arc<dyn PhysicalExpr>>, streams: usize) -> Arc<dyn ExecutionPlan> {
    let request = ScanRequest { predicates, streams, ..ScanRequest::default() };
    scan_cached(&[partition.pin(None).unwrap()], &request).unwrap()
}

pub fn metric(plan: &Arc<dyn ExecutionPlan>, name: &str) -> usize {
    plan.metrics().unwrap().sum_by_name(name).unwrap().as_usize()
}

fn filtered(rows: &RecordBatch, predicate: &Arc<dyn PhysicalExpr>) -> RecordBatch {
    let passing = predicate.evaluate(rows).unwrap().into_array(rows.num_rows()).unwrap();
    filter_record_batch(rows, passing.as_boolean()).unwrap()
}

async fn by_id(plan: Arc<dyn ExecutionPlan>) -> RecordBatch {
    let all = concat_batches(&plan.schema(), &run(plan).await).unwrap();
    take_record_batch(&all, &sort_to_indices(all.column(0), None, None).unwrap()).unwrap()
}

#[tokio::test]
async fn conditions_of_every_kind_keep_exactly_their_rows() {
    let dir = TempDir::new().unwrap();
    let (partition, rows) = stored(&dir, 256 << 20).await;
    let gone = |id: i64| id == 3 || (65_000..66_000).contains(&id) && id % 3 == 0;
    delete(&partition, gone).await;
    let rows = filter_record_batch(&rows, &(0..ROWS).map(|id| Some(!gone(id))).collect::<BooleanArray>()).unwrap();
    for (number, sql) in [
        "id >= 0",
        "id BETWEEN 65530 AND 65540",
        "tiny < -120 OR tiny IS NULL AND id > 74000",
        "tiny <> 5 AND id < 900",
        "tiny IN (1, -128, 127)",
        "id IN (1, 2, 3, 4, 5, 6, 7, 8, 9, 70000)",
        "tiny NOT IN (1, 2, 3, 4) AND id > 74500",
        "wide > -1 AND wide < 100",
        "wide <= -9223372036854775807 AND id < 100",
        "unsigned > 4294967200",
        "day IS NULL AND id > 8000",
        "day >= DATE '1971-03-20'",
        "NOT (day < DATE '1971-03-20')",
        "moment < TIMESTAMP '1970-01-01 00:01:00'",
        "price < -4 AND tiny > 100",
        "huge > 699 AND id < 70100",
        "kind = 'kind number 7'",
        "kind LIKE '%r 2_' AND id > 60000",
        "kind IS NULL AND id < 200",
        "(kind = 'kind number 7' AND tiny > 0) OR (name = 'a long name 070001' AND price < 0)",
        "CAST(digit AS INT) = 2 AND id < 500",
        "name >= 'a long name 074990'",
        "upper(name) LIKE '%0700_0' AND id > 10",
        "name LIKE '%name%070%1'",
        "name NOT LIKE '%name 0%0%'",
        "ratio > 9370.5",
        "tiny < id AND id < 600",
        "tiny >= id OR wide = id AND id > 74000",
        "wide IN (2, 6, 10, 14, 18, 22, 26, 70002, 9223372036854775806)",
        "name ILIKE '%NAME 0700%' OR contains(kind, 'r 299')",
        "name <> '' AND id < 100",
        "(kind IS NULL OR substr(kind, 13) = '7') AND id > 60000",
        "CASE WHEN tiny > -100 THEN false ELSE true END AND id < 9000",
    ]
    .into_iter()
    .enumerate()
    {
        let predicate = predicate(&rows, sql);
        let found = by_id(plan(&partition, vec![Arc::clone(&predicate)], 1 + number % 2)).await;
        assert!(found.num_rows() > 0 && found.columns() == filtered(&rows, &predicate).columns(), "{sql}");
    }
}

#[tokio::test]
async fn scattered_deletes_keep_cached_chunks_and_whole_zones_and_are_counted_without_a_read() {
    let dir = TempDir::new().unwrap();
    let (partition, rows) = stored(&dir, 256 << 20).await;
    run(plan(&partition, Vec::new(), 1)).await;
    delete(&partition, |id| id % 10 == 0).await;
    let rows = filter_record_batch(&rows, &(0..ROWS).map(|id| Some(id % 10 != 0)).collect::<BooleanArray>()).unwrap();
    let read = async |projection: Option<Vec<usize>>| {
        let request = ScanRequest { projection, ..ScanRequest::default() };
        let plan = scan_cached(&[partition.pin(None).unwrap()], &request).unwrap();
        let context = TaskContext::default().with_session_config(SessionConfig::new().with_batch_size(1 << 20));
        let batches = datafusion::physical_plan::collect(Arc::clone(&plan), Arc::new(context)).await.unwrap();
        assert_eq!(["bytes_read", "rows_scanned"].map(|name| metric(&plan, name)), [0, ROWS as usize]);
        batches
    };
    // Lists of rows would be joined across zones.
    let zones = read(None).await;
    assert_eq!(zones.len(), 10);
    assert!(concat_batches(&zones[0].schema(), &zones).unwrap().columns() == rows.columns());
    let counted: Vec<usize> = read(Some(Vec::new())).await.iter().map(RecordBatch::num_rows).collect();
    assert_eq!(counted, [rows.num_rows()]);
    // The last two fail on each deleted row.
    for sql in ["name LIKE '%e 07%'", "name NOT LIKE '%777%'", "90 / (id % 10) > 10", "90 / (id % 10) > 40"] {
        let predicate = predicate(&rows, sql);
        let found = by_id(plan(&partition, vec![Arc::clone(&predicate)], 1)).await;
        assert!(found.num_rows() > 0 && found.columns() == filtered(&rows, &predicate).columns(), "{sql}");
    }
}

#[tokio::test]
async fn rows_that_are_only_counted_come_in_one_batch() {
    let dir = TempDir::new().unwrap();
    let (partition, rows) = stored(&dir, 256 << 20).await;
    let lengths = async |predicates: Vec<Arc<dyn PhysicalExpr>>, config: SessionConfig| {
        let request = ScanRequest { projection: Some(Vec::new()), predicates, ..ScanRequest::default() };
        let plan = scan_cached(&[partition.pin(None).unwrap()], &request).unwrap();
        let context = TaskContext::default().with_session_config(config.with_batch_size(50_000));
        let batches = datafusion::physical_plan::collect(plan, Arc::new(context)).await.unwrap();
        batches.iter().map(RecordBatch::num_rows).collect::<Vec<usize>>()
    };
    let only_counted = || SessionConfig::new().with_extension(Arc::new(OnlyCounted));
    assert_eq!(lengths(Vec::new(), SessionConfig::new()).await, [50_000, 25_001]);
    assert_eq!(lengths(Vec::new(), only_counted()).await, [75_001]);
    assert_eq!(lengths(vec![predicate(&rows, "id >= 10")], only_counted()).await.iter().sum::<usize>(), 74_991);
}

#[tokio::test]
async fn row_ids_are_those_of_the_plain_scan() {
    let dir = TempDir::new().unwrap();
    let (partition, rows) = stored(&dir, 256 << 20).await;
    delete(&partition, |id| (65_000..66_000).contains(&id) && id % 3 == 0).await;
    let tail = stage_with(&partition, WriteMode::Append, &[rows.slice(65_001, 1)], 1 << 20).await.unwrap();
    partition.publish(tail, partition.version() + 1).await.unwrap();
    let pins = [partition.pin(None).unwrap()];
    // The last one needs a filter above the scan, over a column that is not returned.
    for (sql, streams) in [("id >= 0", 3), ("id % 40 < 4", 2), ("upper(name) LIKE '%0650_1'", 1)] {
        let (projection, predicates) = (Some(vec![0]), vec![predicate(&rows, sql)]);
        let request = ScanRequest { projection, predicates, streams, row_ids: true, ..ScanRequest::default() };
        let plan = scan_cached(&pins, &request).unwrap();
        assert_eq!(plan.children().first().map_or(plan.name(), |child| child.name()), "BlockScanExec", "{sql}");
        let (found, expected) = (by_id(plan).await, by_id(cayenne::scan_plain(&pins, &request).unwrap()).await);
        assert_eq!(found.schema().fields(), expected.schema().fields(), "{sql}");
        assert!(found.num_rows() > 0 && found.columns() == expected.columns(), "{sql}");
    }
}

#[tokio::test]
async fn chunks_are_read_once_and_only_where_rows_pass() {
    let dir = TempDir::new().unwrap();
    let (partition, rows) = stored(&dir, 256 << 20).await;
    let counted = async |sql: &str| {
        let predicate = predicate(&rows, sql);
        let plan = plan(&partition, vec![Arc::clone(&predicate)], 1);
        assert_eq!(by_id(Arc::clone(&plan)).await.columns(), filtered(&rows, &predicate).columns(), "{sql}");
        ["zones_pruned", "blocks_decoded", "blocks_cached"].map(|name| metric(&plan, name))
    };
    assert_eq!(counted("id > 74000 AND id % 2 = 5").await, [9, 1, 0]);
    assert_eq!(counted("id > 74000").await, [9, 11, 1]);
    for sql in [
        "id > 74000",
        "day >= DATE '1971-03-20'",
        "moment > TIMESTAMP '1970-01-01 20:40:00'",
        "ratio > 9300.5",
        "name = 'a long name 074001'",
        "name LIKE 'a long name 074%'",
    ] {
        assert_eq!(counted(sql).await, [9, 0, 12], "{sql}");
    }
    assert_eq!(counted("day IS NULL").await[0], 8);
    assert_eq!(counted("day IS NOT NULL AND id < 9500").await[0], 9);
}

#[tokio::test]
async fn only_chunks_that_are_read_often_are_expanded() {
    let (dir, rows, cache) = (TempDir::new().unwrap(), rows(), ReadCache::new(1 << 20));
    let options = PartitionOptions { cache: cache.clone(), ..PartitionOptions::default() };
    let partition = Partition::create(dir.path(), identity(), rows.schema(), options).unwrap();
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    let (first, mut sizes) = (predicate(&rows, "id < 1000"), Vec::new());
    for _ in 0..18 {
        let found = by_id(plan(&partition, vec![Arc::clone(&first)], 1)).await;
        assert!(found.columns() == rows.slice(0, 1000).columns());
        sizes.push(cache.segment_stats().await.bytes);
    }
    assert!(sizes[0] == sizes[3] && sizes[3] < sizes[17], "{sizes:?}");
}

#[tokio::test]
async fn by_need_the_page_cache_serves_stored_chunks_and_the_cache_keeps_decoded_ones() {
    let (dir, rows) = (TempDir::new().unwrap(), rows());
    let cache = ReadCache::new(1 << 20).with_segments_by_need(256 << 20, 0);
    let options = PartitionOptions { cache: cache.clone(), ..PartitionOptions::default() };
    let partition = Partition::create(dir.path(), identity(), rows.schema(), options).unwrap();
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    let names = rows.schema().index_of("name").unwrap();
    let request = ScanRequest { projection: Some(vec![names]), streams: 1, ..ScanRequest::default() };
    let (mut read, mut expanded) = (Vec::new(), Vec::new());
    for _ in 0..6 {
        let plan = scan_cached(&[partition.pin(None).unwrap()], &request).unwrap();
        let found = concat_batches(&plan.schema(), &run(Arc::clone(&plan)).await).unwrap();
        assert!(found.column(0) == rows.column(names));
        read.push(metric(&plan, "blocks_decoded"));
        expanded.push(cache.bytes().expanded > 0);
    }
    assert_eq!((expanded, cache.bytes().copies), (vec![false, false, false, false, true, true], 0));
    // On a tmpfs every read counts as a wait, so the second one is kept.
    let is_tmpfs = fstatfs(std::fs::File::open(data_file(&dir)).unwrap()).unwrap().filesystem_type() == TMPFS_MAGIC;
    assert!(read[1] > 0 && (is_tmpfs || (read[4] == read[1] && read[5] < read[1])), "{read:?}");
}

/// IDs, values that do not compress, and structs whose fields have chunks and dictionaries of their own.
fn large_rows() -> RecordBatch {
    let ids = || 0..140_000_i64;
    let noise = ids().map(|id| id.wrapping_mul(6_364_136_223_846_793_005).rotate_left(17));
    let noise: ArrayRef = Arc::new(Int64Array::from_iter_values(noise));
    let word: ArrayRef = Arc::new(StringViewArray::from_iter_values(ids().map(|id| ["a", "b", "c"][id as usize % 3])));
    let (fields, values, _) =
        StructArray::try_from(vec![("noise", Arc::clone(&noise)), ("word", word)]).unwrap().into_parts();
    let nested: ArrayRef = Arc::new(StructArray::new(fields, values, Some(ids().map(|id| id % 999 != 0).collect())));
    let id: ArrayRef = Arc::new(Int64Array::from_iter_values(ids()));
    RecordBatch::try_from_iter([("id", id), ("noise", noise), ("nested", nested)]).unwrap()
}

fn reopened(dir: &TempDir, cache_bytes: u64) -> Partition {
    let cache = ReadCache::new(1 << 20).with_segments(cache_bytes);
    Partition::open(dir.path(), PartitionOptions { cache, ..PartitionOptions::default() }).unwrap()
}

fn data_file(dir: &TempDir) -> std::path::PathBuf {
    std::fs::read_dir(dir.path().join("files")).unwrap().next().unwrap().unwrap().path()
}

#[tokio::test]
async fn a_file_beyond_both_caches_is_read_once_per_scan() {
    let (dir, rows) = (TempDir::new().unwrap(), large_rows());
    let partition = create(dir.path(), rows.schema());
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    partition.close();
    let file = std::fs::File::open(data_file(&dir)).unwrap();
    let partition = reopened(&dir, 1 << 20);
    for is_repeated in [false, true] {
        posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED).unwrap();
        let plan = plan(&partition, Vec::new(), 1);
        assert!(concat_batches(&plan.schema(), &run(Arc::clone(&plan)).await).unwrap().columns() == rows.columns());
        assert!(metric(&plan, "bytes_read") < metric(&plan, "bytes_total") * 11 / 10);
        assert_eq!(metric(&plan, "blocks_cached") > 0, is_repeated);
        // Nothing can be dropped from a tmpfs.
        assert!(metric(&plan, "reads_ahead") > 0 || fstatfs(&file).unwrap().filesystem_type() == TMPFS_MAGIC);
    }
}

#[tokio::test]
async fn stored_checksums_spare_the_first_read_a_pass_and_still_find_corruption() {
    let (dir, rows) = (TempDir::new().unwrap(), large_rows().project(&[0, 1]).unwrap());
    let partition = create(dir.path(), rows.schema());
    put(&partition, WriteMode::Append, &[rows]).await;
    partition.close();
    let mut bytes = std::fs::read(data_file(&dir)).unwrap();
    let mut expected = Checksum::of(&bytes).0.to_vec();
    expected.extend(bytes.chunks(16 << 10).flat_map(|block| crc32fast::hash(block).to_le_bytes()));
    let metastore = || rusqlite::Connection::open(dir.path().join("partition.db")).unwrap();
    let stored = || -> Vec<u8> {
        let sql = "SELECT content FROM file_statistics WHERE name = 'block checksums'";
        metastore().query_row(sql, [], |row| row.get(0)).unwrap()
    };
    let read = async |column: usize| {
        let partition = reopened(&dir, 0);
        let request = ScanRequest { projection: Some(vec![column]), ..ScanRequest::default() };
        let plan = scan_cached(&[partition.pin(None).unwrap()], &request).unwrap();
        let read = datafusion::physical_plan::collect(plan, Arc::default()).await;
        assert_eq!(partition.damage().is_some(), read.is_err());
        partition.close();
        read.map(|batches| batches.iter().map(RecordBatch::num_rows).sum::<usize>())
    };
    assert_eq!(stored(), expected);
    for loss in ["UPDATE file_statistics SET content = zeroblob(length(content))", "DROP TABLE file_statistics"] {
        metastore().execute_batch(loss).unwrap();
        assert_eq!(read(1).await.unwrap(), 140_000, "{loss}");
        assert_eq!(stored(), expected, "{loss}");
    }
    let wrong = [&expected[..32], &vec![0; expected.len() - 32]].concat();
    metastore()
        .execute("UPDATE file_statistics SET content = ?1, crc32 = ?2", (&wrong, crc32fast::hash(&wrong)))
        .unwrap();
    assert_eq!((read(1).await.unwrap(), stored()), (140_000, expected), "wrong checksums are replaced");
    bytes[200_000] ^= 1;
    std::fs::write(data_file(&dir), bytes).unwrap();
    assert_eq!(read(0).await.unwrap(), 140_000);
    let error = read(1).await.unwrap_err();
    let DataFusionError::External(cause) = error.find_root() else { panic!("{error}") };
    assert!(matches!(cause.downcast_ref::<Error>(), Some(Error::FileDamaged { .. })), "{error}");
}

#[tokio::test]
async fn long_strings_come_in_small_batches() {
    let dir = TempDir::new().unwrap();
    let texts = ["a", "b"].map(|letter| letter.repeat(4000));
    let text: ArrayRef = Arc::new(StringArray::from_iter_values((0..1000).map(|id| &texts[id % 2])));
    let id: ArrayRef = Arc::new(Int64Array::from_iter_values(0..1000));
    let rows = RecordBatch::try_from_iter([("id", id), ("text", text)]).unwrap();
    let partition = create(dir.path(), rows.schema());
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    let request = ScanRequest {
        predicates: vec![predicate(&rows, "text > CAST(id AS VARCHAR)")],
        memory_pool: Some(Arc::new(GreedyMemoryPool::new(2 << 20))),
        ..ScanRequest::default()
    };
    let batches = run(scan_cached(&[partition.pin(None).unwrap()], &request).unwrap()).await;
    assert!(batches.iter().all(|batch| batch.num_rows() * 4000 <= 1 << 20));
    assert!(concat_batches(&rows.schema(), &batches).unwrap() == rows);
}

#[tokio::test]
async fn join_keys_keep_their_rows() {
    let dir = TempDir::new().unwrap();
    let (partition, _) = stored(&dir, 256 << 20).await;
    for keys in [vec![5, 8191, 8192, 65_536, 75_000], vec![5, 70_000, i64::MAX]] {
        let filter = Arc::new(KeyFilter::default());
        filter.publish(Arc::new(KeySet::of(&[Arc::new(Int64Array::from(keys.clone())) as ArrayRef]).unwrap()));
        let found = by_id(plan(&partition, vec![join_key_hint(Column::new("id", 0), filter, true)], 1)).await;
        let found = found.column(0).as_primitive::<Int64Type>().values();
        assert!(found.len() < 20 && keys.iter().all(|key| *key >= ROWS || found.contains(key)), "{found:?}");
    }
}

#[tokio::test]
async fn a_top_k_gets_the_best_rows_first_and_few_others() {
    let dir = TempDir::new().unwrap();
    let (partition, rows) = stored(&dir, 256 << 20).await;
    let filter = Arc::new(DynamicFilterPhysicalExpr::new(vec![Arc::new(Column::new("id", 0))], lit(true)));
    let plan = plan(&partition, vec![Arc::clone(&filter) as _], 1);
    let (mut batches, mut seen) = (plan.execute(0, Arc::new(TaskContext::default())).unwrap(), Vec::new());
    while let Some(batch) = batches.try_next().await.unwrap() {
        seen.extend(first_column(&[batch]));
        seen.sort_unstable_by_key(|id| -id);
        filter.update(predicate(&rows, &format!("id IS NULL OR id > {}", seen[9]))).unwrap();
    }
    assert_eq!(seen[..10], (ROWS - 10..ROWS).rev().collect::<Vec<_>>());
    assert!(seen.len() < 500, "{} rows", seen.len());
}

#[tokio::test]
async fn only_the_first_rows_of_an_order_are_read_whole() {
    let dir = TempDir::new().unwrap();
    let (partition, rows) = stored(&dir, 256 << 20).await;
    let gone = |id: i64| id % 1000 == 0;
    delete(&partition, gone).await;
    let rows = filter_record_batch(&rows, &(0..ROWS).map(|id| Some(!gone(id))).collect::<BooleanArray>()).unwrap();
    let pins = [partition.pin(None).unwrap()];
    for (sql, key, descending, nulls_first) in [
        ("kind LIKE '%7%'", "tiny", true, false),
        ("id >= 0", "price", false, true),
        ("name ~ '0.*9'", "name", true, true),
        ("tiny > 0", "-ratio", false, false),
        ("id BETWEEN 998 AND 1002", "day", false, false),
        ("id < 0", "wide", true, true),
    ] {
        let first = PhysicalSortExpr::new(predicate(&rows, key), SortOptions { descending, nulls_first });
        let order = [first, PhysicalSortExpr::new_default(Arc::new(Column::new("id", 0)))];
        let request = ScanRequest { predicates: vec![predicate(&rows, sql)], streams: 2, ..ScanRequest::default() };
        let plan = scan_top(&pins, &request, 2, &order, 10).unwrap();

        let passing = filtered(&rows, &request.predicates[0]);
        let keys: Vec<_> = order.iter().map(|key| key.evaluate_to_sort_column(&passing).unwrap()).collect();
        let mut wanted = lexsort_to_indices(&keys, None).unwrap().values().to_vec();
        wanted.truncate(10);
        wanted.sort_unstable();
        let expected = take_record_batch(&passing, &UInt32Array::from(wanted)).unwrap();
        assert_eq!(by_id(Arc::clone(&plan)).await.columns(), expected.columns(), "{sql} by {key}");
        assert_eq!(metric(&plan, "rows_read_late"), expected.num_rows(), "{sql} by {key}");
    }
    let order = [PhysicalSortExpr::new_default(Arc::new(Column::new("id", 0)))];
    let narrow = ScanRequest { projection: Some(vec![0, 1]), ..ScanRequest::default() };
    for (request, wanted) in [(narrow, 10), (ScanRequest::default(), 10_000)] {
        assert_eq!(scan_top(&pins, &request, 1, &order, wanted).unwrap().name(), "BlockScanExec");
    }
}

#[tokio::test]
async fn a_sort_key_may_contain_another() {
    let text = |value: fn(i64) -> String| Arc::new(StringViewArray::from_iter_values((0..ROWS).map(value))) as ArrayRef;
    let columns: [(&str, ArrayRef); 4] = [
        ("id", Arc::new(Int64Array::from_iter_values(0..ROWS))),
        ("a", text(|_| "m".to_owned())),
        ("b", text(|id| format!("b{:06}", ROWS - id))),
        ("late", text(|id| id.to_string())),
    ];
    let rows = RecordBatch::try_from_iter_with_nullable(columns.map(|(name, values)| (name, values, true))).unwrap();
    let dir = TempDir::new().unwrap();
    let partition = Partition::create(dir.path(), identity(), rows.schema(), PartitionOptions::default()).unwrap();
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    let order = ["a", "CASE WHEN b < a THEN b ELSE a END"];
    let order = order.map(|key| PhysicalSortExpr::new_default(predicate(&rows, key)));
    let plan = scan_top(&[partition.pin(None).unwrap()], &ScanRequest::default(), 1, &order, 3).unwrap();
    assert_eq!(by_id(Arc::clone(&plan)).await.columns(), rows.slice(rows.num_rows() - 3, 3).columns());
    assert_eq!(metric(&plan, "rows_read_late"), 3);
}

#[tokio::test]
async fn floats_prune_only_zones_without_nan() {
    let special = [f64::NAN, -f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0, 5.0];
    let value = |id: usize| (id % 100 != 1).then(|| if id % 8192 == 7 { special[id / 8192] } else { -1.0 });
    let x: ArrayRef = Arc::new((0..6 * 8192).map(value).collect::<Float64Array>());
    let id: ArrayRef = Arc::new(Int64Array::from_iter_values(0..6 * 8192));
    let (dir, rows) = (TempDir::new().unwrap(), RecordBatch::try_from_iter([("id", id), ("x", x)]).unwrap());
    let partition = create(dir.path(), rows.schema());
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    for (sql, pruned) in [("x > 9.0", 3), ("x < -9.0", 3), ("x = 0.0", 1), ("x >= 0.0", 1), ("x <> -1.0", 0)] {
        let predicate = predicate(&rows, sql);
        let plan = plan(&partition, vec![Arc::clone(&predicate)], 1);
        assert_eq!(by_id(Arc::clone(&plan)).await.column(0), filtered(&rows, &predicate).column(0), "{sql}");
        assert_eq!(metric(&plan, "zones_pruned"), pruned, "{sql}");
    }
}

#[tokio::test]
async fn a_filter_that_stays_empty_does_not_keep_batches_small() {
    let (dir, rows) = (TempDir::new().unwrap(), large_rows().project(&[0]).unwrap());
    let partition = create(dir.path(), rows.schema());
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    let filter = Arc::new(DynamicFilterPhysicalExpr::new(vec![Arc::new(Column::new("id", 0))], lit(true)));
    let batches = run(plan(&partition, vec![predicate(&rows, "id % 8192 = 0"), filter as _], 1)).await;
    assert_eq!(batches.iter().map(RecordBatch::num_rows).max(), Some(8));
}

#[tokio::test]
async fn a_narrow_range_uses_all_streams_once_its_zone_maps_are_cached() {
    let (dir, rows) = (TempDir::new().unwrap(), numbers(0, 450_000).project(&[0]).unwrap());
    let partition = create(dir.path(), rows.schema());
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    let planned = |in_order: bool| {
        let predicates = vec![predicate(&rows, "id < 200000")];
        let request = ScanRequest { predicates, streams: 4, in_order, ..ScanRequest::default() };
        scan_cached(&[partition.pin(None).unwrap()], &request).unwrap()
    };
    let counted = async |plan: &Arc<dyn ExecutionPlan>| {
        let streams = datafusion::physical_plan::collect_partitioned(Arc::clone(plan), Arc::default()).await.unwrap();
        assert!(first_column(&streams.concat()).into_iter().eq(0..200_000));
        streams.iter().map(|batches| first_column(batches).len()).collect::<Vec<_>>()
    };
    let (first, by_stored_rows) = (planned(false), [114_688, 85_312, 0, 0]);
    assert_eq!(counted(&first).await, by_stored_rows);
    let second = planned(false);
    assert_eq!(counted(&second).await, [65_536, 65_536, 65_536, 3392]);
    assert_eq!(["zones_total", "zones_pruned"].map(|name| metric(&second, name)), [55, 30]);
    assert_eq!(counted(&first).await, by_stored_rows, "a plan keeps its streams");
    assert_eq!(counted(&planned(true)).await, by_stored_rows);
}

#[tokio::test]
async fn comparisons_prune_files_exactly_at_their_bounds() {
    let (dir, rows) = (TempDir::new().unwrap(), numbers(0, 30));
    let partition = create(dir.path(), rows.schema());
    for first in [0, 10, 20] {
        put(&partition, WriteMode::Append, &[rows.slice(first, 10)]).await;
    }
    for (sql, pruned) in [
        ("id < 10", 2),
        ("id <= 10", 1),
        ("id > 19", 2),
        ("id >= 19", 1),
        ("id = 20", 2),
        ("id <> 20", 0),
        ("id >= 10 AND id < 20", 2),
        ("id >= 10 AND (id = 3 OR id = 25)", 2),
    ] {
        let predicate = predicate(&rows, sql);
        let plan = plan(&partition, vec![Arc::clone(&predicate)], 1);
        assert_eq!(metric(&plan, "files_pruned"), pruned, "{sql}");
        assert_eq!(by_id(plan).await.column(0), filtered(&rows, &predicate).column(0), "{sql}");
    }
}
