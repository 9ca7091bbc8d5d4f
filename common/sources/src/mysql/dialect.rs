//! Comparisons that MySQL evaluates as Ancho does, or that keep more rows.
//!
//! A constant always has the column's own type and precision, so that the server neither casts the column nor rounds
//! the constant for an index. Floats are left out: the server does both to them.
use ancho_core::source::remote::mysql::ZeroDates;
use chrono::{NaiveDateTime, NaiveTime, SubsecRound};

use super::{
    catalog::Column,
    quote,
    types::{Charset, MysqlType},
};
use crate::sql::{Comparison, Condition, Dialect, Value};

/// The digits of the largest `BIGINT UNSIGNED`.
const INTEGER_DIGITS: u8 = 20;

pub(super) struct MysqlDialect<'a> {
    pub(super) columns: &'a [Column],
    pub(super) zero_dates: ZeroDates,
}

impl MysqlDialect<'_> {
    fn find(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }
}

impl Dialect for MysqlDialect<'_> {
    fn column(&self, name: &str) -> Option<String> {
        let (column, name) = (self.find(name)?, quote::identifier(name));
        let has_date = matches!(column.mysql_type, MysqlType::Date | MysqlType::DateTime(_) | MysqlType::Timestamp(_));
        let has_odd_values = matches!(
            column.mysql_type,
            MysqlType::Time | MysqlType::Text(Charset::Legacy) | MysqlType::Label(Charset::Legacy)
        );
        match self.zero_dates {
            ZeroDates::Null if has_date || has_odd_values => None,
            // On a bare NOT NULL column, `IS NULL` matches the zero date.
            ZeroDates::Error if has_date && !column.nullable => Some(format!("COALESCE({name})")),
            _ => Some(name),
        }
    }

    fn compare(&self, name: &str, comparison: Comparison, values: &[Value<'_>]) -> Option<Condition> {
        let mysql_type = &self.find(name)?.mysql_type;
        let numbers = |digits: u8, scale: u8| {
            let literals: Option<Vec<String>> = values.iter().map(|value| number(value, digits, scale)).collect();
            Some(Condition::exact(comparison.sql(&mysql_type.select(name), &literals?)))
        };
        match mysql_type {
            MysqlType::Integer(_) | MysqlType::Bit | MysqlType::Year => numbers(INTEGER_DIGITS, 0),
            MysqlType::Decimal { precision, scale } => numbers(precision - scale, *scale),
            MysqlType::Text(charset) => texts(name, *charset, true, comparison, values),
            MysqlType::Label(charset) => texts(name, *charset, false, comparison, values),
            MysqlType::Date | MysqlType::DateTime(_) | MysqlType::Timestamp(_) => {
                times(name, mysql_type, comparison, values)
            }
            MysqlType::Float | MysqlType::Double | MysqlType::Binary | MysqlType::Hex | MysqlType::Time => None,
        }
    }
}

/// The literal, if it has at most `digits` before the point and `scale` after it.
fn number(value: &Value<'_>, digits: u8, scale: u8) -> Option<String> {
    let Value::Number(text) = value else { return None };
    let (whole, fraction) = text.split_once('.').unwrap_or((text.as_str(), ""));
    let fraction = fraction.trim_end_matches('0');
    let fits =
        whole.trim_start_matches(['-', '0']).len() <= usize::from(digits) && fraction.len() <= usize::from(scale);
    fits.then(|| if fraction.is_empty() { whole.to_owned() } else { format!("{whole}.{fraction}") })
}

