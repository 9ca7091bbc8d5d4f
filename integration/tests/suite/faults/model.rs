//! The steps of a ledger's writers and its reads, and which answers they allow.
use std::{collections::BTreeMap, ops::Range, sync::Arc};

use arrow::array::{ArrayRef, Int64Array, RecordBatch};

/// Keys of one writer.
pub(super) const RANGE: i64 = 1_000_000;
/// Rows of an insert.
const ROWS: i64 = 6;
/// Single-row inserts that a writer sends at once.
const SINGLES: i64 = 3;

/// A writer's values, by keys counted from its first.
pub(super) type Rows = BTreeMap<i64, i64>;

/// The rows that a writer has in large files before its first step. Its updates and deletes meet some of them.
pub(super) const PADDED: Range<i64> = 900_000..900_020;

/// What a step does, to keys counted from the writer's first.
pub(super) enum Step {
    Insert(Form, i64),
    /// Concurrent statements, which a reader may see in any order.
    Singles(i64),
    Update(i64),
    Delete(i64),
    /// As the two before, of the last keys below the second number, which the statement lists.
    UpdateListed(i64, i64),
    DeleteListed(i64, i64),
}

/// Those of the 36 keys below `end` that leave this remainder.
fn listed(divisor: i64, rest: i64, end: i64) -> impl Iterator<Item = i64> {
    ((end - 36).max(0)..end).filter(move |k| k % divisor == rest)
}

fn in_list(keys: impl Iterator<Item = i64>, first: i64) -> String {
    format!("k IN ({})", keys.map(|k| (first + k).to_string()).collect::<Vec<_>>().join(", "))
}

/// How an insert gives its rows.
pub(super) enum Form {
    Query,
    Values,
    Bound,
}

/// A statement of a step.
pub(super) struct Write {
    pub(super) sql: String,
    pub(super) bound: Option<RecordBatch>,
    /// The number of rows, if it is an insert.
    pub(super) inserts: Option<i64>,
}

impl Step {
    pub(super) fn number(n: i64) -> Self {
        match n % 8 {
            0 => Self::Insert(Form::Bound, n * ROWS),
            2 => Self::Insert(Form::Query, n * ROWS),
            4 => Self::Insert(Form::Values, n * ROWS),
            6 => Self::Singles(n * ROWS),
            1 => Self::Update(n % 3),
            3 => Self::Delete(n % 17),
            5 => Self::UpdateListed(n % 3, n * ROWS),
            _ => Self::DeleteListed(n % 17, n * ROWS),
        }
    }

    pub(super) fn writes(&self, table: &str, writer: i64) -> anyhow::Result<Vec<Write>> {
        let first = writer * RANGE;
        let own = format!("k BETWEEN {first} AND {}", first + RANGE - 1);
        let insert = |rows: &str, count| Write {
            sql: format!("INSERT INTO {table} (k, v) {rows}"),
            bound: None,
            inserts: Some(count),
        };
        let change = |sql| vec![Write { sql, bound: None, inserts: None }];
        Ok(match self {
            Self::Insert(form, from) => {
                let keys = first + from..first + from + ROWS;
                vec![match form {
                    Form::Query => insert(&format!("SELECT value, 1 FROM range({}, {})", keys.start, keys.end), ROWS),
                    Form::Values => insert(
                        &format!("VALUES {}", keys.map(|k| format!("({k}, 1)")).collect::<Vec<_>>().join(", ")),
                        ROWS,
                    ),
                    Form::Bound => {
                        let values: ArrayRef = Arc::new(Int64Array::from(vec![1; ROWS as usize]));
                        let keys: ArrayRef = Arc::new(Int64Array::from_iter_values(keys));
                        let rows = RecordBatch::try_from_iter([("0", keys), ("1", values)])?;
                        Write { bound: Some(rows), ..insert("VALUES (?, ?)", ROWS) }
                    }
                }]
            }
            Self::Singles(from) => {
                (0..SINGLES).map(|n| insert(&format!("VALUES ({}, 1)", first + from + n), 1)).collect()
            }
            Self::Update(rest) => {
                change(format!("UPDATE {table} SET v = v + 1 WHERE {own} AND (k - {first}) % 3 = {rest}"))
            }
            Self::Delete(rest) => change(format!("DELETE FROM {table} WHERE {own} AND (k - {first}) % 17 = {rest}")),
            Self::UpdateListed(rest, end) => {
                change(format!("UPDATE {table} SET v = v + 1 WHERE {}", in_list(listed(3, *rest, *end), first)))
            }
            Self::DeleteListed(rest, end) => {
                change(format!("DELETE FROM {table} WHERE {}", in_list(listed(17, *rest, *end), first)))
            }
        })
    }

