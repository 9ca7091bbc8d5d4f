//! The tables whose changes reach a followed one through foreign keys, on a server that does not log the effect.
//!
//! Where a delete's effect follows from the deleted row alone, the stream has a [`Cascade`](crate::changes::Cascade).
use ancho_core::error::{ErrorKind, Result};
use mysql_async::Row;

use super::{server::account, statement::Name};
use crate::mysql::{
    connection::{Connection, text_at},
    quote,
    types::MysqlType,
};

/// One referenced column.
pub(super) struct Parent {
    pub(super) name: Name,
    pub(super) on_delete: bool,
    pub(super) on_update: bool,
    /// `None` if the user cannot see it.
    pub(super) column: Option<usize>,
    /// `None` if a delete calls for a new copy.
    pub(super) link: Option<Link>,
}

/// What a delete in a parent does to the followed table.
pub(super) struct Link {
    /// The column that refers to the parent.
    pub(super) column: String,
    pub(super) sets_null: bool,
}

/// The parents of `table`, and theirs, as far as the user sees their keys.
pub(super) async fn parents(connection: &mut Connection, table: &Name) -> Result<Vec<Parent>> {
    let (mut parents, mut children) = (Vec::<Parent>::new(), vec![table.clone()]);
    while let Some(child) = children.pop() {
        let is_direct = child == *table;
        let (database, table) = (quote::text(&child.database), quote::text(&child.table));
        let sql = format!(
            "SELECT k.REFERENCED_TABLE_SCHEMA, k.REFERENCED_TABLE_NAME, r.DELETE_RULE, r.UPDATE_RULE, \
               (SELECT c.ORDINAL_POSITION - 1 FROM information_schema.COLUMNS c \
                WHERE c.TABLE_SCHEMA = k.REFERENCED_TABLE_SCHEMA AND c.TABLE_NAME = k.REFERENCED_TABLE_NAME \
                  AND c.COLUMN_NAME = k.REFERENCED_COLUMN_NAME), \
               k.CONSTRAINT_NAME, k.COLUMN_NAME, \
               (SELECT c.COLUMN_TYPE FROM information_schema.COLUMNS c \
                WHERE c.TABLE_SCHEMA = {database} AND c.TABLE_NAME = {table} AND c.COLUMN_NAME = k.COLUMN_NAME), \
               (SELECT IF(COUNT(*) = 1 AND MAX(c.COLUMN_NAME = k.REFERENCED_COLUMN_NAME), MAX(c.COLUMN_TYPE), NULL) \
                FROM information_schema.COLUMNS c \
                WHERE c.TABLE_SCHEMA = k.REFERENCED_TABLE_SCHEMA AND c.TABLE_NAME = k.REFERENCED_TABLE_NAME \
                  AND c.COLUMN_KEY = 'PRI') \
             FROM information_schema.KEY_COLUMN_USAGE k JOIN information_schema.REFERENTIAL_CONSTRAINTS r USING (CONSTRAINT_NAME) \
             WHERE k.TABLE_SCHEMA = {database} AND k.TABLE_NAME = {table} AND r.CONSTRAINT_SCHEMA = {database} AND r.TABLE_NAME = {table}"
        );
        let rows = connection.rows(sql).await?;
        for row in &rows {
            let [on_delete, on_update] = [2, 3].map(|at| !matches!(text_at(row, at), Some("RESTRICT" | "NO ACTION")));
            let Some((database, table)) = text_at(row, 0).zip(text_at(row, 1)).filter(|_| on_delete || on_update)
            else {
                continue;
            };
            let name = Name { database: database.to_owned(), table: table.to_owned() };
            if parents.iter().all(|parent| parent.name != name) {
                children.push(name.clone());
            }
            parents.push(Parent {
                name,
                on_delete,
                on_update,
                column: text_at(row, 4).and_then(|at| at.parse().ok()),
                link: link(row, &rows).filter(|_| is_direct),
            });
        }
    }
    Ok(parents)
}

/// `all` has a row for each column of each of the table's foreign keys.
fn link(row: &Row, all: &[Row]) -> Option<Link> {
    let sets_null = match text_at(row, 2)? {
        "CASCADE" => false,
        "SET NULL" => true,
        _ => return None,
    };
    // The key has no other column, and the column no other key.
    let is_alone = [5, 6].into_iter().all(|at| {
        all.iter().filter(|other| text_at(other, 1).is_some() && text_at(other, at) == text_at(row, at)).count() == 1
    });
    let (column, declared) = (text_at(row, 6)?, text_at(row, 7)?);
    // Only the lock on a unique parent makes the log's order that in which the delete and the table's writes met.
    let is_primary_key = text_at(row, 8) == Some(declared);
    (is_alone && is_primary_key && compares_bytes(declared)).then(|| Link { column: column.to_owned(), sets_null })
}

