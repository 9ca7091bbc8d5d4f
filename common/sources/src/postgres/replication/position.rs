//! The token of a position: a place in the log of one database system, and a fingerprint of the table's definition.
//!
//! With the fingerprint, DDL is noticed even if it ran while no stream was open. Tokens are stored, so the text that
//! is hashed must stay as it is.
use ancho_common::error::{Error, Result};

use super::{
    definition::{Attribute, Definition},
    wire::Lsn,
};
use crate::changes::{Followed, Position};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Token {
    /// The system identifier, which `initdb` chooses.
    pub system: u64,
    pub lsn: Lsn,
    pub fingerprint: Fingerprint,
}

impl Token {
    pub(super) fn position(&self) -> Position {
        let Fingerprint { table, publication, columns, alterations, file } = self.fingerprint;
        let token =
            format!("{} {:x} {table:x} {publication:x} {columns:x} {alterations:x} {file:x}", self.lsn, self.system);
        Position { token, order: Some(self.lsn.0) }
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        let parse = || {
            let mut fields = text.split(' ');
            let lsn = Lsn::parse(fields.next()?)?;
            let system = u64::from_str_radix(fields.next()?, 16).ok()?;
            let hashes: Vec<u32> = fields.map(|field| u32::from_str_radix(field, 16).ok()).collect::<Option<_>>()?;
            let [table, publication, columns, alterations, file] = <[u32; 5]>::try_from(hashes).ok()?;
            Some(Self { system, lsn, fingerprint: Fingerprint { table, publication, columns, alterations, file } })
        };
        parse().ok_or_else(|| Error::corrupt(format!("{text:?} is not a position in PostgreSQL's log")))
    }

    /// Fails with `Corrupt` unless the position is in the log of `system`, which ends at `end`.
    pub(super) fn check_server(&self, system: u64, end: Lsn) -> Result<()> {
        if system != self.system {
            return Err(Error::corrupt("the server is another database system than the one that was copied"));
        }
        if end < self.lsn {
            return Err(Error::corrupt(format!(
                "the server's log ends at {end}, before the dataset's position {}, as after a restore from a backup",
                self.lsn
            )));
        }
        Ok(())
    }
}

/// Hashes of the parts of a [`Definition`] whose changes the log does not carry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Fingerprint {
    /// Its OID, its primary key, and its partitions with their files: attaching, detaching and truncating one are not published.
    table: u32,
    publication: u32,
    columns: u32,
    alterations: u32,
    file: u32,
}

impl Fingerprint {
    /// It covers all columns unless `followed` selects some.
    pub(super) fn of(definition: &Definition, followed: Option<&Followed>) -> Self {
        let is_followed = |column: &&Attribute| {
            followed.is_none_or(|followed| followed.all_columns || followed.schema.index_of(&column.name).is_ok())
        };
        let columns = definition.columns.iter().filter(is_followed);
        let partitions = definition.heaps.iter().filter(|heap| heap.oid != definition.oid);
        let partitions = partitions.map(|heap| format!("{} {}", heap.oid, heap.file));
        let key: Vec<String> = definition.key_numbers().iter().map(ToString::to_string).collect();
        Self {
            table: hash(partitions.chain([definition.oid.to_string(), key.join(" ")])),
            publication: hash(definition.publication.iter().map(|publication| publication.version.clone())),
            columns: hash(columns.map(|c| format!("{} {} {} {}", c.number, c.type_oid, c.type_modifier, c.name))),
            alterations: hash(definition.columns.iter().map(|column| column.version.clone())),
            file: definition.heaps.iter().find(|heap| heap.oid == definition.oid).map_or(0, |heap| heap.file),
        }
    }

    /// The fingerprint to go on with, or why the table needs a new initial copy.
    pub(super) fn advance(self, definition: &Definition, followed: &Followed) -> Result<Self, String> {
        let now = Self::of(definition, Some(followed));
        if now.table != self.table {
            return Err(
                "the table was recreated, its primary key changed, or a partition was added, removed, truncated \
                 or rewritten"
                    .to_owned(),
            );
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
        Ok(now)
    }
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

fn hash(parts: impl Iterator<Item = String>) -> u32 {
    crc32fast::hash(parts.collect::<Vec<_>>().join("\0").as_bytes())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ancho_common::error::ErrorKind;
    use arrow::datatypes::{DataType, Field, Schema};

    use super::{super::definition::Heap, *};

    fn column(name: &str, number: i16) -> Attribute {
        Attribute { name: name.into(), number, ..Attribute::default() }
    }

    fn table() -> Definition {
        let heaps = vec![Heap { oid: 7, file: 7, ..Heap::default() }];
        Definition { oid: 7, columns: vec![column("id", 1), column("other", 2)], heaps, ..Definition::default() }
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
        assert_eq!(token.check_server(0xff, token.lsn), Ok(()));
        assert_eq!(token.check_server(0xfe, token.lsn).unwrap_err().kind, ErrorKind::Corrupt);
        assert_eq!(token.check_server(0xff, Lsn(9)).unwrap_err().kind, ErrorKind::Corrupt);
        assert_eq!(Token::parse("1/A0 ff 1").unwrap_err().kind, ErrorKind::Corrupt);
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
