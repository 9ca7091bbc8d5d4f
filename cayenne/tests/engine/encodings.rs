//! Columns with encodings of Cayenne's choice are small, and every kind of read gives their values back.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, AsArray, BooleanArray, Decimal128Array, Int64Array, RecordBatch, StringViewArray, UInt64Array,
};
use arrow::compute::{cast, concat_batches, filter_record_batch, sort_to_indices, take_record_batch};
use arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use cayenne::{Partition, PartitionOptions, ScanRequest, StatisticsRequest, WriteMode, scan, scan_cached};
use datafusion::common::DFSchema;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::prelude::SessionContext;
use tempfile::TempDir;

use crate::harness::*;

/// More than a block of text.
const ROWS: i64 = 50_000;

fn random(id: i64, salt: u64) -> u64 {
    ancho_types::sketch::mix(id as u64 * 16 + salt)
}

/// Five of 200 words; some rows are NULL, empty or not ASCII.
fn sentence(id: i64) -> Option<String> {
    let word = |salt| format!("{:010x}", random((random(id, salt) % 200) as i64, 9) >> 24);
    match id % 1000 {
        1 => None,
        2 => Some(String::new()),
        3 => Some("größer 𝄞 \0".to_owned()),
        _ => Some((0..5).map(word).collect::<Vec<_>>().join(" ")),
    }
}

/// Stores the column `v` beside an ID, compares the answers to conditions, and gives the bytes per row.
async fn check(values: ArrayRef, conditions: &[&str]) -> f64 {
    let ids: ArrayRef = Arc::new(Int64Array::from_iter_values(0..ROWS));
    let rows = RecordBatch::try_from_iter([("id", ids), ("v", values)]).unwrap();
    let dir = TempDir::new().unwrap();
    let partition = create(dir.path(), rows.schema());
    put(&partition, WriteMode::Append, std::slice::from_ref(&rows)).await;
    let bytes = partition.summary().bytes;

    delete(&partition, |id| id % 17 == 16).await;
    let rows = filter_record_batch(&rows, &(0..ROWS).map(|id| Some(id % 17 != 16)).collect::<BooleanArray>()).unwrap();
    let (session, schema) = (SessionContext::new(), DFSchema::try_from(rows.schema()).unwrap());
    let simplifier = ExprSimplifier::new(SimplifyContext::builder().with_schema(schema.clone().into()).build());
    let pins = [partition.pin(None).unwrap()];
    for sql in ["id >= 0", "id IN (3, 8192, 49999)"].iter().chain(conditions) {
        let coerced = simplifier.coerce(session.parse_sql_expr(sql, &schema).unwrap(), &schema).unwrap();
        let predicate = session.create_physical_expr(simplifier.simplify(coerced).unwrap(), &schema).unwrap();
        let passing = predicate.evaluate(&rows).unwrap().into_array(rows.num_rows()).unwrap();
        let expected = filter_record_batch(&rows, passing.as_boolean()).unwrap();
        assert!(expected.num_rows() > 0, "{sql}");
        let request = ScanRequest { predicates: vec![predicate], streams: 2, ..ScanRequest::default() };
        for plan in [scan(&pins, &request).unwrap(), scan_cached(&pins, &request).unwrap()] {
            let name = plan.name().to_owned();
            let found = concat_batches(&plan.schema(), &run(plan).await).unwrap();
            let found = take_record_batch(&found, &sort_to_indices(found.column(0), None, None).unwrap()).unwrap();
            assert!(found.columns() == expected.columns(), "{sql} in {name}: {} rows", found.num_rows());
        }
    }
    bytes as f64 / ROWS as f64
}

#[tokio::test]
async fn text_of_repeated_words_takes_about_a_code_per_word() {
    let one = sentence(41_234).unwrap();
    let conditions = [
        format!("v = '{one}'"),
        format!("v <> '{one}'"),
        format!("v >= '{one}'"),
        format!("v LIKE '{}%'", &one[..12]),
        format!("v NOT LIKE '%{}%{}%'", &one[..10], &one[11..21]),
        "v = ''".to_owned(),
        "v IS NULL".to_owned(),
    ];
    let conditions: Vec<&str> = conditions.iter().map(String::as_str).collect();
    let bytes = check(Arc::new((0..ROWS).map(sentence).collect::<StringViewArray>()), &conditions).await;
    assert!(bytes < 18.0, "{bytes} bytes for 54 characters");
}

