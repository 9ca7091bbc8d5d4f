//! CSV files as people publish them: what is detected, what is said about it, and that the advice works.
use ancho_connectors::file::Splits;
use ancho_core::{convert::type_name, source::SourceSpec};
use ancho_files::Columns;
use ancho_integration::run;
use anyhow::{Result, ensure};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use futures::TryStreamExt;

use super::case::{Case, case};

/// The table as `a BIGINT|b DATE / 1|NULL`, and the notes. After an error, no table and its message.
pub async fn load(bytes: &[u8], options: &[(&str, &str)]) -> (String, String) {
    read(bytes, options).await.unwrap_or_else(|error| (String::new(), error.to_string()))
}

async fn read(bytes: &[u8], options: &[(&str, &str)]) -> Result<(String, String)> {
    let file = tempfile::Builder::new().prefix("t").suffix(".csv").tempfile()?;
    std::fs::write(file.path(), bytes)?;
    let options = options.iter().map(|(name, value)| (format!("csv_{name}"), (*value).to_owned()));
    let source = SourceSpec::of(&format!("file://{}", file.path().display()), options)?;
    let columns = Columns::Inferred { declared: Vec::new(), stored: None };
    let (splits, notes) = Splits::open_with_notes(&source, std::slice::from_ref(&source.from), columns, &[]).await?;
    let fields =
        splits.schema.fields().iter().map(|field| format!("{} {}", field.name(), type_name(field.data_type())));
    let mut lines = vec![fields.collect::<Vec<_>>().join("|")];
    for split in splits.splits {
        for batch in split.read()?.try_collect::<Vec<_>>().await? {
            let format = FormatOptions::new().with_null("NULL");
            let columns = batch.columns().iter().map(|column| ArrayFormatter::try_new(column.as_ref(), &format));
            let columns = columns.collect::<Result<Vec<_>, _>>()?;
            for row in 0..batch.num_rows() {
                lines.push(columns.iter().map(|column| column.value(row).to_string()).collect::<Vec<_>>().join("|"));
            }
        }
    }
    Ok((lines.join(" / ").replace(" VARCHAR", ""), notes.join("\n")))
}

