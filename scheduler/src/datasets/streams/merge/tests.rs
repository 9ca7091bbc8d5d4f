//! Merged changes have the effect of the same changes applied one by one.
use ancho_core::error::ErrorKind;
use arrow::{
    array::{AsArray, Int64Array},
    datatypes::{DataType, Int64Type},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

/// The columns a, k, b and c; k is the key.
type Row = [Option<i64>; 4];
type Model = BTreeMap<i64, Row>;
const KEY: usize = 1;

fn schema() -> Schema {
    Schema::new(["a", "k", "b", "c"].map(|name| Field::new(name, DataType::Int64, true)).to_vec())
}

fn batch(rows: &[Row]) -> RecordBatch {
    let column = |c: usize| Arc::new(rows.iter().map(|row| row[c]).collect::<Int64Array>()) as ArrayRef;
    RecordBatch::try_new(Arc::new(schema()), (0..4).map(column).collect()).unwrap()
}

fn values(batch: &RecordBatch, name: &str) -> Vec<Option<i64>> {
    batch.column_by_name(name).unwrap().as_primitive::<Int64Type>().iter().collect()
}

fn key_only(key: i64) -> Row {
    [None, Some(key), None, None]
}

/// Inserts, deletes or updates a row of the source, as its stream reports that.
fn change(source: &mut Model, random: &mut StdRng) -> Changes {
    let (old_key, new_key) = (random.random_range(0..6_i64), random.random_range(0..6_i64));
    let mut new: Row = std::array::from_fn(|_| random.random_bool(0.8).then(|| random.random_range(0..1000)));
    let (mut rows, mut operations, mut unchanged) = (Vec::new(), Vec::new(), Vec::new());
    let old = source.remove(&old_key);
    let deletes = old.is_some() && random.random_bool(0.2);
    let key = if old.is_some() && !source.contains_key(&new_key) { new_key } else { old_key };
    if deletes || key != old_key {
        rows.push(key_only(old_key));
        operations.push(Operation::Delete);
    }
    if !deletes {
        new[KEY] = Some(key);
        let mut sent = new;
        let columns: Vec<usize> = [0, 2, 3].into_iter().filter(|_| random.random_bool(0.5)).collect();
        if let Some(old) = old.filter(|_| !columns.is_empty()) {
            for column in &columns {
                (new[*column], sent[*column]) = (old[*column], None);
            }
            unchanged.push(Unchanged { row: rows.len(), columns, old_key_row: (key != old_key).then_some(0) });
        }
        source.insert(key, new);
        rows.push(sent);
        operations.push(Operation::Upsert);
    }
    Changes { rows: batch(&rows), operations, unchanged, cascades: Vec::new() }
}

/// Applies changes as one write, which may concern each key once.
fn apply(table: &mut Model, chunks: Vec<Changes>) {
    let mut merged = Merged::new(&concat(chunks, &schema()).unwrap(), &[KEY]).unwrap();
    let wanted = values(&merged.lookup_keys().unwrap(), "k");
    assert!(wanted.is_sorted());
    let found: Vec<Row> = table.values().filter(|row| wanted.contains(&row[KEY])).copied().collect();
    let mut upserts = vec![merged.upserts().unwrap()];
    let mut written = BTreeSet::new();
    // A lookup may return rows twice, and rows that were not asked for.
    let all: Vec<Row> = table.values().copied().collect();
    for stored in [found, all] {
        let stored = batch(&stored).project(merged.lookup_columns()).unwrap();
        let resolved = merged.resolve(&stored).unwrap();
        assert!(!merged.lacks_values());
        for key in values(&resolved.deleted, "k").into_iter().flatten() {
            assert!(written.insert(key) && table.remove(&key).is_some());
        }
        upserts.push(resolved.upserts);
    }
    for rows in upserts {
        let columns = ["a", "k", "b", "c"].map(|name| values(&rows, name));
        for (index, key) in columns[KEY].iter().flatten().enumerate() {
            assert!(written.insert(*key));
            table.insert(*key, std::array::from_fn(|column| columns[column][index]));
        }
    }
}

#[test]
fn a_table_follows_a_model_of_its_source() {
    for seed in 0..100 {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut source, mut table) = (Model::new(), Model::new());
        for length in [1, 12, 2, 30, 5, 3, 8] {
            apply(&mut table, (0..length).map(|_| change(&mut source, &mut random)).collect());
            assert_eq!(table, source, "seed {seed}");
        }
    }
}

#[test]
fn whole_rows_need_no_lookup() {
    let rows = [[Some(1), Some(7), None, None], key_only(7), [Some(2), Some(7), None, None]];
    let operations = vec![Operation::Upsert, Operation::Delete, Operation::Upsert];
    let merged = Merged::new(&Changes::new(batch(&rows), operations), &[KEY]).unwrap();
    assert_eq!(merged.upserts().unwrap(), batch(&rows[2..]));
    assert_eq!(merged.lookup_keys().unwrap().num_rows(), 0);
}

#[test]
fn a_value_that_is_nowhere_is_noticed() {
    let update = |row| vec![Unchanged { row, columns: vec![2], old_key_row: None }];
    let changes = Changes {
        rows: batch(&[key_only(7)]),
        operations: vec![Operation::Upsert],
        unchanged: update(0),
        cascades: Vec::new(),
    };
    let mut merged = Merged::new(&changes, &[KEY]).unwrap();
    assert_eq!(merged.lookup_columns(), [KEY, 2]);
    merged.resolve(&batch(&[key_only(8)]).project(&[KEY, 2]).unwrap()).unwrap();
    assert!(merged.lacks_values());

    let operations = vec![Operation::Delete, Operation::Upsert];
    let changes = Changes { rows: batch(&[key_only(7); 2]), operations, unchanged: update(1), cascades: Vec::new() };
    assert_eq!(Merged::new(&changes, &[KEY]).unwrap_err().kind, ErrorKind::Corrupt);
    assert_eq!(Merged::new(&changes, &[0]).unwrap_err().message, "a change has no value for the key column a");
}