/// `collated` is false for types that would convert a text before comparing: an `ENUM` may take '1' for its first label.
fn texts(
    name: &str,
    charset: Charset,
    collated: bool,
    comparison: Comparison,
    values: &[Value<'_>],
) -> Option<Condition> {
    let (name, mut literals, mut ascii) = (quote::identifier(name), Vec::new(), true);
    for value in values {
        let Value::Text(text) = value else { return None };
        ascii &= text.is_ascii();
        literals.push(quote::text(text));
    }
    // Equal texts are equal in every collation, and this form can use an index. A character that the column's
    // character set lacks would be an error.
    let convertible = charset == Charset::Utf8mb4 || (charset == Charset::Subset && ascii);
    if comparison == Comparison::Eq && collated && convertible {
        return Some(Condition::superset(comparison.sql(&name, &literals)));
    }
    let sql = comparison.sql(&quote::utf8_bytes(&name), &literals);
    Some(if charset == Charset::Legacy { Condition::superset(sql) } else { Condition::exact(sql) })
}

/// Never exact, since the server also compares zero dates.
fn times(name: &str, mysql_type: &MysqlType, mut comparison: Comparison, values: &[Value<'_>]) -> Option<Condition> {
    let mut literals = Vec::new();
    for value in values {
        let time = match value {
            Value::Date(date) => date.and_time(NaiveTime::MIN),
            Value::Timestamp(time) => *time,
            _ => return None,
        };
        let floor = match mysql_type {
            MysqlType::Timestamp(_) if !is_timestamp(time) => return None,
            MysqlType::DateTime(digits) | MysqlType::Timestamp(digits) => time.trunc_subsecs(u16::from(*digits)),
            _ => time.date().and_time(NaiveTime::MIN),
        };
        // No stored value lies between the two.
        if floor != time {
            if !comparison.is_ordering() {
                return None;
            }
            let below = matches!(comparison, Comparison::Lt | Comparison::LtEq);
            comparison = if below { Comparison::LtEq } else { Comparison::Gt };
        }
        let is_date = *mysql_type == MysqlType::Date;
        literals.push(if is_date { format!("DATE '{}'", floor.date()) } else { format!("TIMESTAMP '{floor}'") });
    }
    Some(Condition::superset(comparison.sql(&quote::identifier(name), &literals)))
}

/// Whether a `TIMESTAMP` column can hold it.
fn is_timestamp(time: NaiveDateTime) -> bool {
    (1..=i64::from(i32::MAX)).contains(&time.and_utc().timestamp())
}

#[cfg(test)]
mod tests {
    use chrono::NaiveDate;

    use super::*;

    fn compared(declared: &str, comparison: Comparison, value: Value<'_>) -> Option<Condition> {
        let mysql_type = MysqlType::parse(declared, Some("latin1_swedish_ci")).unwrap();
        let columns = [Column { name: "a`b".to_owned(), mysql_type, nullable: true }];
        MysqlDialect { columns: &columns, zero_dates: ZeroDates::Error }.compare("a`b", comparison, &[value])
    }

    fn exact(sql: &str) -> Option<Condition> {
        Some(Condition::exact(sql.to_owned()))
    }

    fn superset(sql: &str) -> Option<Condition> {
        Some(Condition::superset(sql.to_owned()))
    }

    #[test]
    fn a_number_must_fit_the_column() {
        let below = |declared, digits: &str| compared(declared, Comparison::Lt, Value::Number(digits.to_owned()));
        assert_eq!(below("decimal(2,2)", "-0.0500"), exact("`a``b` < -0.05"));
        assert_eq!(below("decimal(2,2)", "0.005"), None);
        assert_eq!(below("decimal(2,2)", "1"), None);
        assert_eq!(below("year", "20.0"), exact("CAST(`a``b` AS UNSIGNED) < 20"));
        assert_eq!(below("text", "1"), None);
    }

    #[test]
    fn only_equality_uses_the_collation() {
        let bytes = "CAST(CONVERT(`a``b` USING utf8mb4) AS BINARY)";
        assert_eq!(compared("text", Comparison::Eq, Value::Text("'\\")), superset("`a``b` = _utf8mb4 X'275c'"));
        assert_eq!(compared("text", Comparison::Eq, Value::Text("ž")), exact(&format!("{bytes} = _utf8mb4 X'c5be'")));
        assert_eq!(compared("text", Comparison::NotEq, Value::Text("a")), exact(&format!("{bytes} <> 'a'")));
        assert_eq!(compared("enum('a')", Comparison::Eq, Value::Text("1")), exact(&format!("{bytes} = '1'")));
    }

    #[test]
    fn a_time_is_cut_to_the_precision_of_the_column() {
        let time = |year| {
            Value::Timestamp(NaiveDate::from_ymd_opt(year, 1, 2).unwrap().and_hms_milli_opt(3, 4, 5, 678).unwrap())
        };
        assert_eq!(compared("date", Comparison::Lt, time(2026)), superset("`a``b` <= DATE '2026-01-02'"));
        let after = superset("`a``b` > TIMESTAMP '2026-01-02 03:04:05.600'");
        assert_eq!(compared("datetime(1)", Comparison::GtEq, time(2026)), after);
        assert_eq!(compared("datetime", Comparison::NotEq, time(2026)), None);
        assert_eq!(compared("timestamp(6)", Comparison::Lt, time(2040)), None);
    }
}