/// The file, its table, and part of the notes.
const DETECTED: &[(&str, &str, &str)] = &[
    ("k,x\na,\"1,200.50\"\nb,950.00", "k|x DOUBLE / a|1200.5 / b|950.0", "thousands"),
    ("x,y\n\"1,200\",\"1,000,000\"", "x BIGINT|y BIGINT / 1200|1000000", "thousands"),
    ("k;x\na;1.200\nb;0,5", "k|x DOUBLE / a|1200.0 / b|0.5", "decimal commas"),
    ("d,e\n9/30/2023,1/2/2024 9:05", "d DATE|e TIMESTAMP(0) / 2023-09-30|2024-01-02T09:05:00", "'%m/%d/%Y'"),
    ("d,e\n\"March 4, 2024\",9/30/23", "d DATE|e DATE / 2024-03-04|2023-09-30", "'%m/%d/%y'"),
    ("d\n2024年1月2日\n2024年11月3日", "d DATE / 2024-01-02 / 2024-11-03", "'%Y年%m月%d日'"),
    ("d\n9/30/2023\n30/9/2023", "d / 9/30/2023 / 30/9/2023", "no format reads all"),
    ("v,born\n1.2.10,9/30/55", "v|born / 1.2.10|9/30/55", "2055-09-30"),
    ("k,x,t\nNA,  90,09:30:00\nb,NA,", "k|x BIGINT|t TIME / NA|90|09:30:00 / b|NULL|NULL", "`x` has NULL"),
    ("zip\n80331\n01234", "zip / 80331 / 01234", "`01234` in line 3"),
    ("n\n5\n１２３", "n / 5 / １２３", "`１２３` in line 3; numbers and dates need the ASCII digits"),
    (
        "n\n\u{661}\u{662}\n\u{664}",
        "n / \u{661}\u{662} / \u{664}",
        "in line 2; numbers and dates need the ASCII digits",
    ),
    ("1,2.5\n2,3.5", "column_1 BIGINT|column_2 DOUBLE / 1|2.5 / 2|3.5", "line 1 is read as a row"),
    ("land,2023,2024\na,1,2", "land|2023 BIGINT|2024 BIGINT / a|1|2", ""),
    ("land,1/22/20\na,1", "land|1/22/20 BIGINT / a|1", ""),
    (",Sales,,\nshop,q1,q2,q3\na,1,2,3", "shop|q1 BIGINT|q2 BIGINT|q3 BIGINT / a|1|2|3", "skipped 1 line"),
    ("a,a\nx,y", "a|a_2 / x|y", "`a_2`"),
    ("ip;x\n10.100.200.254;0,5", "ip|x DOUBLE / 10.100.200.254|0.5", "`ip` stays text"),
    ("ip,rgb\n10.100.200.254,\"64,128,255\"", "ip|rgb / 10.100.200.254|64,128,255", "`rgb` stays text"),
    ("ids,v,w\n\"301,302,303\",2023.1.2,1.13.2000", "ids|v|w / 301,302,303|2023.1.2|1.13.2000", "`v` stays text"),
    ("d,x,y\n2023.01.02,\"301,302\",\"1,200.5\"", "d DATE|x BIGINT|y DOUBLE / 2023-01-02|301302|1200.5", ""),
    ("t,ratio\n10:10:10,10:26:60", "t TIME|ratio / 10:10:10|10:26:60", "`t` has times of day"),
    ("sex,0,1\nf,81,233", "", "may be the header or a row"),
    ("shop,202412,202501\na,1,2", "", "may be the header or a row"),
    ("1,2\n1,2\n3,4", "column_1 BIGINT|column_2 BIGINT / 1|2 / 1|2 / 3|4", "line 1 is read as a row"),
    ("1,2.5", "column_1 BIGINT|column_2 DOUBLE / 1|2.5", "line 1 is read as a row"),
    ("Report,,\nby me,,\na,b,c\nx,y,z\nu,v,w", "a|b|c / x|y|z / u|v|w", "skipped 2 lines"),
    ("Sales\nAll shops\n\nshop,Sales\na,1", "shop|Sales BIGINT / a|1", "skipped 3 lines"),
    ("Ann,Bonn\nBo,Rome", "Ann|Bonn / Bo|Rome", "line 1 is read as the header; if it is a row, set csv_has_header"),
    ("d\n2024년 1월 2일", "d DATE / 2024-01-02", "'%Y년 %m월 %d일'"),
    ("d\n\"Tue, 02 Jan 2024 10:00:00 GMT\"", "d TIMESTAMPTZ(0) / 2024-01-02T10:00:00Z", "'%A, %d %B %Y'"),
    ("d\nJan 2024", "d / Jan 2024", "a date needs a day"),
    ("d\nJan-24", "d / Jan-24", "a date needs a day"),
    ("d\n２０２４年１月２日", "d / ２０２４年１月２日", "need the ASCII digits"),
    ("d\n1/13/2024 1:00 PM EDT", "d / 1/13/2024 1:00 PM EDT", "if it is a timestamp"),
    ("k,x\na,1\nk,x\nb,2", "k|x BIGINT / a|1 / b|2", "line 3 repeats the header"),
    ("k,x\na,1\n合計,1", "k|x BIGINT / a|1 / 合計|1", "in line 3, begins with `合計`"),
    // These load as strings, or with all their lines, so their doubts are notes.
    ("d\n1-2-2000", "d / 1-2-2000", "'%d-%m-%Y' for 2000-02-01 or '%m-%d-%Y' for 2000-01-02"),
    ("d\n03/04/2024\nNA", "d / 03/04/2024 / NA", "day or the month first"),
    ("x\n\"1,200\"\nNA", "x / 1,200 / NA", "'.' for 1200 or ',' for 1.2"),
    ("k;x\na;1.200\nb;NA", "k|x / a|1.200 / b|NA", "'.' for 1.2 or ',' for 1200"),
    ("k;x\na;  1.200", "k|x / a|  1.200", "'.' for 1.2 or ',' for 1200"),
    (",,v\na,x,p\nb,y,q", "column_1|column_2|v / a|x|p / b|y|q", "csv_skip_rows to 1 or 0"),
    (",,v\na,x,NA\nb,y,1", "column_1|column_2|v BIGINT / a|x|NULL / b|y|1", "csv_skip_rows to 1 or 0"),
    (",,v\na,x,none\nb,y,1", "column_1|column_2|v / a|x|none / b|y|1", "csv_skip_rows to 1 or 0"),
];

