//! The server's settings, and how far its log reaches.
use std::collections::HashMap;

use ancho_core::error::{ErrorKind, Result};

use super::gtid::GtidSet;
use crate::{
    discovery::Obstacle,
    mysql::{
        connection::{Connection, text_at},
        quote,
    },
};

const ENABLE_GTIDS: &str = "SET PERSIST enforce_gtid_consistency = ON; SET PERSIST gtid_mode = OFF_PERMISSIVE; \
    SET PERSIST gtid_mode = ON_PERMISSIVE; SET PERSIST gtid_mode = ON;";
/// Each variable with the value that it needs, and how to set that.
const REQUIRED: [(&str, &str, &str); 5] = [
    ("log_bin", "ON", "restart the server with --log-bin"),
    ("gtid_mode", "ON", ENABLE_GTIDS),
    ("binlog_format", "ROW", "SET PERSIST binlog_format = ROW;"),
    ("binlog_row_image", "FULL", "SET PERSIST binlog_row_image = FULL;"),
    ("log_replica_updates", "ON", "restart the server with --log-replica-updates"),
];

pub(super) struct Settings(HashMap<String, String>);

impl Settings {
    pub(super) async fn read(connection: &mut Connection) -> Result<Self> {
        // A generated key is in the log even if the catalog hides it.
        connection
            .rows("SET @ancho = NULL /*!80030 , show_gipk_in_create_table_and_information_schema = ON */".to_owned())
            .await?;
        let required = REQUIRED.map(|(name, ..)| quote::text(name)).join(", ");
        let sql = format!(
            "SHOW GLOBAL VARIABLES WHERE Variable_name IN \
             ({required}, 'version', 'lower_case_table_names', 'innodb_native_foreign_keys')"
        );
        let rows = connection.rows(sql).await?;
        Ok(Self(
            rows.iter().filter_map(|row| Some((text_at(row, 0)?.to_owned(), text_at(row, 1)?.to_owned()))).collect(),
        ))
    }

    /// Whether names of tables and databases are the same in every case.
    pub(super) fn ignores_case(&self) -> bool {
        self.get("lower_case_table_names") != "0"
    }

    /// Before MySQL 9.6, foreign keys change rows inside of InnoDB, where the log does not see it.
    pub(super) fn logs_cascades(&self) -> bool {
        self.get("innodb_native_foreign_keys") == "OFF"
    }

    fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

/// The value of `gtid_executed`, `gtid_purged` or `gtid_owned`.
pub(super) async fn gtids(connection: &mut Connection, variable: &str) -> Result<GtidSet> {
    let rows = connection.rows(format!("SELECT @@GLOBAL.{variable}")).await?;
    GtidSet::parse(rows.first().and_then(|row| text_at(row, 0)).unwrap_or_default())
}

/// What keeps the user from following `database`, or all of them.
pub(in crate::mysql) async fn obstacles(connection: &mut Connection, database: Option<&str>) -> Result<Vec<Obstacle>> {
    let (settings, number) = (Settings::read(connection).await?, connection.conn()?.server_version());
    let version = settings.get("version");
    if version.contains("MariaDB") || number < (8, 0, 26) {
        return Ok(vec![Obstacle::new(
            format!("the binary log of {version} is not supported, only that of MySQL 8.0.26 and newer"),
            "apply a spec that declares it with `refresh_mode: full` or `append`, or with `debezium:`",
        )]);
    }
    let mut found = Vec::new();
    for (name, needed, remedy) in REQUIRED {
        // A server that has dropped a variable always does what is needed.
        if let Some(value) = settings.0.get(name).filter(|value| *value != needed) {
            found.push(Obstacle::new(format!("{name} is {value}, and must be {needed}"), remedy));
        }
    }
    let status = if number < (8, 2, 0) { "SHOW MASTER STATUS" } else { "SHOW BINARY LOG STATUS" };
    // It needs the same privilege as reading the log.
    let replicas = connection.rows("SHOW REPLICAS".to_owned()).await;
    match replicas.and(connection.rows(status.to_owned()).await) {
        Ok(rows) => {
            let filter = |at: usize| rows.first().and_then(|row| text_at(row, at)).unwrap_or_default();
            let lists = |at: usize| filter(at).split(',').any(|name| Some(name) == database);
            if database.is_some() && if filter(2).is_empty() { lists(3) } else { !lists(2) } {
                found.push(Obstacle::new(
                    "the binary log leaves the database out",
                    "restart the server without --binlog-do-db and --binlog-ignore-db",
                ));
            }
        }
        Err(error) if error.kind == ErrorKind::Invalid => {
            let account = account(connection).await?;
            found.push(Obstacle::new(
                "the user may not read the binary log",
                format!("GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {account};"),
            ));
        }
        Err(error) => return Err(error),
    }
    Ok(found)
}

/// The user, as `GRANT` names it.
pub(super) async fn account(connection: &mut Connection) -> Result<String> {
    let rows = connection.rows("SELECT CURRENT_USER()".to_owned()).await?;
    let (user, host) = rows.first().and_then(|row| text_at(row, 0)?.rsplit_once('@')).unwrap_or_default();
    Ok(format!("{}@{}", quote::identifier(user), quote::identifier(host)))
}

/// At least the transactions that are in the log, or visible. They are both a little before they count as executed.
pub(super) async fn logged(connection: &mut Connection) -> Result<GtidSet> {
    let mut logged = gtids(connection, "gtid_owned").await?;
    logged.add(&gtids(connection, "gtid_executed").await?);
    Ok(logged)
}