    fn apply(&self, rows: &mut Rows) {
        match *self {
            Self::Insert(_, from) => rows.extend((from..from + ROWS).map(|k| (k, 1))),
            Self::Singles(from) => rows.extend((from..from + SINGLES).map(|k| (k, 1))),
            Self::Update(rest) => rows.iter_mut().filter(|(k, _)| *k % 3 == rest).for_each(|(_, v)| *v += 1),
            Self::Delete(rest) => rows.retain(|k, _| k % 17 != rest),
            Self::UpdateListed(rest, end) => {
                for k in listed(3, rest, end) {
                    rows.entry(k).and_modify(|v| *v += 1);
                }
            }
            Self::DeleteListed(rest, end) => {
                for k in listed(17, rest, end) {
                    rows.remove(&k);
                }
            }
        }
    }
}

/// A query for keys and values.
pub(super) enum Read {
    All,
    Keys(Vec<i64>),
    Value(i64),
}

impl Read {
    /// By key, key list and index, for writers that have made so many `steps`.
    pub(super) fn lookups(steps: &[i64], turn: usize) -> [Self; 3] {
        // The first key of each writer's last insert.
        let last =
            (0..).zip(steps).map(|(writer, steps): (i64, &i64)| writer * RANGE + (steps - 1).max(0) / 2 * 2 * ROWS);
        let last: Vec<i64> = last.collect();
        let around = last.iter().flat_map(|key| [0, 1, 2, 2 * ROWS, 2 * ROWS + 1, 2 * ROWS + 2].map(|n| key + n));
        [Self::Keys(vec![last[turn % last.len()]]), Self::Keys(around.collect()), Self::Value([1, 1, 2][turn % 3])]
    }

    pub(super) fn sql(&self, table: &str) -> String {
        let filter = match self {
            Self::All => String::new(),
            Self::Keys(keys) if keys.len() == 1 => format!(" WHERE k = {}", keys[0]),
            Self::Keys(keys) => {
                format!(" WHERE k IN ({})", keys.iter().map(i64::to_string).collect::<Vec<_>>().join(", "))
            }
            Self::Value(value) => format!(" WHERE v = {value}"),
        };
        format!("SELECT k, v FROM {table}{filter}")
    }

    fn of(&self, writer: i64, rows: &Rows) -> Rows {
        let wanted = |k: i64, v: i64| match self {
            Self::All => true,
            Self::Keys(keys) => keys.contains(&(writer * RANGE + k)),
            Self::Value(value) => v == *value,
        };
        rows.iter().map(|(k, v)| (*k, *v)).filter(|(k, v)| wanted(*k, *v)).collect()
    }
}

/// The fewest whole steps of a writer, from `least` to `most`, after which `read` finds `found` of its rows. It began with
/// `initial`.
pub(super) fn first_match(
    read: &Read,
    writer: i64,
    initial: &Rows,
    found: &Rows,
    least: i64,
    most: i64,
) -> Option<i64> {
    let mut rows = initial.clone();
    (0..least).for_each(|n| Step::number(n).apply(&mut rows));
    for steps in least..=most {
        let mut expected = read.of(writer, &rows);
        let next = Step::number(steps);
        next.apply(&mut rows);
        if expected == *found {
            return Some(steps);
        }
        if steps < most && matches!(next, Step::Singles(_)) {
            let whole = read.of(writer, &rows);
            expected.extend(whole.iter().filter(|(k, _)| found.contains_key(*k)));
            if expected == *found && whole != *found {
                return Some(steps);
            }
        }
    }
    None
}

#[test]
fn stale_early_and_torn_answers_match_no_step() {
    let after = |steps: i64| {
        let mut rows = Rows::new();
        (0..steps).for_each(|n| Step::number(n).apply(&mut rows));
        rows
    };
    let judge = |rows: &Rows, least, most| first_match(&Read::All, 0, &Rows::new(), rows, least, most);
    assert_eq!(judge(&after(5), 4, 5), Some(5));
    assert_eq!(judge(&after(4), 5, 6), None, "stale");
    assert_eq!(judge(&after(5), 3, 4), None, "early");
    let without_last = |steps| {
        let mut rows = after(steps);
        rows.pop_last();
        rows
    };
    assert_eq!(judge(&without_last(5), 4, 5), None, "one statement is atomic");
    assert_eq!(judge(&without_last(7), 6, 7), Some(6), "concurrent ones are not");
    assert_eq!(judge(&without_last(7), 7, 8), None, "an acknowledged one is lost");
    assert_eq!(judge(&after(7), 6, 7), Some(7));
    assert_eq!(
        first_match(&Read::Keys(vec![RANGE]), 1, &Rows::new(), &Rows::new(), 1, 2),
        None,
        "a look-up misses its row"
    );
}
