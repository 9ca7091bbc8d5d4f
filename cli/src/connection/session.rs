//! What the client has done to its session, which ends with the connection.
use ancho_core::sql_text::{Group, Kind, Verb, significant};

#[derive(Debug, Clone, Default)]
pub(super) struct Session {
    /// The statements that give a new session the same settings, in order.
    pub(super) settings: Vec<String>,
    has_temporary_tables: bool,
    /// A query has called a function that changes the session, and cannot be repeated.
    has_effects: bool,
    /// The settings at the begin of the open transaction, and at each of its savepoints, with their names.
    saved: Vec<(String, Vec<String>)>,
}

impl Session {
    /// Takes note of a statement that has succeeded.
    pub(super) fn record(&mut self, sql: &str) {
        let words = significant(sql).filter(|token| token.kind == Kind::Word);
        let words: Vec<String> = words.take(8).map(|token| token.text.to_ascii_uppercase()).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words.as_slice() {
            ["RESET", "ALL"] => self.settings.retain(|earlier| is_about_prepared(earlier)),
            ["SAVEPOINT", ..] => self.saved.push((savepoint(sql), self.settings.clone())),
            [verb @ ("RELEASE" | "ROLLBACK"), ..] => {
                let name = savepoint(sql);
                match self.saved.iter().rposition(|(saved, _)| *saved == name) {
                    Some(at) if *verb == "RELEASE" => self.saved.truncate(at),
                    Some(at) => self.roll_back_to(at),
                    None => {}
                }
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
            ["SELECT" | "WITH", ..] => {
                let locks = [
                    "pg_advisory_lock",
                    "pg_advisory_lock_shared",
                    "pg_try_advisory_lock",
                    "pg_try_advisory_lock_shared",
                ];
                self.has_effects |=
                    significant(sql).any(|token| token.is("set_config") || locks.iter().any(|name| token.is(name)));
            }
            _ => {}
        }
    }

    /// What no other connection can have.
    pub(super) fn unrestorable(&self) -> Vec<String> {
        let all = [
            (self.has_temporary_tables, "its temporary tables"),
            (self.has_effects, "its advisory locks or the values of set_config"),
        ];
        all.into_iter().filter(|(has, _)| *has).map(|(_, what)| what.to_owned()).collect()
    }

    pub(super) fn begin(&mut self) {
        self.saved = vec![(String::new(), self.settings.clone())];
    }

    /// Ends a transaction. Its settings last only if it is committed.
    pub(super) fn end(&mut self, is_committed: bool) {
        if !is_committed {
            self.roll_back_to(0);
        }
        self.saved.clear();
    }

    fn roll_back_to(&mut self, at: usize) {
        self.saved.truncate(at + 1);
        let Some((_, saved)) = self.saved.get(at) else { return };
        self.settings.retain(|sql| is_about_prepared(sql));
        self.settings.splice(..0, saved.iter().filter(|sql| !is_about_prepared(sql)).cloned());
    }

    /// The settings without those of the open transaction, which another session would not undo at its rollback.
    pub(super) fn committed_settings(&self) -> Vec<String> {
        let mut committed = self.clone();
        committed.end(false);
        committed.settings
    }

    /// Takes over the open transaction of the session that this one replaces. Returns whether it had changed settings.
    pub(super) fn resume(&mut self, former: &Self) -> bool {
        self.saved = former.saved.iter().map(|(name, _)| (name.clone(), self.settings.clone())).collect();
        let committed = former.committed_settings();
        let is_setting = |sql: &&String| !is_about_prepared(sql);
        !former.settings.iter().filter(is_setting).eq(committed.iter().filter(is_setting))
    }

    /// Whether any new session would do as well.
    pub(super) fn is_empty(&self) -> bool {
        self.settings.is_empty() && self.unrestorable().is_empty()
    }
}

/// Prepared statements outlast `RESET ALL` and a rollback.
fn is_about_prepared(sql: &str) -> bool {
    matches!(Verb::of(sql), Verb::Prepare | Verb::Deallocate)
}

/// The savepoint that a statement ends with.
fn savepoint(sql: &str) -> String {
    let name = significant(sql).filter(|token| !token.is(";")).last().map_or("", |token| token.text);
    if name.starts_with('"') { name.trim_matches('"').to_owned() } else { name.to_lowercase() }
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
    fn settings_that_were_rolled_back_are_not_restored() {
        let mut session = after(&["use a"]);
        session.begin();
        for sql in ["use b", "SAVEPOINT S", "use c", "prepare p as select 1", "rollback to \"s\";"] {
            session.record(sql);
        }
        assert_eq!(session.settings, ["use a", "use b", "prepare p as select 1"]);
        session.end(false);
        assert_eq!(session.settings, ["use a", "prepare p as select 1"]);
    }

    #[test]
    fn a_rollback_after_a_reconnect_leaves_no_setting_of_its_transaction() {
        let (mut former, mut new) = (after(&["use a"]), after(&["use a"]));
        former.begin();
        assert!(!new.resume(&former));
        former.record("use b");
        assert_eq!(former.committed_settings(), ["use a"]);
        assert!(new.resume(&former));
        new.record("use c");
        new.end(false);
        assert_eq!(new.settings, ["use a"]);
    }

    #[test]
    fn functions_that_change_the_session_are_noticed() {
        for sql in ["select set_config('search_path', 's', false)", "SELECT PG_ADVISORY_LOCK(1)"] {
            assert_eq!(after(&[sql]).unrestorable().len(), 1, "{sql}");
        }
        assert!(after(&["select pg_advisory_xact_lock(1), 'set_config'"]).is_empty());
    }

    #[test]
    fn temporary_tables_are_noticed() {
        for sql in ["create temp table t (k int)", "CREATE OR REPLACE TEMPORARY VIEW v", "create table pg_temp.t"] {
            assert!(after(&[sql, "reset all"]).has_temporary_tables, "{sql}");
        }
    }
}