#[tokio::test]
async fn text_without_words_is_still_compressed() {
    let hex = |id| Some(format!("{:016x}{:016x}", random(id, 0), random(id, 1)));
    let bytes = check(Arc::new((0..ROWS).map(hex).collect::<StringViewArray>()), &["v LIKE 'ab%'"]).await;
    assert!(bytes < 24.0, "{bytes} bytes for 32 digits");
}

#[tokio::test]
async fn decimals_with_few_values_take_the_bits_of_a_code() {
    let value = |id: i64| (id % 1000 != 1).then(|| (i128::from(random(id, 0) % 50) - 10) * 100_000);
    let values = (0..ROWS).map(value).collect::<Decimal128Array>().with_precision_and_scale(15, 2).unwrap();
    let conditions = [
        "v = CAST('7000' AS DECIMAL(15, 2))",
        "v < CAST('-0.01' AS DECIMAL(15, 2))",
        "v < CAST('9999999999999' AS DECIMAL(15, 2))",
        "v BETWEEN CAST('500' AS DECIMAL(15, 2)) AND CAST('24000' AS DECIMAL(15, 2))",
        "v IS NULL",
    ];
    let bytes = check(Arc::new(values), &conditions).await;
    assert!(bytes < 1.5, "{bytes} bytes for one of 50 values");
}

#[tokio::test]
async fn short_runs_of_wide_integers_are_stored_once() {
    // Runs of 3.5 rows, of 32-bit values.
    let key = |id: i64| {
        let run = id * 2 / 7;
        (run % 500 != 1).then(|| (random(run, 0) >> 32) as i64 - (1 << 31))
    };
    let (one, other) = (key(8_192).unwrap(), key(41_234).unwrap());
    let conditions = [
        format!("v = {one}"),
        format!("v IN ({one}, {other})"),
        "v < 0".into(),
        "v % 40 = 3".into(),
        "v IS NULL".into(),
    ];
    let conditions: Vec<&str> = conditions.iter().map(String::as_str).collect();
    let bytes = check(Arc::new((0..ROWS).map(key).collect::<Int64Array>()), &conditions).await;
    assert!(bytes < 2.5, "{bytes} bytes for 32 bits in runs");
}

#[tokio::test]
async fn runs_of_the_widest_integers_after_a_run_of_nulls_come_back() {
    let key = |id: i64| (id >= 1_500).then(|| random(id / 3, 0));
    check(Arc::new((0..ROWS).map(key).collect::<UInt64Array>()), &["v IS NULL", "v IS NOT NULL"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_partition_with_these_encodings_gives_its_rows_and_its_sample() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integration/fixtures/encodings");
    let dir = TempDir::new().unwrap();
    fs::copy(fixture.join("partition.db"), dir.path().join("partition.db")).unwrap();
    fs::create_dir(dir.path().join("files")).unwrap();
    for file in fs::read_dir(fixture.join("files")).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), dir.path().join("files").join(file.file_name())).unwrap();
    }
    let partition = Partition::open(dir.path(), PartitionOptions::default()).unwrap();
    // As the statement in the fixture's README computes them.
    let checked_rows = |columns: &[ArrayRef]| {
        let texts = cast(&columns[3], &DataType::Utf8).unwrap();
        for (row, id) in columns[0].as_primitive::<Int64Type>().values().iter().enumerate() {
            let words = format!("alphabet{} bravissimo{} charleston{}", id * 7919 % 41, id * 104_729 % 43, id % 47);
            assert_eq!(columns[1].as_primitive::<Int64Type>().value(row), (id / 5) * (id / 5) * 7919 % 1_000_003);
            assert_eq!(columns[2].as_primitive::<Decimal128Type>().value(row), i128::from(id * 7919 % 50 * 100_000));
            assert_eq!(texts.as_string::<i32>().value(row), words);
        }
        columns[0].len()
    };
    let rows: usize = read_version(&partition, None).await.iter().map(|batch| checked_rows(batch.columns())).sum();
    assert_eq!(rows, 33_000);

    let request = StatisticsRequest { counted: vec![0], sampled: vec![0, 1, 2, 3], rate: 0.02 };
    let found = partition.pin(None).unwrap().statistics(&request, &Arc::default()).await.unwrap();
    let sampled: usize = found.sample.iter().map(|piece| checked_rows(piece)).sum();
    assert!(found.rows_read == 0 && sampled > 500, "{} rows read for a sample of {sampled}", found.rows_read);
}
