//! The token of a position: a place in the log of one database system, and a fingerprint of the table's definition.
//!
//! With the fingerprint, DDL is noticed even if it ran while no stream was open. Tokens are stored, so the text that
//! is hashed must stay as it is.
use std::fmt::Write;

use ancho_core::error::{Error, Result};

use super::{
    definition::{Attribute, Definition, Heap},
    layout::Layout,
    pgoutput::Transaction,
    snapshot::Snapshot,
    wire::Lsn,
};
use crate::changes::{Followed, Position};

/// Which log a server has.
#[derive(Debug, Clone)]
pub(super) struct History {
    pub system: u64,
    pub timeline: u32,
    /// The earlier timelines, and where this log leaves each.
    pub forks: Vec<(u32, Lsn)>,
}

/// A position of cluster version 2 lacks the optional parts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Token {
    /// The system identifier, which `initdb` chooses.
    pub system: u64,
    pub lsn: Lsn,
    pub fingerprint: Fingerprint,
    /// `None` for a table with a slot of its own.
    pub timeline: Option<u32>,
    /// The rows also have the transactions that this snapshot sees, all of which commit before that place.
    pub copy: Option<(Lsn, Snapshot)>,
}

impl Token {
    pub(super) fn position(&self) -> Position {
        self.position_at(self.lsn)
    }

    pub(super) fn position_at(&self, lsn: Lsn) -> Position {
        let Fingerprint { table, publication, columns, alterations, file, layout } = &self.fingerprint;
        let mut token =
            format!("{lsn} {:x} {table:x} {publication:x} {columns:x} {alterations:x} {file:x}", self.system);
        if let Some(timeline) = self.timeline {
            let _ = write!(token, " t{timeline}");
        }
        if let Some(layout) = layout {
            let _ = write!(token, " l{layout}");
        }
        if let Some((end, snapshot)) = self.copy.as_ref().filter(|(end, _)| lsn < *end) {
            let _ = write!(token, " s{end}:{snapshot}");
        }
        Position { token, order: Some(lsn.0) }
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        let parse = || {
            let mut fields = text.split(' ');
            let lsn = Lsn::parse(fields.next()?)?;
            let system = u64::from_str_radix(fields.next()?, 16).ok()?;
            let hashes: Vec<u32> =
                fields.by_ref().take(5).map(|field| u32::from_str_radix(field, 16).ok()).collect::<Option<_>>()?;
            let [table, publication, columns, alterations, file] = <[u32; 5]>::try_from(hashes).ok()?;
            let fingerprint = Fingerprint { table, publication, columns, alterations, file, layout: None };
            let mut token = Self { system, lsn, fingerprint, timeline: None, copy: None };
            for field in fields {
                match field.split_at_checked(1)? {
                    ("t", timeline) => token.timeline = Some(timeline.parse().ok()?),
                    ("l", layout) => token.fingerprint.layout = Some(Layout::parse(layout)?),
                    ("s", copy) => {
                        let (end, snapshot) = copy.split_once(':')?;
                        token.copy = Some((Lsn::parse(end)?, Snapshot::parse(snapshot)?));
                    }
                    _ => return None,
                }
            }
            Some(token)
        };
        parse().ok_or_else(|| Error::corrupt(format!("{text:?} is not a position in PostgreSQL's log")))
    }

    pub(super) fn is_shared(&self) -> bool {
        self.timeline.is_some()
    }

    /// The rows have no transaction that commits after it.
    pub(super) fn furthest(&self) -> Lsn {
        self.copy.as_ref().map_or(self.lsn, |(end, _)| self.lsn.max(*end))
    }

    /// Whether the rows have a transaction already.
    pub(super) fn covers(&self, Transaction { commit, xid }: Transaction) -> bool {
        commit < self.lsn || self.copy.as_ref().is_some_and(|(end, snapshot)| commit < *end && snapshot.sees(xid))
    }