/// The file, part of the error or the notes, the option that it advises, and the table with that option.
const ADVISED: &[(&str, &str, (&str, &str), &str)] = &[
    ("x\n\"1,200\"\n950", "'.' for 1200", ("decimal_separator", "."), "x BIGINT / 1200 / 950"),
    ("x\n\"1,200\"\n950", "',' for 1.2", ("decimal_separator", ","), "x DOUBLE / 1.2 / 950.0"),
    ("k;x\na;1.200", "',' for 1200", ("decimal_separator", ","), "k|x BIGINT / a|1200"),
    ("k;x\na;1.200", "'.' for 1.2", ("decimal_separator", "."), "k|x DOUBLE / a|1.2"),
    ("x\n\"1,5\"", "to ','", ("decimal_separator", ","), "x DOUBLE / 1.5"),
    ("d\n03/04/24", "'%d/%m/%y' for 2024-04-03", ("date_format", "%d/%m/%y"), "d DATE / 2024-04-03"),
    ("d\n03/04/24", "'%m/%d/%y' for 2024-03-04", ("date_format", "%m/%d/%y"), "d DATE / 2024-03-04"),
    ("d\n31/12/24", "'%y/%m/%d' for 2031-12-24", ("date_format", "%y/%m/%d"), "d DATE / 2031-12-24"),
    ("d\n3.4.2024 9:05", "'%d.%m.%Y'", ("date_format", "%d.%m.%Y"), "d TIMESTAMP(0) / 2024-04-03T09:05:00"),
    ("d\n1-2-2000\nNA", "'%d-%m-%Y'", ("date_format", "%d-%m-%Y"), "d DATE / 2000-02-01 / NULL"),
    ("d,e\n3.4.2024,9/30/2023", "'%d.%m.%Y'", ("date_format", "%d.%m.%Y"), "d DATE|e DATE / 2024-04-03|2023-09-30"),
    ("k;x\na;1.200\nb;NA", "',' for 1200", ("decimal_separator", ","), "k|x BIGINT / a|1200 / b|NULL"),
    ("x\n?\n5", "csv_null to '?'", ("null", "?"), "x BIGINT / NULL / 5"),
    ("a,5\nb,7", "to false", ("has_header", "false"), "column_1|column_2 BIGINT / a|5 / b|7"),
    ("a,5\nb,7", "read as the header", ("has_header", "true"), "a|5 BIGINT / b|7"),
    ("5,5\n6,7", "to 0", ("skip_rows", "0"), "5 BIGINT|5_2 BIGINT / 6|7"),
    ("x\n\"2,2\"", "'.' to keep the text", ("decimal_separator", "."), "x / 2,2"),
    ("x\n\"301,302,303\"", "to '.'", ("decimal_separator", "."), "x BIGINT / 301302303"),
    ("x\n1.200.300", "to ','", ("decimal_separator", ","), "x BIGINT / 1200300"),
    ("x\n\"5\"\n\"-\"\n -", "csv_null to '-'", ("null", "-"), "x BIGINT / 5 / NULL / NULL"),
    (
        "n,,\nA,,\nB,x,y\nC,,",
        "to 0 to read",
        ("skip_rows", "0"),
        "n|column_2|column_3 / A|NULL|NULL / B|x|y / C|NULL|NULL",
    ),
    ("d,n\na,5\nb,6\n\nd,n,x,y\nc,7,u,v", "to 4 to drop", ("skip_rows", "4"), "d|n BIGINT|x|y / c|7|u|v"),
    ("Report,,\nby me,,\na,b,c\nx,y,z", "to 2 to drop them, or to 0", ("skip_rows", "2"), "a|b|c / x|y|z"),
    ("1,draft\n2,final\n\na,b,c,d\nw,x,y,z", "to 3 to drop them", ("skip_rows", "3"), "a|b|c|d / w|x|y|z"),
    ("Sales,,\nshop,n,\na,x,", "to 1 or 0", ("skip_rows", "1"), "shop|n|column_3 / a|x|NULL"),
    ("sep=;\nSales;\nshop;n\na;x", "to 2 or 1", ("skip_rows", "2"), "shop|n / a|x"),
    (",Men,,Women\nk,a,b,c\nx,y,z,1", "to 1 or 0", ("skip_rows", "1"), "k|a|b|c BIGINT / x|y|z|1"),
    ("k,x,y\na,u,v\nb,w", "line 3", ("null_padding", "true"), "k|x|y / a|u|v / b|w|NULL"),
    ("k,x\r\na,u\r\n\r\n5\" Source\r\nEnd\r\n\r\n", "line 4", ("skip_footer", "2"), "k|x / a|u"),
    ("k,x\na,1\nTotal,1\n", "`Total`", ("skip_footer", "1"), "k|x BIGINT / a|1"),
    ("k,x\na,1\nSum,1\n,\n,\n\n", "at least 3", ("skip_footer", "3"), "k|x BIGINT / a|1"),
    ("k\tx\na\t2.500\nb\t950", "',' for 2500", ("decimal_separator", ","), "k|x BIGINT / a|2500 / b|950"),
    ("x\n2.500", "',' for 2500", ("decimal_separator", ","), "x BIGINT / 2500"),
    ("d,x\n24.12.2024,2.500", "',' for 2500", ("decimal_separator", ","), "d DATE|x BIGINT / 2024-12-24|2500"),
    ("k,x,n\na,\",6\nb,\",7", "2 lines from line 2", ("quote", ""), "k|x|n BIGINT / a|\"|6 / b|\"|7"),
    (
        "k,x,n\r\nz,y,5\r\n\r\na,\",6\r\nb,\",7\r\nc,w,8",
        "2 lines from line 4",
        ("quote", ""),
        "k|x|n BIGINT / z|y|5 / a|\"|6 / b|\"|7 / c|w|8",
    ),
    ("k\tx\na\t\"u\nb\tv\nc\t5\"\n", "3 lines from line 2", ("quote", ""), "k|x / a|\"u / b|v / c|5\""),
    ("d\n2024年1月2日(火)", "if it is a date", ("date_format", "%Y年%m月%d日(火)"), "d DATE / 2024-01-02"),
    (
        "d\nTue Jan  2 10:00:00 2024",
        "if it is a timestamp",
        ("timestamp_format", "%a %b %e %H:%M:%S %Y"),
        "d TIMESTAMP(0) / 2024-01-02T10:00:00",
    ),
    (
        "d\n2024年1月2日 13時05分",
        "if it is a timestamp",
        ("timestamp_format", "%Y年%m月%d日 %H時%M分"),
        "d TIMESTAMP(0) / 2024-01-02T13:05:00",
    ),
    ("k\tx\na\t\"Rain\" man", "to ''", ("quote", ""), "k|x / a|\"Rain\" man"),
    ("k,x\na,\"Rain", "to ''", ("quote", ""), "k|x / a|\"Rain"),
    ("k,x\na,\"a \\\"b\\\"\"", "backslash", ("escape", "\\"), "k|x / a|a \"b\""),
    ("k,x\n'a','5'", "single quotes", ("quote", "'"), "k|x BIGINT / a|5"),
    ("x\n\"1,200.5\"\n-", "`-` in line 3", ("null", "-"), "x DOUBLE / 1200.5 / NULL"),
    ("k,x\na,NA", "has only `NA`", ("null", "NA"), "k|x / a|NULL"),
    ("a;b|c\nx;y|z", "';'", ("delimiter", ";"), "a|b|c / x|y|z"),
];