/// Whether only identical values of a type are equal.
fn compares_bytes(declared: &str) -> bool {
    matches!(MysqlType::parse(declared, None), Some(MysqlType::Integer(_)))
        || declared.starts_with("binary(")
        || declared.starts_with("varbinary(")
}

/// Whether the links tell all that a delete does to `table`. It may also come by way of the table's own rows, or of
/// keys that the user cannot see.
pub(super) async fn links_suffice(connection: &mut Connection, table: &Name, parents: &[Parent]) -> Result<bool> {
    for parent in parents {
        if parent.name == *table || parent.column.is_none() || is_hidden(connection, &parent.name).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// `None` without a link. Positions store it, so it must not change.
pub(super) fn hash(parents: &[Parent]) -> Option<u32> {
    let line = |parent: &Parent| {
        let (Parent { name, on_delete, on_update, .. }, at) = (parent, parent.column.map_or(0, |at| at + 1));
        let link = parent.link.as_ref().map(|link| format!("{}\0{}", link.column, link.sets_null)).unwrap_or_default();
        format!("{name}\0{at}\0{on_delete}\0{on_update}\0{link}\0")
    };
    let mut lines: Vec<String> = parents.iter().map(line).collect();
    lines.sort_unstable();
    parents.iter().any(|parent| parent.link.is_some()).then(|| crc32fast::hash(lines.concat().as_bytes()))
}

/// What to tell the user if the [`parents`] of `table` may be incomplete.
pub(super) async fn unseen(connection: &mut Connection, table: &Name) -> Result<Option<String>> {
    let mut hidden: Vec<Name> = Vec::new();
    for parent in parents(connection, table).await? {
        if !hidden.contains(&parent.name) && is_hidden(connection, &parent.name).await? {
            hidden.push(parent.name);
        }
    }
    if hidden.is_empty() {
        return Ok(None);
    }
    let account = account(connection).await?;
    Ok(Some(advice(table, &hidden, &account)))
}

/// `information_schema` leaves out in silence what the user may not see.
async fn is_hidden(connection: &mut Connection, table: &Name) -> Result<bool> {
    // The first needs a privilege on the whole table, and the second one that shows columns.
    for statement in ["SHOW CREATE TABLE", "SHOW COLUMNS FROM"] {
        match connection.rows(format!("{statement} {table}")).await {
            Ok(rows) if rows.is_empty() => return Ok(true),
            Err(error) if error.kind == ErrorKind::Invalid => return Ok(true),
            // With `foreign_key_checks = 0`, a key can outlive its parent.
            Err(error) if error.kind != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(false)
}

fn advice(table: &Name, hidden: &[Name], account: &str) -> String {
    let grants: Vec<String> = hidden.iter().map(|parent| format!("GRANT SELECT ON {parent} TO {account};")).collect();
    format!(
        "changes cascade to {table} through tables whose foreign keys the user cannot see, and this server does not \
         log cascades; use `refresh_mode: full`, or run: {}",
        grants.join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_integers_and_binary_strings_compare_bytes() {
        assert!(["int", "bigint unsigned", "tinyint(1)", "binary(16)", "varbinary(9)"].into_iter().all(compares_bytes));
        assert!(!["char(36)", "varchar(9)", "double", "enum('a')", "timestamp"].into_iter().any(compares_bytes));
    }

    #[test]
    fn the_hash_has_the_rules_but_not_their_order() {
        let parent = |table: &str, sets_null: Option<bool>| Parent {
            name: Name { database: "d".to_owned(), table: table.to_owned() },
            on_delete: true,
            on_update: false,
            column: Some(0),
            link: sets_null.map(|sets_null| Link { column: "c".to_owned(), sets_null }),
        };
        let both = hash(&[parent("a", Some(false)), parent("b", None)]);
        assert_eq!(both, Some(2_507_396_332));
        assert_eq!(both, hash(&[parent("b", None), parent("a", Some(false))]));
        assert_ne!(both, hash(&[parent("a", Some(true)), parent("b", None)]));
        assert_eq!(hash(&[parent("b", None)]), None);
    }

    #[test]
    fn the_advice_has_a_grant_for_each_hidden_parent() {
        let name = |database: &str, table: &str| Name { database: database.to_owned(), table: table.to_owned() };
        let text = advice(&name("d", "c"), &[name("d", "b"), name("o", "a`")], "`u`@`%`");
        let grants = "GRANT SELECT ON `d`.`b` TO `u`@`%`; GRANT SELECT ON `o`.`a``` TO `u`@`%`;";
        assert!(text.contains("cascade to `d`.`c`") && text.ends_with(grants), "{text}");
    }
}
