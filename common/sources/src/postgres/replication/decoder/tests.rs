//! The decoder, on a table `(id text, body text)` with the key `id`.
use arrow::{array::AsArray, datatypes::DataType};

use super::*;
use crate::postgres::{catalog::Column, types::PgType};

const TABLE: u32 = 7;
const TEXT: u32 = 25;
const NULL: Value<'static> = Value::Null;
const TOASTED: Value<'static> = Value::Unchanged;

fn text(value: &str) -> Value<'_> {
    Value::Binary(value.as_bytes())
}

fn relation(columns: &[(&str, u32)]) -> Message<'static> {
    let column = |(name, type_oid): &(&str, u32)| RelationColumn {
        name: (*name).to_owned(),
        identity: *name == "id",
        type_oid: *type_oid,
        type_modifier: -1,
    };
    Message::Relation { table: TABLE, columns: columns.iter().map(column).collect() }
}

fn row<'a>(old: &[Value<'a>], new: &[Value<'a>]) -> Message<'a> {
    let tuple = |values: &[Value<'a>]| (!values.is_empty()).then(|| values.to_vec());
    Message::Row { table: TABLE, old: tuple(old), new: tuple(new) }
}

fn commit(end: u64) -> Message<'static> {
    Message::Commit { end: Lsn(end), time_ms: 5 }
}

fn keepalive(end: u64) -> Message<'static> {
    Message::Keepalive { end: Lsn(end) }
}

/// A decoder at position 10.
fn decoder(all_columns: bool) -> Decoder {
    let column = |name: &str| Column {
        name: name.into(),
        type_oid: TEXT,
        type_modifier: -1,
        type_name: "text".into(),
        pg_type: Some(PgType::Text),
        generated: false,
        deterministic: true,
        difference: None,
    };
    let table = Description {
        oid: TABLE,
        namespace: "public".into(),
        name: "t".into(),
        kind: 'r',
        columns: vec![column("id"), column("body")],
        primary_key: vec!["id".into()],
        server_version: 150_000,
        utf8: true,
    };
    assert_eq!(table.schema().field(0).data_type(), &DataType::Utf8);
    let followed = Followed { schema: table.schema(), primary_key: vec!["id".into()], all_columns };
    let token = Token { system: 1, lsn: Lsn(10), fingerprint: Fingerprint::default() };
    let mut decoder = Decoder::new(&table, &followed, token).unwrap();
    decoder.push(relation(&[("id", TEXT), ("body", TEXT)])).unwrap();
    decoder
}

/// A line for each row and each other event.
fn decode(decoder: &mut Decoder, messages: Vec<Message<'_>>) -> Vec<String> {
    for message in messages {
        decoder.push(message).unwrap();
    }
    let mut lines = Vec::new();
    for event in decoder.finish().unwrap() {
        match event {
            Event::Changes(Changes { rows, operations, unchanged }) => {
                assert_eq!(rows.num_rows(), operations.len());
                for (row, operation) in operations.iter().enumerate() {
                    let cell = |column: usize| rows.column(column).as_string::<i32>().iter().nth(row).flatten();
                    lines.push(format!("{operation:?} {} {}", cell(0).unwrap_or("-"), cell(1).unwrap_or("-")));
                }
                lines.extend(
                    unchanged.iter().map(|u| format!("{} keeps {:?} of {:?}", u.row, u.columns, u.old_key_row)),
                );
            }
            Event::Commit { position, .. } => lines.push(format!("Commit {}", position.order.unwrap())),
            other => lines.push(format!("{other:?}")),
        }
    }
    lines
}

#[test]
fn each_transaction_has_its_own_rows_and_commit() {
    let messages = vec![
        Message::Begin,
        row(&[], &[text("a"), text("1")]),
        Message::Truncate { tables: vec![3, TABLE] },
        row(&[], &[text("b"), NULL]),
        commit(20),
        Message::Begin,
        row(&[text("b"), text("full")], &[]),
        commit(30),
    ];
    let expected = ["Upsert a 1", "Truncate", "Upsert b -", "Commit 20", "Delete b -", "Commit 30"];
    assert_eq!(decode(&mut decoder(true), messages), expected);
}

#[test]
fn toasted_values_come_from_the_old_row_or_are_reported() {
    let messages = vec![
        Message::Begin,
        row(&[], &[text("a"), text("1")]),
        commit(20),
        Message::Begin,
        row(&[], &[text("a"), TOASTED]),
        row(&[text("a"), NULL], &[text("b"), TOASTED]),
        row(&[text("long"), NULL], &[TOASTED, text("2")]),
        row(&[text("c"), text("full")], &[text("c"), TOASTED]),
    ];
    let expected = [
        "Upsert a 1",
        "Commit 20",
        "Upsert a -",
        "Delete a -",
        "Upsert b -",
        "Upsert long 2",
        "Upsert c full",
        "0 keeps [1] of None",
        "2 keeps [1] of Some(1)",
    ];
    assert_eq!(decode(&mut decoder(true), messages), expected);
}

#[test]
fn progress_only_advances_and_only_between_transactions() {
    let mut decoder = decoder(true);
    assert!(decode(&mut decoder, vec![keepalive(4), keepalive(10)]).is_empty());
    let other = Message::Row { table: 3, old: None, new: Some(vec![NULL]) };
    assert_eq!(decode(&mut decoder, vec![keepalive(11), Message::Begin, other, commit(12)]), ["Commit 12"]);
    let begun = vec![Message::Begin, row(&[], &[text("a"), NULL]), keepalive(15)];
    assert_eq!(decode(&mut decoder, begun), ["Upsert a -"]);
    let ended = vec![keepalive(16), commit(20), keepalive(20), keepalive(21), keepalive(22)];
    assert_eq!(decode(&mut decoder, ended), ["Commit 20", "Commit 22"]);
}

#[test]
fn columns_are_found_by_name_and_their_changes_end_the_stream() {
    let wider = || relation(&[("new", TEXT), ("body", TEXT), ("id", TEXT)]);
    let messages = vec![wider(), row(&[], &[NULL, text("1"), text("a")])];
    assert_eq!(decode(&mut decoder(false), messages), ["Upsert a 1"]);
    for (message, detail) in [
        (wider(), "column `new` was added"),
        (relation(&[("id", TEXT)]), "column `body` was dropped or renamed"),
        (relation(&[("id", TEXT), ("body", 17)]), "column `body` has another type"),
    ] {
        assert_eq!(decoder(true).push(message), Err(Stop::SchemaChanged(detail.into())));
    }
    assert!(matches!(decoder(true).push(row(&[], &[NULL])), Err(Stop::Failed(_))));
}

#[test]
fn a_large_transaction_fills_batches() {
    let (mut decoder, body) = (decoder(true), "x".repeat(BATCH_BYTES / 2));
    for full in [false, true] {
        decoder.push(row(&[], &[text("a"), text(&body)])).unwrap();
        assert_eq!(decoder.is_full(), full);
    }
    assert_eq!(decode(&mut decoder, Vec::new()).len(), 2);
    assert!(!decoder.is_full() && !decoder.has_events());
}
