//! The tables whose changes reach a followed one through foreign keys, on a server that does not log the effect.
use ancho_common::error::Result;

use super::statement::Name;
use crate::mysql::{
    connection::{Connection, text_at},
    quote,
};

/// One referenced column.
pub(super) struct Parent {
    pub(super) name: Name,
    pub(super) on_delete: bool,
    pub(super) on_update: bool,
    /// `None` if the user cannot see it.
    pub(super) column: Option<usize>,
}

/// The parents of `table`, and theirs.
pub(super) async fn parents(connection: &mut Connection, table: &Name) -> Result<Vec<Parent>> {
    let (mut parents, mut children) = (Vec::<Parent>::new(), vec![table.clone()]);
    while let Some(child) = children.pop() {
        let (database, table) = (quote::text(&child.database), quote::text(&child.table));
        let sql = format!(
            "SELECT k.REFERENCED_TABLE_SCHEMA, k.REFERENCED_TABLE_NAME, r.DELETE_RULE, r.UPDATE_RULE, \
               (SELECT c.ORDINAL_POSITION - 1 FROM information_schema.COLUMNS c \
                WHERE c.TABLE_SCHEMA = k.REFERENCED_TABLE_SCHEMA AND c.TABLE_NAME = k.REFERENCED_TABLE_NAME \
                  AND c.COLUMN_NAME = k.REFERENCED_COLUMN_NAME) \
             FROM information_schema.KEY_COLUMN_USAGE k JOIN information_schema.REFERENTIAL_CONSTRAINTS r USING (CONSTRAINT_NAME) \
             WHERE k.TABLE_SCHEMA = {database} AND k.TABLE_NAME = {table} AND r.CONSTRAINT_SCHEMA = {database} AND r.TABLE_NAME = {table}"
        );
        for row in connection.rows(sql).await? {
            let [on_delete, on_update] = [2, 3].map(|at| !matches!(text_at(&row, at), Some("RESTRICT" | "NO ACTION")));
            let Some((database, table)) = text_at(&row, 0).zip(text_at(&row, 1)).filter(|_| on_delete || on_update)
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
                column: text_at(&row, 4).and_then(|at| at.parse().ok()),
            });
        }
    }
    Ok(parents)
}
