//! What the client has done to its session, which ends with the connection.
use ancho_core::sql_text::{Group, Kind, Verb, significant};

#[derive(Debug, Clone, Default)]
pub(super) struct Session {
    /// The statements that give a new session the same settings, in order.
    pub(super) settings: Vec<String>,
    pub(super) has_temporary_tables: bool,
}

impl Session {
    /// Takes note of a statement that has succeeded.
    pub(super) fn record(&mut self, sql: &str) {
        let words = significant(sql).filter(|token| token.kind == Kind::Word);
        let words: Vec<String> = words.take(8).map(|token| token.text.to_ascii_uppercase()).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words.as_slice() {
            ["RESET", "ALL"] => {
                self.settings.retain(|earlier| matches!(Verb::of(earlier), Verb::Prepare | Verb::Deallocate))
            }
            ["DISCARD", "ALL"] => *self = Self::default(),
            ["PREPARE" | "DEALLOCATE", ..] => self.settings.push(sql.to_owned()),
            _ if Verb::of(sql).group() == Group::Setting => {
                self.settings.retain(|earlier| earlier != sql);
                self.settings.push(sql.to_owned());
            }
            ["CREATE", rest @ ..] => {
                let mut kind = rest.iter().take_while(|word| !["TABLE", "VIEW", "SCHEMA", "USER"].contains(*word));
                self.has_temporary_tables |=
                    kind.any(|word| matches!(*word, "TEMP" | "TEMPORARY")) || rest.contains(&"PG_TEMP");
            }
            _ => {}
        }
    }

    /// Whether any new session would do as well.
    pub(super) fn is_empty(&self) -> bool {
        self.settings.is_empty() && !self.has_temporary_tables
    }
}

/// Whether a statement sets a mode of the open transaction, which ends with that.
pub(super) fn sets_transaction(sql: &str) -> bool {
    let name = significant(sql).filter(|token| token.kind == Kind::Word).nth(1);
    name.is_some_and(|name| {
        ["local", "transaction", "transaction_isolation", "transaction_read_only"].into_iter().any(|word| name.is(word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(statements: &[&str]) -> Session {
        let mut session = Session::default();
        for sql in statements {
            session.record(sql);
        }
        session
    }

    #[test]
    fn settings_are_kept_in_the_order_of_their_last_use() {
        let session = after(&["use a", "/* c */ SET timezone = 'UTC'", "update t set v = 1", "use b", "use a"]);
        assert_eq!(session.settings, ["/* c */ SET timezone = 'UTC'", "use b", "use a"]);
        assert!(after(&["use a", "reset all", "create table temp (temporary int)"]).is_empty());
    }

    #[test]
    fn temporary_tables_are_noticed() {
        for sql in ["create temp table t (k int)", "CREATE OR REPLACE TEMPORARY VIEW v", "create table pg_temp.t"] {
            assert!(after(&[sql, "reset all"]).has_temporary_tables, "{sql}");
        }
    }
}