    /// Fails with `Corrupt` unless the position is in this log, which ends at `end`.
    pub(super) fn check_server(&self, history: &History, end: Lsn) -> Result<()> {
        let position = self.furthest();
        if history.system != self.system {
            return Err(Error::corrupt("the server is another database system than the one that was copied"));
        }
        if let Some(timeline) = self.timeline.filter(|timeline| *timeline != history.timeline)
            && !history.forks.iter().any(|(earlier, fork)| *earlier == timeline && position <= *fork)
        {
            return Err(Error::corrupt(format!(
                "the server's timeline {} lacks the dataset's position {position} of timeline {timeline}, as after the \
                 promotion of a standby that was behind",
                history.timeline
            )));
        }
        if end < position {
            return Err(Error::corrupt(format!(
                "the server's log ends at {end}, before the dataset's position {position}, as after a restore from a backup"
            )));
        }
        Ok(())
    }
}

/// Hashes of the parts of a [`Definition`] whose changes the log does not carry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Fingerprint {
    /// Its OID, its key, and its partitions with their files: attaching, detaching and truncating one are not published.
    table: u32,
    publication: u32,
    columns: u32,
    alterations: u32,
    pub file: u32,
    pub layout: Option<Layout>,
}

impl Fingerprint {
    /// It covers all columns unless `followed` selects some.
    pub(super) fn of(definition: &Definition, followed: Option<&Followed>) -> Self {
        let is_followed = |column: &&Attribute| {
            followed.is_none_or(|followed| followed.all_columns || followed.schema.index_of(&column.name).is_ok())
        };
        let columns = definition.columns.iter().filter(is_followed);
        Self {
            table: table_hash(definition, definition.logged_key(), &definition.heaps),
            publication: hash(definition.publication.iter().map(|publication| publication.version.clone())),
            columns: hash(columns.map(|c| format!("{} {} {} {}", c.number, c.type_oid, c.type_modifier, c.name))),
            alterations: hash(definition.columns.iter().map(|column| column.version.clone())),
            file: definition.file(),
            layout: None,
        }
    }

    /// Positions of cluster version 2 may have the primary key, though the replica identity is another.
    fn is_of(&self, definition: &Definition, heaps: &[Heap]) -> bool {
        let keys = [definition.logged_key(), definition.primary_key()];
        keys.iter().any(|key| table_hash(definition, key, heaps) == self.table)
    }

    /// The partitions that the table has gained, if it is otherwise the same.
    pub(super) fn new_partitions<'a>(&self, definition: &'a Definition) -> &'a [Heap] {
        let heaps = &definition.heaps;
        let known = (0..=heaps.len()).rev().find(|count| self.is_of(definition, &heaps[..*count]));
        &heaps[known.unwrap_or(heaps.len())..]
    }

    pub(super) fn accept_partitions(&mut self, definition: &Definition) {
        self.table = table_hash(definition, definition.logged_key(), &definition.heaps);
    }

    /// The same for the publication of `definition`, if that describes the same table.
    pub(super) fn republished(&self, definition: &Definition, followed: &Followed) -> Option<Self> {
        let now = Self::of(definition, Some(followed));
        let layout = self.layout.clone().unwrap_or_else(|| Layout::of(definition, &followed.schema));
        (now.columns == self.columns).then(|| Self {
            publication: now.publication,
            layout: Some(layout),
            ..self.clone()
        })
    }

    /// The fingerprint to go on with, or why the stream ends.
    pub(super) fn advance(&self, definition: &Definition, followed: &Followed) -> Result<Self, String> {
        let now = Self::of(definition, Some(followed));
        if !self.is_of(definition, &definition.heaps) {
            return Err("the table was recreated, its primary key or replica identity changed, or a partition was attached, removed, \
                truncated or rewritten"
                .to_owned());
        }
        // The position of an initial copy does not know yet which columns will be followed.
        if now.columns != self.columns && Self::of(definition, None).columns != self.columns {
            return Err(changed_columns(definition, followed));
        }
        if now.publication != self.publication {
            return Err("the publication was altered, and may have left out changes".to_owned());
        }
        // Either alone is harmless, such as `SET DEFAULT` or `VACUUM FULL`. `ALTER COLUMN … TYPE … USING` does both,
        // and can change the values without changing the type.
        if now.alterations != self.alterations && now.file != self.file {
            return Err("a column was altered and the table rewritten".to_owned());
        }
        let layout = self.layout.as_ref().map(|layout| layout.advance(definition, &followed.schema)).transpose()?;
        Ok(Self { table: self.table, layout, ..now })
    }

    /// The fingerprint after a change of the columns that needs no copy. `was_cast`: the one rewrite since only cast values.
    pub(super) fn evolve(&self, definition: &Definition, followed: &Followed, was_cast: bool) -> Option<Self> {
        let now = Self::of(definition, Some(followed));
        let is_rewritten = now.file != self.file;
        let is_same = self.is_of(definition, &definition.heaps) && now.publication == self.publication;
        let has_rows = is_same && (was_cast || !is_rewritten);
        let layout = self.layout.as_ref()?.evolve(definition, &followed.schema, is_rewritten)?;
        (has_rows && self.advance(definition, followed).is_err()).then_some(Self { layout: Some(layout), ..now })
    }

    pub(super) fn with_layout(self, layout: Layout) -> Self {
        Self { layout: Some(layout), ..self }
    }
}

