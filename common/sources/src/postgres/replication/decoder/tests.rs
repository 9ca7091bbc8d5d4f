//! The router and the decoder, on a table `(id text, body text)` with the key `id`.
use arrow::{array::AsArray, datatypes::DataType};

use super::*;
use crate::{
    changes::Followed,
    postgres::{
        catalog::{Column, Description},
        replication::{
            pgoutput::{Message, Transaction},
            router::{BATCH_BYTES, Router},
        },
        types::PgType,
    },
    unsupported::UnsupportedValues,
};

const TABLE: u32 = 7;
const TEXT: u32 = 25;
const NULL: Value<'static> = Value::Null;
const BEGIN: Message<'static> = Message::Begin(Transaction { commit: Lsn(99), xid: 1 });
const TOASTED: Value<'static> = Value::Unchanged;

fn text(value: &str) -> Value<'_> {
    Value::Text(value.as_bytes())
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
    Message::Row { table: TABLE, is_update: false, old: tuple(old), new: tuple(new) }
}

fn commit(end: u64) -> Message<'static> {
    Message::Commit { end: Lsn(end), time_ms: 5 }
}

fn keepalive(end: u64) -> Message<'static> {
    Message::Keepalive { end: Lsn(end) }
}

/// A decoder at position 10.
fn decoder(all_columns: bool) -> Router {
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
        identity: Vec::new(),
        server_version: 150_000,
        utf8: true,
    };
    assert_eq!(table.schema().field(0).data_type(), &DataType::Utf8);
    let followed = Followed { schema: table.schema(), primary_key: vec!["id".into()], all_columns };
    let source = Source { table: &table, expressions: &[], added: Vec::new(), values: UnsupportedValues::default() };
    let token = Token { lsn: Lsn(10), ..Token::default() };
    let mut router = Router::default();
    router.add(0, Decoder::new(Columns::new(source, &followed).unwrap(), token, "t"));
    router.push(Message::Relation { table: 3, columns: Vec::new() }, 0).unwrap();
    router.push(relation(&[("id", TEXT), ("body", TEXT)]), 0).unwrap();
    router
}

/// A line for each row and each other event.
fn decode(decoder: &mut Router, messages: Vec<Message<'_>>) -> Vec<String> {
    for message in messages {
        decoder.push(message, 0).unwrap();
    }
    let mut lines = Vec::new();
    decoder.due(true);
    let (events, stop) = decoder.finish(0, Ok(()));
    for event in events {
        match event {
            Event::Changes(Changes { rows, operations, unchanged, .. }) => {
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
    lines.extend(stop.map(|stop| format!("{stop:?}")));
    lines
}

#[test]
fn each_transaction_has_its_own_rows_and_commit() {
    let messages = vec![
        BEGIN,
        row(&[], &[text("a"), text("1")]),
        Message::Truncate { tables: vec![3, TABLE] },
        row(&[], &[text("b"), NULL]),
        commit(20),
        BEGIN,
        row(&[text("b"), text("full")], &[]),
        commit(30),
    ];
    let expected = ["Upsert a 1", "Truncate", "Upsert b -", "Commit 20", "Delete b -", "Commit 30"];
    assert_eq!(decode(&mut decoder(true), messages), expected);
}

#[test]
fn toasted_values_come_from_the_old_row_or_are_reported() {
    let messages = vec![
        BEGIN,
        row(&[], &[text("a"), text("1")]),
        commit(20),
        BEGIN,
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
    let other = Message::Row { table: 3, is_update: false, old: None, new: Some(Vec::new()) };
    assert_eq!(decode(&mut decoder, vec![keepalive(11), BEGIN, other, commit(12)]), ["Commit 12"]);
    let begun = vec![BEGIN, row(&[], &[text("a"), NULL]), keepalive(15)];
    assert_eq!(decode(&mut decoder, begun), ["Upsert a -"]);
    let ended = vec![keepalive(16), commit(20), keepalive(20), keepalive(21), keepalive(22)];
    assert_eq!(decode(&mut decoder, ended), ["Commit 20", "Commit 22"]);
}

#[test]
fn columns_are_found_by_name_and_their_changes_end_the_stream() {
    let wider = || relation(&[("new", TEXT), ("body", TEXT), ("id", TEXT)]);
    let messages = vec![BEGIN, wider(), row(&[], &[NULL, text("1"), text("a")])];
    assert_eq!(decode(&mut decoder(false), messages), ["Upsert a 1"]);
    for (message, detail) in [
        (wider(), "column `new` was added"),
        (relation(&[("id", TEXT)]), "column `body` was dropped or renamed"),
        (relation(&[("id", TEXT), ("body", 17)]), "column `body` has another type"),
    ] {
        let width = if let Message::Relation { columns, .. } = &message { columns.len() } else { 0 };
        let before = || row(&[], &[text("a"), NULL]);
        let messages =
            vec![BEGIN, before(), commit(20), BEGIN, before(), message, row(&[], &vec![NULL; width]), commit(30)];
        let stop = format!("{:?}", Stop::SchemaChanged(detail.into()));
        assert_eq!(decode(&mut decoder(true), messages), ["Upsert a -", "Commit 20", stop.as_str()]);
    }
    assert!(decoder(true).push(row(&[], &[NULL]), 0).is_err());
}

#[test]
fn a_large_transaction_fills_batches() {
    let mut decoder = decoder(true);
    decoder.push(BEGIN, 0).unwrap();
    for full in [false, true] {
        decoder.push(row(&[], &[text("a"), NULL]), BATCH_BYTES / 2).unwrap();
        assert_eq!(decoder.is_full(), full);
    }
    assert_eq!(decode(&mut decoder, Vec::new()).len(), 2);
    assert!(!decoder.is_full() && decoder.due(false).is_empty());
}

#[test]
fn transactions_of_other_tables_cost_nothing() {
    let mut decoder = decoder(true);
    for message in [BEGIN, Message::Truncate { tables: vec![3] }, Message::Oversized { table: 3 }, commit(100)] {
        decoder.push(message, 0).unwrap();
    }
    assert!(decoder.due(false).is_empty());
    assert!(decoder.has_passed(3, Lsn(99)) && !decoder.has_passed(3, Lsn(100)) && !decoder.has_passed(TABLE, Lsn(10)));
}