#[test]
fn what_is_detected_is_said_and_what_is_advised_works() {
    run(async {
        let mut failures = Vec::new();
        for (text, expected, note) in DETECTED {
            let (table, said) = load(text.as_bytes(), &[("has_header", "auto")]).await;
            if table != *expected || !said.contains(note) {
                failures.push(format!("{text:?}: {table} ({said})"));
            }
        }
        for (text, advice, option, expected) in ADVISED {
            let (said, (table, then)) = (load(text.as_bytes(), &[]).await.1, load(text.as_bytes(), &[*option]).await);
            if !said.contains(advice) || !said.contains(&format!("csv_{}", option.0)) || table != *expected {
                failures.push(format!("{text:?}: {said}; with {option:?}: {table} ({then})"));
            }
        }
        for text in [
            "k,x\na,2.500",
            "k,x\n1,\"two\nlines\"",
            "k,x\n1,\"Elm St\nAustin, TX\"",
            "d,x,y\n24.12.2024,2.500,0.5",
            "k,x\n1,May I have 2",
            "k,x\n1,http://a/2024/1/2",
        ] {
            let said = load(text.as_bytes(), &[]).await.1;
            failures
                .extend((!said.lines().all(|note| note.contains("has dates in"))).then(|| format!("{text:?}: {said}")));
        }
        for (text, format, part) in [
            ("d\n03/04/24", "%d/%m/%Y", "'%d/%m/%y'"),
            ("d\n30/01/2024\n30/02/2024", "%d/%m/%Y", "`30/02/2024` in line 3"),
            ("d\n24年1月2日", "%Y年%m月%d日", "does not match csv_date_format"),
        ] {
            let (table, said) = load(text.as_bytes(), &[("date_format", format)]).await;
            if !table.is_empty() || !said.contains(part) {
                failures.push(format!("{text:?}: {table} ({said})"));
            }
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    });
}

#[test]
fn a_second_format_of_dates_has_its_own_option() {
    run(async {
        let (text, first) = (b"d,e,f\n3/4/2024,5.6.2024,9/30/2023", ("date_format", "%d/%m/%Y"));
        let (table, said) = load(text, &[first]).await;
        assert_eq!(table, "d DATE|e|f / 2024-04-03|5.6.2024|9/30/2023", "{said}");
        ensure!(
            said.contains("csv_timestamp_format to '%d.%m.%Y'") && said.contains("to_date with '%m/%d/%Y'"),
            "{said}"
        );
        let (table, said) = load(text, &[first, ("timestamp_format", "%d.%m.%Y")]).await;
        assert_eq!(table, "d DATE|e DATE|f / 2024-04-03|2024-06-05|9/30/2023", "{said}");
        Ok(())
    });
}

/// The same in each way of loading.
pub fn cases() -> Vec<Case> {
    let inferred = |name: &str, text: &str| case(name).csv(text).dataset().function("read_csv");
    let everywhere = |name: &str, text: &str| inferred(name, text).copy("k TEXT, x INT");
    let spelled = "d,x\n9/30/2023,NA\n1/2/2024,\"1,200,000\"\n";
    let beside_month_first = |name: &str, text: &str| {
        case(name).file("d/a.csv", "d\n1/13/2023\n").file("d/b.csv", text).at("d/").format("csv")
    };
    let beside_commas = |name: &str, text: &str| {
        case(name).file("d/a.csv", "k;x\na;1.200,5\n").file("d/b.csv", text).at("d/").format("csv")
    };
    vec![
        everywhere("short rows, a footer and no quotes", "k,x\n\"a,1\nb\n\nSource: survey\n")
            .option("csv_null_padding", "true")
            .option("csv_skip_footer", "1")
            .option("csv_quote", "")
            .gives("SELECT k, coalesce(x, 0) FROM $t", &["\"a|1", "b|0"]),
        everywhere("thousands", "k,x\na,\"1,200\"\n").holds(&["a|1200"]).or_needs("csv_decimal_separator", "."),
        everywhere("a log that gained columns", "k,x\na,5\nb,6\n\nk,x,y,z\nc,7,1,2\n").fails(&["csv_skip_rows"]),
        beside_month_first("a file in either order", "d\n1/2/2023\n").dataset().holds(&["1/13/2023", "1/2/2023"]),
        beside_month_first("a file with the day first", "d\n13/1/2023\n").dataset().holds(&["1/13/2023", "13/1/2023"]),
        beside_month_first("declared dates in both orders", "d\n13/1/2023\n")
            .declare(&[("d", "DATE")])
            .dataset()
            .fails(&["day first", "a.csv", "b.csv"]),
        beside_commas("a file with doubtful points", "k;x\nb;2.500\n").dataset().holds(&["a|1.200,5", "b|2.500"]),
        beside_commas("a file with decimal points", "k;x\nb;2.5\n").dataset().holds(&["a|1200.5", "b|2.5"]),
        beside_commas("points with a stated separator", "k;x\nb;2.500\n")
            .option("csv_decimal_separator", ",")
            .dataset()
            .gives("SELECT k, x * 2 = 5000 FROM $t", &["a|false", "b|true"]),
        beside_commas("declared numbers with doubtful points", "k\tx\nb\t2.500\n")
            .declare(&[("x", "DOUBLE")])
            .dataset()
            .fails(&["decimal commas", "a.csv", "b.csv", "',' for 2500"]),
        case("dates that are converted in SQL")
            .csv("d\n1-2-2000\n")
            .dataset()
            .gives("SELECT to_date(d, '%m-%d-%Y') FROM $t", &["2000-01-02"]),
        case("full-width digits that are converted in SQL")
            .csv("n\n１２３\n")
            .dataset()
            .gives("SELECT CAST(translate(n, '０１２３４５６７８９', '0123456789') AS INT) FROM $t", &["123"]),
        case("a version beside dates in a stated format")
            .csv("d,v\n20240113,1.2.10\n")
            .option("csv_date_format", "%Y%m%d")
            .dataset()
            .holds(&["2024-01-13|1.2.10"]),
        case("a summary above the header of the table")
            .csv("x,y\n1,2\n3,4\n\nk,x,y,z\nc,7,1,2\n")
            .copy("k TEXT, x INT, y INT, z INT")
            .holds(&["c|7|1|2"]),
        inferred("a word for NULL", "k,x\nNA,NA\nb,5\n").gives("SELECT k, coalesce(x, 0) FROM $t", &["NA|0", "b|5"]),
        case("a word for NULL in COPY").csv("k,x\na,NA\n").copy("k TEXT, x INT").fails(&[
            "line 2",
            "`NA`",
            "csv_null to 'NA'",
        ]),
        inferred("no header", "1,10\n2,20\n3,30").holds(&["1|10", "2|20", "3|30"]),
        inferred("a stated header", "1,10\n2,20\n").option("csv_has_header", "true").holds(&["2|20"]),
        case("no header in COPY").csv("1,10\n2,20\n").copy("k INT, x INT").fails(&["csv_has_header to false"]),
        everywhere("a row of NULLs", "k,x\na,1\n,\nb,2\n").gives("SELECT count(*), count(x) FROM $t", &["3|2"]),
        everywhere("a repeated header", "k,x\na,1\nk,x\nb,2\n").holds(&["a|1", "b|2"]),
        inferred("a repeated header among strings", "town,kind\nUlm,a\nPisa,b\ntown,kind\nBonn,c")
            .holds(&["Ulm|a", "Pisa|b", "Bonn|c"])
            .or_fails(&["line 4"]),
        inferred("rows above a wider line", "city,n,,\na,1,,\nb,2,,\n,,,\nwho,job,age,town\nBo,x,3,y")
            .fails(&["csv_skip_rows to 4"]),
        everywhere("two tables", "k,x\na,1\n\nwho,age\nBo,3\n").fails(&["line 4", "csv_skip_rows to 3", "footer to 3"]),
        everywhere("wider metadata", "site,lat,lon\nA7,1.5,2.5\nk,x\na,1\n")
            .holds(&["a|1"])
            .or_needs("csv_skip_rows", "2"),
        inferred("times without seconds", "id,t\n1,09:00\n2,17:30\n").holds(&["1|09:00:00", "2|17:30:00"]),
        case("a key for each row")
            .file("data.json", r#"{"a":{"x":1},"b":{"x":2}}"#)
            .option("json_path", "$.*")
            .dataset()
            .function("read_json")
            .copy("\"key\" TEXT, x INT")
            .holds(&["a|1", "b|2"]),
        case("other spellings in COPY")
            .csv("k;x;n;d\na;1.200,50;;9/30/2023\nb;3;5;1/2/2024\n")
            .copy("k TEXT, x DECIMAL(10,2), n INT, d DATE")
            .holds(&["a|1200.50|NULL|2023-09-30", "b|3.00|5|2024-01-02"]),
        case("a bad value after another spelling in COPY")
            .csv("id,n\n001,1'200\n2,5\n3,6\n4,oops\n")
            .copy("id INT, n INT")
            .fails(&["line 5", "`oops`"]),
        case("a unit in COPY").csv("k,x,n\na,$5,1\nb,3,2\n").copy("k TEXT, x DOUBLE, n INT").fails(&["line 2", "`$5`"]),
        case("other spellings").csv(spelled).dataset().gives("SELECT max(d), sum(x) FROM $t", &["2024-01-02|1200000"]),
        case("other spellings in columns of strings")
            .csv(spelled)
            .declare(&[("d", "TEXT"), ("x", "TEXT")])
            .dataset()
            .holds(&["9/30/2023|NA", "1/2/2024|1,200,000"]),
    ]
}
