//! The reader of the SQL corpus, and its rules for comparing results.
use ancho_core::error::Error;
use ancho_integration::{
    Answer, Failure, run,
    slt::{self, Case, Expected, Script},
};
use datafusion::prelude::SessionContext;

const TEXT: &str = "\
# repeat: belongs to no record

statement ok
CREATE TABLE a (id INT)

statement ok
CREATE TABLE b (id INT)

statement ok
CREATE TABLE c (id INT)

statement count 1
INSERT INTO b SELECT * FROM a

skipif ancho
subtest for_oracles
statement ok
DELETE FROM b

# A comment.
subtest S01_one
# repeat: 3
# columns: id int32 | s string
query IT nosort
SELECT id,
  s FROM b
----
1\tNULL
2\t\"\"

onlyif ancho
statement ok
DELETE FROM b

subtest two
query error by zero
SELECT 1 / 0 FROM c
";

fn case(text: &str) -> Case {
    Script::parse("x.slt", text).unwrap().cases.remove(0)
}

#[test]
fn records_are_read() {
    let script = Script::parse("sample.slt", TEXT).unwrap();
    let [_, _, _, insert, one, delete, two] = script.cases.as_slice() else { panic!("{:?}", script.cases) };
    assert!(insert.expected == Expected::Count(1) && !insert.is_query && insert.repeat == 1);
    assert!(one.is_core() && one.is_query && one.repeat == 3);
    assert_eq!(one.place, "sample.slt:24");
    assert_eq!(one.sql, "SELECT id,\n  s FROM b");
    assert_eq!(one.columns.as_deref(), Some("id int32 | s string"));
    let Expected::Rows { result, ordered: true } = &one.expected else { panic!("{one:?}") };
    assert_eq!(result.rows, [["1", "NULL"], ["2", "\"\""]]);
    assert!(delete.name.is_empty() && delete.expected == Expected::Success);
    assert!(!two.is_core() && matches!(two.expected, Expected::Error(_)));
}

#[test]
fn a_selected_query_brings_the_earlier_statements_on_its_tables() {
    let script = Script::parse("sample.slt", TEXT).unwrap();
    let chosen: Vec<&str> = script.select(Case::is_core).into_iter().map(|case| case.sql.as_str()).collect();
    let loads = ["CREATE TABLE a (id INT)", "CREATE TABLE b (id INT)", "INSERT INTO b SELECT * FROM a"];
    assert_eq!(chosen, [loads.as_slice(), ["SELECT id,\n  s FROM b"].as_slice()].concat());
    assert!(script.select(|_| false).is_empty());
}

#[test]
fn broken_records_are_refused() {
    for (text, message) in [
        ("SELECT 1", "invalid line"),
        ("query I\nSELECT 1\n----\n1", "rowsort"),
        ("query X rowsort\nSELECT 1", "invalid type"),
        ("query II rowsort\nSELECT 1, 2\n----\n1 2", "2 cells"),
        ("# repeat: 0\nquery I rowsort\nSELECT 1", "at least 1"),
        ("statement ok retry 3 backoff 1s\nSELECT 1", "not supported"),
        ("halt", "not supported"),
    ] {
        let error = format!("{:#}", Script::parse("x.slt", text).unwrap_err());
        assert!(error.contains("x.slt") && error.contains(message), "{text:?}: {error}");
    }
}

#[test]
fn values_are_compared_strictly() {
    // The header, the stored rows, what makes the answer, and whether they agree.
    let cases = [
        ("T rowsort", "NULL", "SELECT 'NULL'", false),
        ("T rowsort", "\"NULL\"", "SELECT 'NULL'", true),
        ("T rowsort", "a", "SELECT 'a '", false),
        ("TT rowsort", "\"\"\t\"a\\tb\"", "SELECT '', 'a' || chr(9) || 'b'", true),
        ("I rowsort", "1", "SELECT '1'", false),
        ("I rowsort", "9007199254740993", "SELECT 9007199254740992", false),
        ("D rowsort", "100.0", "SELECT 100", true),
        ("D rowsort", "100.0", "SELECT 1", false),
        ("R rowsort", "1.0000000001", "SELECT 1e0", true),
        ("R rowsort", "1.00000001", "SELECT 1e0", false),
        ("R rowsort", "inf", "SELECT 1e300", false),
        ("R rowsort", "1.4", "SELECT 1", false),
        ("R rowsort", "0.6666666666666666", "SELECT CAST('0.667' AS DECIMAL(4,3))", true),
        ("R rowsort", "0.6666666666666666", "SELECT CAST('0.666' AS DECIMAL(4,3))", false),
        ("P rowsort", "2024-02-29T00:00:00", "SELECT DATE '2024-02-29'", true),
        ("P rowsort", "2024-02-29T00:00:00Z", "SELECT TIMESTAMP '2024-02-29 00:00:00'", false),
        ("? rowsort", "P14M2DT-3.5S", "SELECT INTERVAL '14 months 2 days -3.5 seconds'", true),
        ("? rowsort", "{\"a\", [1.5, NULL]}", "SELECT named_struct('s', 'a', 'l', make_array(1.5e0, NULL))", true),
        ("I rowsort", "1\n2", "VALUES (2), (1)", true),
        ("I nosort", "1\n2", "VALUES (2), (1)", false),
        ("I nosort", "1", "VALUES (1), (1)", false),
        ("I rowsort", "1\n1\n2", "VALUES (1), (2), (2)", false),
    ];
    run(async move {
        let context = SessionContext::new();
        for (header, rows, sql, agree) in cases {
            let batches = context.sql(sql).await?.collect().await?;
            let answer = Ok(Answer { schema: batches[0].schema(), batches });
            let mut case = case(&format!("query {header}\n{sql}\n----\n{rows}"));
            let checked = slt::check_query(&case, &answer);
            assert_eq!(checked.is_ok(), agree, "{sql} against {rows}: {checked:?}");
            case.columns = Some("other int8".to_owned());
            assert!(slt::check_query(&case, &answer).is_err(), "{sql}");
        }
        Ok(())
    });
}

#[test]
fn only_a_matching_refusal_of_the_server_is_an_expected_error() {
    let refused = case("statement error by zero\nSELECT 1 / 0");
    let accepts = |error, from_server| slt::check_statement(&refused, &Err(Failure { error, from_server })).is_ok();
    assert!(accepts(Error::invalid("division by zero"), true));
    assert!(!accepts(Error::invalid("no such table"), true));
    assert!(!accepts(Error::invalid("division by zero"), false));
    assert!(!accepts(Error::unavailable("division by zero"), true));
    assert!(slt::check_statement(&refused, &Ok(0)).is_err());
    let counted = case("statement count 2\nDELETE FROM t");
    assert!(slt::check_statement(&counted, &Ok(2)).is_ok() && slt::check_statement(&counted, &Ok(3)).is_err());
}

#[test]
fn the_corpus_is_well_formed() {
    let scripts = slt::load(&slt::dir()).unwrap();
    let queries: Vec<&Case> = scripts.iter().flat_map(|script| &script.cases).filter(|case| case.is_query).collect();
    let core = queries.iter().filter(|case| case.is_core()).count();
    assert!(core >= 400 && queries.len() >= 1900, "{core} core cases: has a part of the corpus been lost?");
    for query in queries {
        assert!(!query.name.is_empty(), "{}: the query has no `subtest` line", query.place);
    }
}