fn table_hash(definition: &Definition, key: &[String], heaps: &[Heap]) -> u32 {
    let partitions = heaps.iter().filter(|heap| heap.oid != definition.oid);
    let key: Vec<String> = definition.numbers(key).iter().map(ToString::to_string).collect();
    hash(
        partitions.map(|heap| format!("{} {}", heap.oid, heap.file)).chain([definition.oid.to_string(), key.join(" ")]),
    )
}

fn changed_columns(definition: &Definition, followed: &Followed) -> String {
    let exists = |name: &str| definition.columns.iter().any(|column| column.name == name);
    if let Some(field) = followed.schema.fields().iter().find(|field| !exists(field.name())) {
        return format!("column `{}` was dropped or renamed", field.name());
    }
    match definition.columns.iter().find(|column| followed.schema.index_of(&column.name).is_err()) {
        Some(column) if followed.all_columns => format!("column `{}` was added", column.name),
        _ => "a column was replaced or has another type".to_owned(),
    }
}

pub(super) fn hash(parts: impl Iterator<Item = String>) -> u32 {
    crc32fast::hash(parts.collect::<Vec<_>>().join("\0").as_bytes())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ancho_core::error::ErrorKind;
    use arrow::datatypes::{DataType, Field, Schema};
    use serde_json::json;

    use super::*;
    use crate::postgres::replication::definition::{Publication, UniqueKey};

    fn column(name: &str, number: i16) -> Attribute {
        Attribute { name: name.into(), number, ..Attribute::default() }
    }

    fn table() -> Definition {
        let heaps = vec![Heap { oid: 7, file: 7, ..Heap::default() }];
        Definition { oid: 7, columns: vec![column("id", 1), column("other", 2)], heaps, ..Definition::default() }
    }

    /// The primary key, or else the index of the replica identity.
    fn unique_key(column: &str, primary: bool) -> Vec<UniqueKey> {
        let key = json!([{"primary": primary, "identity": !primary, "deferrable": false, "columns": [column]}]);
        serde_json::from_value(key).unwrap()
    }

    fn only_id() -> Followed {
        let schema = Arc::new(Schema::new(vec![Field::new("id", DataType::Int32, true)]));
        Followed { schema, primary_key: vec!["id".into()], all_columns: false }
    }

    #[test]
    fn a_token_keeps_its_stored_form() {
        let text = "1/A0 ff 1 2 3 4 5";
        let token = Token::parse(text).unwrap();
        assert_eq!(token.position(), Position { token: text.into(), order: Some(0x1_0000_00A0) });
        let of = |system: u64| History { system, timeline: 1, forks: Vec::new() };
        assert_eq!(token.check_server(&of(0xff), token.lsn), Ok(()));
        assert_eq!(token.check_server(&of(0xfe), token.lsn).unwrap_err().kind, ErrorKind::Corrupt);
        assert_eq!(token.check_server(&of(0xff), Lsn(9)).unwrap_err().kind, ErrorKind::Corrupt);
        assert_eq!(Token::parse("1/A0 ff 1").unwrap_err().kind, ErrorKind::Corrupt);
    }

    /// Another hash of the same table would have every stored dataset copied again.
    #[test]
    fn stored_positions_still_match_their_table() {
        let typed = |name: &str, number: i16, type_oid: u32, type_modifier: i32, version: &str| Attribute {
            type_oid,
            type_modifier,
            version: version.into(),
            ..column(name, number)
        };
        let table = Definition {
            last_column: 4,
            columns: vec![
                typed("id", 1, 23, -1, "701"),
                typed("name", 2, 1043, 14, "701"),
                Attribute { expression: Some(11), ..typed("note", 3, 25, -1, "702") },
                Attribute { members: vec!["690".into(), "695".into()], ..typed("mood", 4, 16400, -1, "703") },
            ],
            unique_keys: unique_key("id", true),
            heaps: vec![Heap { oid: 8, file: 9, ..Heap::default() }],
            publication: Some(Publication { version: "5 700 6".into(), ..Publication::default() }),
            ..table()
        };
        let fields: Vec<Field> = table.columns.iter().map(|it| Field::new(&it.name, DataType::Utf8, true)).collect();
        let followed = Followed { schema: Arc::new(Schema::new(fields)), ..only_id() };
        for text in include_str!("../../../../../integration/golden/v3/positions/postgres.txt").lines() {
            let token = Token::parse(text).unwrap();
            assert_eq!(token.position().token, text);
            assert_eq!(token.fingerprint.advance(&table, &followed).unwrap(), token.fingerprint);
        }
    }

    #[test]
    fn a_token_of_the_shared_slot_keeps_its_stored_form() {
        let text = "0/10 ff 1 2 3 4 5 t2 l3.4.ab.0.e. s0/20:3:4294967295,1";
        let token = Token::parse(text).unwrap();
        assert_eq!(token.position().token, text);
        assert_eq!(token.position_at(Lsn(0x20)).token, "0/20 ff 1 2 3 4 5 t2 l3.4.ab.0.e.");
        let cases = [
            (0xf, 9, true),
            (0x10, 2, true),
            (0x10, u32::MAX - 1, true),
            (0x10, 1, false),
            (0x10, 3, false),
            (0x20, 2, false),
        ];
        for (commit, xid, is_covered) in cases {
            assert_eq!(token.covers(Transaction { commit: Lsn(commit), xid }), is_covered, "{commit} {xid}");
        }
        for (fork, is_in_log) in [((2, Lsn(0x20)), true), ((2, Lsn(0x1f)), false), ((1, Lsn(0x30)), false)] {
            let history = History { system: 0xff, timeline: 3, forks: vec![fork] };
            assert_eq!(token.check_server(&history, Lsn(0x40)).is_ok(), is_in_log, "{fork:?}");
        }
    }

    #[test]
    fn the_index_of_the_replica_identity_matters_if_the_position_has_it() {
        let indexed = Definition { unique_keys: unique_key("id", false), ..table() };
        let stored = Fingerprint::of(&table(), Some(&only_id()));
        assert_eq!(stored.advance(&indexed, &only_id()), Ok(stored));
        let copied = Fingerprint::of(&indexed, None);
        assert!(copied.advance(&indexed, &only_id()).is_ok());
        assert!(copied.advance(&table(), &only_id()).unwrap_err().contains("replica identity changed"));
    }

    #[test]
    fn only_followed_columns_matter() {
        let mut table = table();
        let fingerprint = Fingerprint::of(&table, None).advance(&table, &only_id()).unwrap();
        table.columns.pop();
        assert!(fingerprint.advance(&table, &only_id()).is_ok());
        table.columns = vec![column("id", 3)];
        assert_eq!(fingerprint.advance(&table, &only_id()).unwrap_err(), "a column was replaced or has another type");
    }

    #[test]
    fn a_rewrite_matters_only_with_an_altered_column() {
        let mut table = table();
        let first = Fingerprint::of(&table, None);
        table.heaps[0].file = 8;
        let second = first.advance(&table, &only_id()).unwrap();
        table.columns[0].version = "9".into();
        assert!(second.advance(&table, &only_id()).is_ok());
        assert!(first.advance(&table, &only_id()).is_err());
    }
}
