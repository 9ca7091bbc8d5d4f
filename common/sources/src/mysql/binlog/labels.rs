//! The labels of an `ENUM` or `SET`. The log has only their numbers, and the catalog shows emoji as `?` and garbles bytes.
use ancho_core::error::Result;
use mysql_async::Row;

use super::statement::Name;
use crate::mysql::{connection::Connection, quote, types::MysqlType};

/// Before MySQL 9.6, a label that the catalog may have garbled is known only if a row has it.
pub(super) async fn read(
    connection: &mut Connection,
    table: &Name,
    column: &str,
    declared: &str,
    mysql_type: &MysqlType,
    is_binary: bool,
) -> Result<Vec<Option<Vec<u8>>>> {
    let (listed, is_set) = (listed(declared), declared.starts_with("set"));
    let (column, selected) = (quote::identifier(column), mysql_type.select("label"));
    let is_exact = |label: &[u8]| !is_binary && !label.contains(&b'?');
    if !listed.iter().all(|label| is_exact(label)) && connection.conn()?.server_version() >= (9, 6, 0) {
        // A recursive query converts numbers to its column's type. In MySQL 8 that type is a plain string.
        let (number, count) = (if is_set { "1 << n" } else { "n + 1" }, listed.len());
        let sql = format!(
            "WITH RECURSIVE labels (n, label) AS (SELECT 0, t.{column} FROM (SELECT 1) one LEFT JOIN {table} t ON FALSE \
             UNION ALL SELECT n + 1, {number} FROM labels WHERE n < {count}) \
             SELECT /*+ SET_VAR(cte_max_recursion_depth = 70000) */ {selected} FROM labels WHERE n > 0 ORDER BY n"
        );
        return Ok(connection.rows(sql).await?.iter().map(bytes).collect());
    }
    let mut labels = Vec::new();
    for (at, label) in listed.into_iter().enumerate() {
        if is_exact(&label) {
            labels.push(Some(label));
            continue;
        }
        let (member, has_it) = match is_set {
            true => (
                format!(
                    "SUBSTRING_INDEX(SUBSTRING_INDEX({column}, ',', -BIT_COUNT(CAST({column} AS UNSIGNED) >> {at})), ',', 1)"
                ),
                format!("(CAST({column} AS UNSIGNED) >> {at}) & 1"),
            ),
            false => (column.clone(), format!("{column} = {}", at + 1)),
        };
        let sql = format!("SELECT {selected} FROM (SELECT {member} AS label FROM {table} WHERE {has_it} LIMIT 1) one");
        let rows = connection.rows(sql).await?;
        labels.push(rows.first().and_then(bytes));
    }
    Ok(labels)
}

fn bytes(row: &Row) -> Option<Vec<u8>> {
    row.get_opt::<Vec<u8>, usize>(0)?.ok()
}

/// The strings in a type such as `enum('a','b''s')`.
pub(super) fn listed(declared: &str) -> Vec<Vec<u8>> {
    let (mut labels, mut bytes) = (Vec::new(), declared.bytes().peekable());
    while bytes.any(|byte| byte == b'\'') {
        let mut label = Vec::new();
        while let Some(byte) = bytes.next() {
            label.push(match byte {
                b'\'' if bytes.next_if_eq(&b'\'').is_none() => break,
                b'\\' => match bytes.next() {
                    Some(b'0') => 0,
                    Some(b'n') => b'\n',
                    Some(b'r') => b'\r',
                    other => other.unwrap_or(byte),
                },
                _ => byte,
            });
        }
        labels.push(label);
    }
    labels
}
