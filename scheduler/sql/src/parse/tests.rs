//! Long chains and deep nests are flattened while a query is parsed.
use super::parse_query;
use crate::limits::{admit_query, balanced};

fn admitted(sql: &str) -> String {
    let mut query = parse_query(sql).unwrap();
    admit_query(&mut query).unwrap();
    query.to_string()
}

fn joined(count: usize, term: &str, separator: &str) -> String {
    (0..count).map(|i| term.replace('@', &i.to_string())).collect::<Vec<_>>().join(separator)
}

#[test]
fn balancing_keeps_the_order() {
    let letters = "abcde".chars().map(String::from).collect();
    assert_eq!(balanced(letters, |left, right| format!("({left}{right})")).unwrap(), "(((ab)(cd))e)");
}

/// Unbalanced, they would be refused as too deep.
#[test]
fn long_chains_read_as_they_were_written() {
    for sql in [
        format!("SELECT {}", joined(2000, "a = @ AND b", " OR ")),
        format!("SELECT {}", joined(2000, "a <> @", " AND ")),
        joined(2000, "SELECT @", " UNION ALL "),
    ] {
        assert_eq!(parse_query(&sql).unwrap().to_string(), sql);
    }
}

#[test]
fn only_the_last_union_removes_duplicates() {
    let sql = format!("{} UNION ALL SELECT 1", joined(40, "SELECT @", " UNION "));
    let expected = format!("{} UNION SELECT 39 UNION ALL SELECT 1", joined(39, "SELECT @", " UNION ALL "));
    assert_eq!(parse_query(&sql).unwrap().to_string(), expected);
}

#[test]
fn other_operators_become_one_call() {
    let query = parse_query(&format!("SELECT {} > 0", joined(34, "a * @", " - "))).unwrap();
    let letters = format!("*{}", "-".repeat(33));
    let rest: Vec<String> = (1..34).map(|i| format!("a * {i}")).collect();
    assert_eq!(query.to_string(), format!("SELECT ancho_chain('{letters}', a, 0, {}) > 0", rest.join(", ")));
}

#[test]
fn aliases_stay_unless_they_are_nested_deeply() {
    let nested = |name: &str, depth| format!("SELECT {}a{}", format!("{name}(").repeat(depth), ", b)".repeat(depth));
    assert_eq!(admitted(&nested("ifnull", 8)), nested("ifnull", 8));
    assert_eq!(admitted(&nested("IFNULL", 30)), nested("nvl", 30));
}

#[test]
fn a_case_is_shielded_once() {
    let nested = (0..7).fold("a".to_owned(), |inner, _| format!("CASE WHEN b THEN abs({inner}) END"));
    let once = admitted(&format!("SELECT {nested}"));
    assert_eq!(once.matches("ancho_case(CASE WHEN ancho_never() THEN NULL").count(), 2);
    assert_eq!(admitted(&once), once);
}
