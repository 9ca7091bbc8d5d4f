//! The statements of a transaction that took effect immediately, which its rollback names.
use ancho_core::{error::ErrorKind, sql_text::Scanner};
use ancho_sql::redact::redacted;

const MAX_LISTED: usize = 12;
const MAX_CHARACTERS: usize = 120;

#[derive(Debug, Default)]
pub(super) struct Applied {
    /// The start of each statement, and whether it drops tables.
    listed: Vec<(String, bool)>,
    unlisted: usize,
}

/// The start of a statement, without comments and secrets.
#[derive(Debug)]
pub(super) struct Summary {
    text: String,
    drops_tables: bool,
}

impl Summary {
    /// `None` if the statement failed without effect.
    pub(super) fn of(sql: &str, failure: Option<ErrorKind>) -> Option<Self> {
        let start = start_of(&redacted(sql));
        let upper = start.to_ascii_uppercase();
        let drops_tables =
            ["DROP TABLE", "DROP SCHEMA", "CREATE OR REPLACE TABLE"].iter().any(|s| upper.starts_with(s));
        // Several tables are dropped one by one.
        let has_steps = upper.starts_with("DROP TABLE") && upper.contains(',');
        let remark = match failure {
            None => "",
            Some(ErrorKind::Unknown) => " (its outcome is unknown)",
            Some(kind) if has_steps && kind != ErrorKind::PermissionDenied && kind != ErrorKind::Unsupported => {
                " (it failed, but may have dropped some)"
            }
            Some(_) => return None,
        };
        Some(Self { text: start + remark, drops_tables })
    }
}

fn start_of(sql: &str) -> String {
    let mut start = String::new();
    for token in Scanner::DEFAULT.tokens(sql) {
        if ["(", ";", "as"].iter().any(|end| token.text.eq_ignore_ascii_case(end)) {
            break;
        }
        if !token.is_blank() {
            start.push_str(token.text);
            if start.chars().nth(MAX_CHARACTERS).is_some() {
                return start.chars().take(MAX_CHARACTERS).chain("...".chars()).collect();
            }
        } else if !start.is_empty() && !start.ends_with(' ') {
            start.push(' ');
        }
    }
    start.trim_end().to_owned()
}

impl Applied {
    pub(super) fn push(&mut self, Summary { text, drops_tables }: Summary) {
        self.listed.push((text, drops_tables));
        if self.listed.len() > MAX_LISTED {
            // Dropped tables matter most.
            let least = self.listed.iter().rposition(|(_, drops)| !drops).unwrap_or(MAX_LISTED);
            self.listed.remove(least);
            self.unlisted += 1;
        }
    }

    pub(super) fn notice(&self) -> String {
        let listed: Vec<&str> = self.listed.iter().map(|(text, _)| text.as_str()).collect();
        let mut notice =
            format!("these statements took effect immediately and are not rolled back: {}", listed.join("; "));
        if self.unlisted > 0 {
            notice += &format!("; and {} more", self.unlisted);
        }
        if self.listed.iter().any(|(_, drops)| *drops) {
            notice += ". UNDROP TABLE restores a dropped or replaced table within its retention period";
        }
        notice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_no_secret_comment_or_query() {
        for (sql, expected) in [
            ("/* a /* b */ ' */ CREATE USER ann PASSWORD 'hunter2'", "CREATE USER ann PASSWORD '***'"),
            ("-- a\ncreate/**/table\n  \"a (b\" as select 1", "create table \"a (b\""),
        ] {
            assert_eq!(Summary::of(sql, None).unwrap().text, expected);
        }
        assert!(Summary::of("DROP TABLE t", Some(ErrorKind::NotFound)).is_none());
    }

    #[test]
    fn a_drop_is_named_among_any_number_of_statements() {
        let mut applied = Applied::default();
        let long = format!("CREATE SCHEMA {}", "s".repeat(500));
        for number in 0..100 {
            applied.push(Summary::of(if number == 50 { "drop table t" } else { &long }, None).unwrap());
        }
        let notice = applied.notice();
        assert!(notice.contains("drop table t; and 88 more. UNDROP TABLE") && notice.len() < 2000, "{notice}");
    }
}
