//! What is said about a file, and that the advice leads to its table.
use std::sync::Arc;

use ancho_core::source::{ReadOptions, SourceSpec};
use arrow::datatypes::DataType;

use super::inspect_with_notes;
use crate::{
    Inspect, Values,
    text::testing::{INFER, file, load},
};

/// Those of an import, with these parameters.
fn options(params: &[(&str, &str)]) -> ReadOptions {
    let params = [("has_header", "auto")].into_iter().chain(params.iter().copied());
    let params = params.map(|(name, value)| (format!("csv_{name}"), value.to_owned()));
    SourceSpec::of("file:///t.csv", params).unwrap().read_options().unwrap()
}

/// The rows in their inferred types, and the notes. After an error, no rows and its message.
async fn import(bytes: &[u8], options: &ReadOptions) -> (String, String) {
    let (inspection, notes) = match inspect_with_notes(&file(bytes).await, options, &INFER).await {
        Ok(found) => found,
        Err(error) => return (String::new(), error.message),
    };
    let mut types = Vec::new();
    for column in &inspection.columns {
        let Values::Text(guess) = &column.values else { panic!("CSV has no types") };
        match guess.data_type() {
            Ok(DataType::Null) => types.push(DataType::Utf8),
            Ok(found) => types.push(found),
            Err(why) => return (String::new(), why),
        }
    }
    let notes: Vec<String> = notes.into_iter().map(|note| note.text).collect();
    (load(bytes, options, &INFER, &types).await.unwrap(), notes.join("\n"))
}

/// Each text has notes with its words, or none if there are no words.
async fn check_notes(cases: &[(&str, &str)]) {
    for &(text, words) in cases {
        let said = import(text.as_bytes(), &options(&[])).await.1;
        assert!(said.contains(words) && said.is_empty() == words.is_empty(), "{text:?}: {said}");
    }
}

#[tokio::test]
async fn one_odd_value_does_not_make_a_header_in_silence() {
    for odd in ["n/a", "None", "<5", "#DIV/0!"] {
        let text = format!("1,Ann,{odd}\n2,Bob,5\n3,Cy,6\n");
        let (rows, said) = import(text.as_bytes(), &options(&[])).await;
        assert_eq!(rows, format!("column_1|column_2|column_3 / 1|Ann|{odd} / 2|Bob|5 / 3|Cy|6"), "{said}");
    }
    let doubt = "if it is a row, set csv_has_header to false";
    check_notes(&[
        ("1,Ann,absent\n2,Bob,5\n3,Cy,6\n", doubt),
        ("Ann,true,TBD\nBob,false,5\nCy,true,6\n", doubt),
        ("Ann,No,TBD\nBob,Yes,5\nCy,Yes,6\n", doubt),
        ("name,active,n\nBob,false,5\nCy,true,6\n", ""),
        ("group,true,false\na,1,5\nb,2,6\n", ""),
        ("name,%\nBob,5\nCy,6\n", doubt),
        ("answer,yes,n/a\na,1,5\nb,2,6\n", ""),
        ("id,2023,2024\n1,5,6\n2,7,8\n", ""),
        ("id,1,2,3\n1,2,2,2\n2,1,3,4\n", ""),
        ("id,400,500\n1,2,3\n2,3,4\n", ""),
        (",0,1\n0,1,2\n1,0,1\n", ""),
        (",a,b\n0,x,y\n1,z,w\n", ""),
        (",a,b\n1,x,y\n2,z,w\n", ""),
        ("0,1,target\n1,2,0\n0,1,1\n", ""),
    ])
    .await;
}

/// Each text gives this table, with these words in its notes.
async fn check_tables(cases: &[(&str, &str, &str)]) {
    for &(text, expected, words) in cases {
        let (rows, said) = import(text.as_bytes(), &options(&[])).await;
        assert!(rows == expected && said.contains(words), "{text:?}: {rows} ({said})");
    }
}

/// The text is refused with advice to set the option to the value, which gives this table.
async fn check_advice(text: &str, (name, value): (&str, &str), expected: &str) {
    let (rows, said) = import(text.as_bytes(), &options(&[])).await;
    assert!(rows.is_empty() && said.contains(&format!("csv_{name} to {value}")), "{text:?}: {rows} ({said})");
    let (rows, said) = import(text.as_bytes(), &options(&[(name, value)])).await;
    assert_eq!(rows, expected, "{text:?}: {said}");
}

#[tokio::test]
async fn a_first_line_like_the_rows_is_a_row() {
    let advice = "if it is the header, set csv_has_header to true";
    check_tables(&[
        ("1,10\n2,20\n3,30", "column_1|column_2 / 1|10 / 2|20 / 3|30", advice),
        ("1,10\n", "column_1|column_2 / 1|10", advice),
        ("1,10\n5,50\n6,60\n", "column_1|column_2 / 1|10 / 5|50 / 6|60", advice),
        ("0,1\n0,2\n1,2\n", "column_1|column_2 / 0|1 / 0|2 / 1|2", advice),
        ("Ann,1\nBo,5\nCy,6\n", "column_1|column_2 / Ann|1 / Bo|5 / Cy|6", advice),
        (",\n1,10\n2,20\n", "column_1|column_2 / NULL|NULL / 1|10 / 2|20", advice),
        ("land,2024\n", "land|2024", "is read as the header"),
    ])
    .await;
    let skipped = import(b"Report\n1,10\n2,20\n", &options(&[("skip_rows", "1")])).await;
    assert_eq!(skipped.0, "column_1|column_2 / 1|10 / 2|20");
    assert_eq!(import(b"1,10\n2,20\n", &options(&[("has_header", "true")])).await.0, "1|10 / 2|20");
    // The table's columns settle a doubt.
    let stored = Inspect { names: Some(Arc::new(["column_1", "column_2"].map(str::to_owned).into())), ..INFER };
    let rows = load(b"Ann,x\nBo,y\n", &options(&[]), &stored, &[]).await.unwrap();
    assert_eq!(rows, "column_1|column_2 / Ann|x / Bo|y");
}

#[tokio::test]
async fn a_first_line_that_may_be_the_header_or_a_row_is_refused() {
    for text in [
        ",10\n2,20\n3,30",
        "Ann,\nBob,2\nCy,3",
        "Ann,n/a\nBob,5\nCy,6",
        "Ann,n/a\nBob,true\nCy,false",
        "Ann,-\nBob,yes\nCy,no",
        "Ann,N/A\nBob,5\nCy,6",
        "Ann,NULL\nBob,5\nCy,6",
        "Ann,None\nBob,5\nCy,6",
        "Ann,-\nBob,5\nCy,6",
        "Ann,,x\nBob,2024-01-02,y\nCy,2024-01-03,z",
        ",Ann\n2,Bob\n3,Cy",
        ",5,2024-01-01\n2,6,2024-01-02\n3,7,2024-01-03",
        "1,2,3\n40,50,60\n70,80,90",
        "Ann,1,2,3\nBob,5,9,2",
        "rooms,1,2,>2\na,1,2,3\nb,2,1,4",
        "item,2023,2024\na,1990,2005\nb,2011,1987",
        "0,1\n0.5,0.25",
        "red,a\nred,b\nblue,c",
    ] {
        let (rows, said) = import(text.as_bytes(), &options(&[])).await;
        assert!(rows.is_empty() && said.contains("may be the header or a row"), "{text:?}: {rows} ({said})");
        for (has_header, lines) in [("true", text.lines().count()), ("false", text.lines().count() + 1)] {
            let (rows, said) = import(text.as_bytes(), &options(&[("has_header", has_header)])).await;
            assert_eq!(rows.split(" / ").count(), lines, "{text:?}: {rows} ({said})");
        }
    }
}

#[tokio::test]
async fn rows_of_delimiters_have_a_note() {
    let ends = "line 4 and 1 more have only delimiters, and are rows of NULLs; to leave out those at the end, set \
                csv_skip_footer to 2";
    check_tables(&[
        ("a;b\r\nx;1\r\n;\r\ny;2\r\n", "a|b / x|1 / NULL|NULL / y|2", "line 3 has only delimiters"),
        ("a,b\nx,1\ny,2\n,\n,\n", "a|b / x|1 / y|2 / NULL|NULL / NULL|NULL", ends),
    ])
    .await;
    let text = format!("shop,n\n{},1\nb,2\nTotal,3\n{}", "a".repeat(50), ",\n".repeat(12));
    check_notes(&[(&text, "begins with `Total`; if it ends a footer, set csv_skip_footer to at least 13")]).await;
}

#[tokio::test]
async fn a_repeated_header_is_no_row() {
    let table = "town|n / Ulm|1 / Pisa|2 / Bonn|3";
    check_tables(&[
        ("town,n\nUlm,1\nPisa,2\ntown,n\nBonn,3", table, "line 4 repeats the header"),
        ("\u{feff}town,n\r\nUlm,1\r\n\u{feff}town,n\nPisa,2\nBonn,3\ntown,n", table, "line 3 and 1 more"),
        ("\"town\";\"n\"\nUlm;1\n\n\"town\";\"n\"\nPisa;2\nBonn;3\n", table, "line 4 repeats"),
        (",n\n0,5\n,n\n0,6\n", "column_1|n / 0|5 / 0|6", "line 3 repeats"),
        ("k,v\n\"a\nk,v\nb\",1\nc,2\nk,vv\n", "k|v / a\nk,v\nb|1 / c|2 / k|vv", ""),
        ("word\na\nword\n", "word / a / word", ""),
    ])
    .await;
    for second in ["town,kind", "kind,town", "Town,Kind", "\"town\",\"kind\""] {
        let text = format!("town,kind\nUlm,a\n{second}\n");
        let row = second.replace('"', "").replace(',', "|");
        check_advice(&text, ("has_header", "true"), &format!("town|kind / Ulm|a / {row}")).await;
        assert!(import(text.as_bytes(), &options(&[])).await.1.contains("at line 3"));
    }
    let text = b"town,kind\nUlm,a\ntown,kind\n";
    assert_eq!(import(text, &options(&[("has_header", "true")])).await.0, "town|kind / Ulm|a / town|kind");
    let copied = Inspect { is_copy: true, ..Inspect::default() };
    assert_eq!(load(text, &options(&[]), &copied, &[]).await.unwrap(), "town|kind / Ulm|a");
}

#[tokio::test]
async fn either_of_two_tables_can_be_loaded() {
    for (text, skip, footer) in [
        ("city,n\na,1\nb,2\n\nwho,age\nBo,3\nCy,4\n", "4", "4"),
        ("city,n\r\na,1\r\nb,2\r\n,\r\n,\r\nwho,age\r\nBo,3\r\nCy,4\r\n\r\n", "5", "5"),
        ("city;n\na;1\nb;2\n;\nStaff;\n;\nwho;age\nBo;3\nCy;4", "6", "6"),
    ] {
        check_advice(text, ("skip_rows", skip), "who|age / Bo|3 / Cy|4").await;
        check_advice(text, ("skip_footer", footer), "city|n / a|1 / b|2").await;
    }
    check_advice("city,kind\na,x\n\nwho,age\nBo,3\n", ("skip_rows", "3"), "who|age / Bo|3").await;
    let odd = "who,age\nAnn,5\n\nBo,absent\nCy,6\n";
    check_advice(odd, ("has_header", "true"), "who|age / Ann|5 / Bo|absent / Cy|6").await;
    check_tables(&[
        ("who,age\nAnn,5\n\nBo,n/a\nCy,6\n", "who|age / Ann|5 / Bo|n/a / Cy|6", ""),
        ("who,town\nAnn,x\n\nBo,y\nCy,z\n", "who|town / Ann|x / Bo|y / Cy|z", ""),
        ("who,age\n\nAnn,5\n\nBo,absent\n\nCy,6\n", "who|age / Ann|5 / Bo|absent / Cy|6", ""),
    ])
    .await;
}

#[tokio::test]
async fn a_block_of_another_width_above_the_table_names_the_lines_to_skip() {
    let (table, rows) = ("day,mm\n2025-01-01,1\n2025-01-02,2\n", "day|mm / 2025-01-01|1 / 2025-01-02|2");
    check_advice(&format!("site,lat,lon,zone\nA7,1.5,2.5,1\n{table}"), ("skip_rows", "2"), rows).await;
    check_advice(&format!("site,lat,lon,zone\nA7,1.5,2.5,1\n\n{table}"), ("skip_rows", "3"), rows).await;
    check_advice("site,lat\nA7,1.5\nday,mm,max\nMon,1,2\n", ("skip_rows", "2"), "day|mm|max / Mon|1|2").await;
    let padded = "site,lat,lon\nA7,1.5,2.5\nday,mm,\nMon,1,\nTue,2,\n";
    check_advice(padded, ("skip_rows", "2"), "day|mm|column_3 / Mon|1|NULL / Tue|2|NULL").await;
    check_advice("k,x,y\na,1,2\nb,3\nc,4\n", ("null_padding", "true"), "k|x|y / a|1|2 / b|3|NULL / c|4|NULL").await;
}

#[tokio::test]
async fn lines_that_look_like_rows_are_not_skipped_as_a_title() {
    let (below, rows) = ("staff,role,age,town\nAnn,x,3,y\nBo,z,4,w\n", "staff|role|age|town / Ann|x|3|y / Bo|z|4|w");
    for (above, lines) in [
        ("shop,sales,,\na,1,,\nb,2,,\n,,,\n", "4"),
        ("shop,sales,,\na,1,,\n,,,\n", "3"),
        ("shop,kind,,\na,x,,\nb,y,,\n,,,\n", "4"),
        ("a,1\nb,2\n\n", "3"),
        ("1,draft\n\n", "2"),
        ("id,,,\nA-101,,,\nA-102,,,\n", "3"),
        ("101\n102\n\n", "3"),
    ] {
        check_advice(&format!("{above}{below}"), ("skip_rows", lines), rows).await;
    }
    for details in ["Report,Staff,,\nBy,Bo,,\nYear,2024,,\n,,,\n", "Report:,Staff\nBy:,Bo\n\n", "Staff\n2024-01-05\n\n"]
    {
        check_tables(&[(&format!("{details}{below}"), rows, "lines above the header")]).await;
    }
    let list = "id,,\nA1,,\nA2,,\nA3,late,call\nA4,,\n";
    let said = import(list.as_bytes(), &options(&[])).await;
    assert!(said.0.is_empty() && said.1.contains("or to 0 to read them"), "{said:?}");
    assert_eq!(import(list.as_bytes(), &options(&[("skip_rows", "0")])).await.0.matches(" / ").count(), 4);
}

#[tokio::test]
async fn times_need_no_seconds() {
    check_tables(&[
        (
            "id,at\n1,09:00\n2,17:30\n3,8:05\n4,10:00:30\n",
            "id|at / 1|09:00:00 / 2|17:30:00 / 3|08:05:00 / 4|10:00:30",
            "times",
        ),
        ("id,lap\n1,09:00\n2,25:30\n", "id|lap / 1|09:00 / 2|25:30", ""),
        ("id,score\n1,2:1\n", "id|score / 1|2:1", ""),
    ])
    .await;
}

#[tokio::test]
async fn for_copy_only_the_stated_text_is_null() {
    let (text, types) = (b"k,n\nNA,1\nb,NA\n", [DataType::Utf8, DataType::Int32]);
    for types_are_inferred in [false, true] {
        let names = Some(Arc::new(["k", "n"].map(str::to_owned).into()));
        let wanted = Inspect { types: types_are_inferred, is_copy: true, columns: None, names };
        let error = load(text, &options(&[]), &wanted, &types).await.unwrap_err();
        assert!(error.message.contains("line 3, column n") && error.message.ends_with("csv_null to 'NA'"), "{error}");
        assert_eq!(load(text, &options(&[("null", "NA")]), &wanted, &types).await.unwrap(), "k|n / NULL|1 / b|NULL");
    }
}

#[tokio::test]
async fn a_title_a_footer_and_times_that_are_not_recognized_have_notes() {
    let titled = "Report,,\n1,2,3\n4,5,6\n7,8,9\n";
    check_notes(&[
        (titled, "set csv_skip_rows to 1 and csv_has_header to false"),
        ("k,x,y\na,1,2\nb,2,5\nConfidential,,\n", "in line 4, begins with `Confidential`"),
        ("k,x,y\na,1,2\nb,,\nc,2,5\nd,,\n", ""),
        ("k,d\n1,24-12-2024 10h30\n2,25-12-2024 11h00\n", "if it is a timestamp, set csv_timestamp_format"),
    ])
    .await;
    let advised = options(&[("skip_rows", "1"), ("has_header", "false")]);
    assert_eq!(import(titled.as_bytes(), &advised).await.0, "column_1|column_2|column_3 / 1|2|3 / 4|5|6 / 7|8|9");
}

#[tokio::test]
async fn a_number_that_is_written_in_two_ways_has_a_note() {
    check_notes(&[
        ("pkg,python\na,3.9\nb,3.10\nc,3.1\n", "`3.1` in line 4 and `3.10` above it"),
        ("pkg,python\na,3.1\nb,3.1\nc,3.10\n", "`3.10` in line 4 and `3.1` above it"),
        ("k,icd\na,250.0\nb,401.9\nc,401.1\nd,250.00\n", "`250.00` in line 5 and `250.0` above it"),
        ("pkg;python\na;3,9\nb;3,10\nc;3,1\n", "`3,1` in line 4 and `3,10` above it"),
        ("k;x\na;1.200,10\nb;1.200,1\n", "`1.200,1` in line 3 and `1.200,10` above it"),
        ("k,x\na,\"1,200.10\"\nb,\"1,200.1\"\n", "`1,200.1` in line 3 and `1,200.10` above it"),
        ("k,x\na,1200.10\nb,\"1,200.1\"\n", "`1,200.1` in line 3 and `1200.10` above it"),
        ("k;x\na;1200,10\nb;1.200,1\n", "`1.200,1` in line 3 and `1200,10` above it"),
        ("k;x\na;1 200,10\nb;1200,1\n", "`1200,1` in line 3 and `1 200,10` above it"),
        ("k;x\na;+3,10\nb;3,1\n", "`3,1` in line 3 and `+3,10` above it"),
        ("k,x\na,-3.10\nb,3.1\n", ""),
        ("k,price\na,3.10\nb,3.10\nc,3.25\n", ""),
        ("k,price\na,3.10\nb,3.5\nc,3.10\n", ""),
        ("k,x\na,3\nb,3.0\nc,30.0\nd,3.25\n", ""),
    ])
    .await;
}

#[tokio::test]
async fn values_that_stay_apart_or_differ_only_in_marks_are_not_called_one_number() {
    for (text, expected) in [
        ("k,x\na,\"1,200\"\nb,1.20\nc,1.5\n", "k|x / a|1200.0 / b|1.2 / c|1.5"),
        ("k;x\na;1.200\nb;1,20\nc;1,5\n", "k|x / a|1200.0 / b|1.2 / c|1.5"),
        ("k,x\na,1200.10\nb,\"1,200.10\"\nc,1.5\n", "k|x / a|1200.1 / b|1200.1 / c|1.5"),
        ("k,x\na,$3.10\nb,$3.1\n", "k|x / a|$3.10 / b|$3.1"),
    ] {
        let (rows, said) = import(text.as_bytes(), &options(&[])).await;
        assert_eq!(rows, expected, "{said}");
        assert!(!said.contains("one number"), "{text:?}: {said}");
    }
}

#[tokio::test]
async fn a_last_row_of_totals_has_a_note() {
    let sums = "looks like the totals of the others; if it ends a footer, set csv_skip_footer to at least 1";
    check_notes(&[
        ("id,shop,n\n1,a,1\n2,b,2\n,Total,3\n", "in line 4, begins with `Total`"),
        ("shop,n\na,1\nTOTAL:,1\n", "begins with `TOTAL:`"),
        ("id,shop,n\n1,a,1\n2,b,2\n,,3\n", sums),
        ("shop;n;mean\na;1,5;4\nb;2,25;6\n;3,75;5\n", sums),
        ("shop,n\na,5\nb,7\nTotal of 2024,12\n", sums),
        ("x,y\n1,10\n2,20\n4,30\n7,60\n", sums),
        ("shop,n\na,$1.50\nb,$2.25\nc,$1.00\n,$4.75\n", sums),
        ("shop;n\na;1,50 €\nb;2,25 €\n;3,75 €\n", sums),
        ("id,shop,n\n1,a,1\n2,b,2\n,Total,3\n,Average,1.5\n", "from `Total` in line 4 on, look like totals"),
        ("shop,n\na,1\nb,2\nSum,3\nMin,1\nMax,2\n", "if they are a footer, set csv_skip_footer to at least 3"),
        ("id,shop,n\n1,a,1\n2,b,2\n,Average,1.5\n", "in line 4, begins with `Average`"),
        ("rating,n\nGood,5\nAverage,7\n", ""),
        ("id,name,n\n1,Ann,5\n,Max,7\n", ""),
        ("statistic,n\ncount,2\nsum,6\nmean,3\n", ""),
        ("id,name\n1,a\n2,b\n3,\n", ""),
        ("id,firm,n\n1,Shell,5\n2,BP,7\n3,Eni,2\n4,Total,9\n", ""),
        ("id,firm,n\n1,Shell,5\n2,BP,9\n3,Total,4\n", ""),
        ("film,year\nAlien,1979\nHeat,1995\nTotal Recall,1990\n", ""),
        ("shop,n\na,5\nb,7\n,9\n", ""),
        ("shop,n\na,5\nb,7\nc,12\n", ""),
    ])
    .await;
}

#[tokio::test]
async fn a_footer_is_found_wherever_a_batch_of_rows_ends() {
    // Chunks are tiny in tests. This row widens its chunk to hold all the others.
    let long = "a".repeat(5000);
    for rows in [509, 510, 511, 512, 1023] {
        let text = format!("shop,n\n{long},1\n{}Sum,{rows}\nMin,1\nMax,1\n", "a,1\n".repeat(rows - 1));
        let note = format!("from `Sum` in line {} on, look like totals", rows + 2);
        check_notes(&[(text.as_str(), note.as_str())]).await;
    }
}

#[tokio::test]
async fn sums_without_a_label_above_a_row_of_averages_have_a_note() {
    let text = "shop,n\na,1\nb,2\n,3\nAverage,1.5\n";
    let two = "in line 4 on, look like totals; if they are a footer, set csv_skip_footer to at least 2";
    check_notes(&[
        (text, two),
        ("id,shop,n\n1,a,1\n2,b,2\n,,3\n,Average,1.5\n", two),
        ("shop,n\na,5\nb,7\nTotal of 2024,12\nAverage,6\n", two),
        ("x,y\n1,10\n2,20\n4,30\n7,60\nAverage,20\n", "from `7` in line 5 on, look like totals"),
        ("shop,n\na,0\nb,1\nc,2\n,3\nMean,1\nMin,0\n", "set csv_skip_footer to at least 3"),
        ("rating,n\nGood,5\nBad,7\n,9\nAverage,7\n", ""),
        ("rating,n\nGood,5\nBad,7\nPoor,12\nAverage,7\n", ""),
        ("shop,n\na,1\nb,2\n,3\nTotal,6\n", "the last row, in line 5, begins with `Total`"),
        // The rows below are no addends.
        ("rating,n\nGood,5\nBad,7\n,19\nAverage,7\n", ""),
        ("rating,n\nGood,5\n,5\nAverage,7\n", ""),
        ("shop,n\na,1\nb,2\n,3\nc,4\n", ""),
    ])
    .await;
    let advised = import(text.as_bytes(), &options(&[("skip_footer", "2")])).await;
    assert_eq!(advised.0, "shop|n / a|1 / b|2");
}

#[tokio::test]
async fn sums_without_a_label_below_a_row_of_averages_have_a_note() {
    let two = "from `Average` in line 4 on, look like totals; if they are a footer, set csv_skip_footer to at least 2";
    check_notes(&[
        ("shop,n\na,1\nb,2\nAverage,1.5\n,3\n", two),
        ("id,shop,n\n1,a,1\n2,b,2\n,Average,1.5\n,,3\n", two),
        ("shop,n\na,1\nb,2\nAverage,1.5\n,3\nMax,2\n", "set csv_skip_footer to at least 3"),
        // A rating is an addend.
        ("rating,n\nGood,5\nBad,2\nAverage,7\n,14\n", "the last row, in line 5, looks like the totals of the others"),
        ("rating,n\nGood,5\nBad,7\nAverage,7\n,9\n", ""),
        ("rating,n\nGood,5\nBad,7\nAverage,7\nPoor,12\n", ""),
    ])
    .await;
}

#[tokio::test]
async fn marks_between_thousands_and_plus_signs_are_read_beside_a_fraction() {
    let comma = [("decimal_separator", ",")];
    for (text, params, expected) in [
        ("k;x\na;1 200,50\nb;3\u{a0}000\n", &[][..], "k|x / a|1200.5 / b|3000.0"),
        ("k,x\na,950.25\nb,1'200.50\n", &[][..], "k|x / a|950.25 / b|1200.5"),
        ("k;x\na;-337,49\nb;+50,00\n", &[][..], "k|x / a|-337.49 / b|50.0"),
        ("k,x\na,\"-337,49\"\nb,\"+50,00\"\n", &comma[..], "k|x / a|-337.49 / b|50.0"),
        ("k;x\na;+1,200\nb;-1,300\n", &[][..], "k|x / a|+1,200 / b|-1,300"),
        ("k;x\na;123 456 789\n", &comma[..], "k|x / a|123 456 789"),
        ("k,x\na,+1.4155550100\n", &[][..], "k|x / a|+1.4155550100"),
    ] {
        let (rows, said) = import(text.as_bytes(), &options(params)).await;
        assert_eq!(rows, expected, "{said}");
    }
}

#[tokio::test]
async fn only_a_declared_type_drops_units() {
    let text = "k,x\na,\"$1,200.50\"\nb,12.5%\nc,(300.00)\nd,120.50-\ne,7\n";
    let (mut options, types) = (options(&[]), [DataType::Utf8, DataType::Decimal128(10, 2)]);
    let (rows, said) = import(text.as_bytes(), &options).await;
    assert!(rows.contains("b|12.5%") && said.contains("declare the column as DOUBLE or DECIMAL"), "{rows} ({said})");
    let declared = Inspect { names: Some(Arc::new(["x".to_owned()].into_iter().collect())), ..INFER };
    let rows = load(text.as_bytes(), &options, &declared, &types).await.unwrap();
    assert_eq!(rows, "k|x / a|1200.50 / b|12.50 / c|-300.00 / d|-120.50 / e|7.00");
    // As `COPY` reads it, and as an append checks it.
    let copied = Inspect { types: false, ..declared.clone() };
    for (wanted, lossless) in [(copied, false), (declared, true)] {
        options.text.lossless = lossless;
        let error = load(text.as_bytes(), &options, &wanted, &types).await.unwrap_err();
        assert!(error.message.contains("line 2, column x: `$1,200.50`"), "{error}");
    }
}

#[tokio::test]
async fn a_formatted_number_whose_point_may_separate_thousands_needs_the_separator() {
    let declared = Inspect { names: Some(Arc::new(["x".to_owned()].into_iter().collect())), ..INFER };
    let types = [DataType::Utf8, DataType::Float64];
    for text in ["k;x\na;950 €\nb;1.200 €\n", "k,x\na,950 €\nb,1.200 €\n", "k;x\na;$950\nb;$1.200\n"] {
        let error = load(text.as_bytes(), &options(&[]), &declared, &types).await.unwrap_err();
        assert!(error.message.contains("line 3, column x"), "{error}");
        let rows = load(text.as_bytes(), &options(&[("decimal_separator", ",")]), &declared, &types).await.unwrap();
        assert_eq!(rows, "k|x / a|950.0 / b|1200.0");
    }
}

#[tokio::test]
async fn several_strings_can_stand_for_null() {
    let (text, options) = (b"k,x,y\na,1,2\nb,-,..\n..,\"..\",-\n", options(&[("null[]", "-"), ("null[]", "..")]));
    let (rows, said) = import(text, &options).await;
    assert_eq!(rows, "k|x|y / a|1|2 / b|NULL|NULL / NULL|NULL|NULL", "{said}");
}

#[tokio::test]
async fn a_second_header_has_one_note_and_can_be_skipped() {
    let text = b"time,temp\ns,degC\n0,12.5\n1,12.7\n";
    let said = import(text, &options(&[])).await.1;
    assert!(
        said.starts_with("line 2 ") && said.ends_with("csv_skip_after_header to 1") && !said.contains('\n'),
        "{said}"
    );
    let options = options(&[("skip_after_header", "1")]);
    assert_eq!(import(text, &options).await, ("time|temp / 0|12.5 / 1|12.7".to_owned(), String::new()));
    for empty in [",", ""] {
        let text = format!("time,temp\n{empty}\n0,12.5\n1,12.7\n");
        assert_eq!(import(text.as_bytes(), &options).await.0, "time|temp / 0|12.5 / 1|12.7");
    }
    for text in ["k,x\na,unknown\nb,5\nc,6\n", "x,y\nn/a,n/a\n1,2\n3,4\n", "x,y\na,b\nc,d\n"] {
        let said = import(text.as_bytes(), &self::options(&[])).await.1;
        assert!(!said.contains("csv_skip_after_header"), "{text:?}: {said}");
    }
}

#[tokio::test]
async fn many_comment_lines_lead_to_their_option() {
    for (lines, table) in [(25, "a,b\n1,2\n3,4\n"), (25, "a;b\n1;2\n3;4\n"), (120, "a,b\n1,2\n3,4\n")] {
        let text = "# measured\n".repeat(lines) + table;
        let (rows, said) = import(text.as_bytes(), &options(&[])).await;
        assert!(rows.is_empty() && said.contains("set csv_comment to '#'"), "{rows} ({said})");
        assert_eq!(import(text.as_bytes(), &options(&[("comment", "#")])).await.0, "a|b / 1|2 / 3|4");
    }
    let colors = format!("#,n\n{}red,2\nblue,3\n", "#fff,1\n".repeat(25));
    assert!(import(colors.as_bytes(), &options(&[])).await.0.starts_with("#|n / #fff|1"));
}

#[tokio::test]
async fn the_date_that_a_stated_format_does_not_read_is_named() {
    for (text, line) in [("k,d\n1,11/11/2007\n2,11/16/07\n", 2), ("k,d\n1,11/16/07\n2,11/11/2007\n3,11/17/07\n", 3)] {
        let said = import(text.as_bytes(), &options(&[("date_format", "%m/%d/%y")])).await.1;
        assert!(said.contains(&format!("`11/11/2007` in line {line} does not match")), "{said}");
    }
}

#[tokio::test]
async fn the_likely_encoding_is_shown_with_an_example() {
    for (encoding, word) in [
        (encoding_rs::WINDOWS_1252, "München"),
        (encoding_rs::WINDOWS_1250, "Łódź"),
        (encoding_rs::WINDOWS_1251, "Москва"),
        (encoding_rs::SHIFT_JIS, "東京タワー"),
    ] {
        let (text, name) = (format!("k,x\n{word},1\n"), encoding.name().to_ascii_lowercase());
        let bytes = encoding.encode(&text).0;
        let said = import(&bytes, &options(&[])).await.1;
        assert!(said.contains(&format!("such as {name} for `{word}`")), "{said}");
        let loaded = import(&bytes, &options(&[("encoding", name.as_str())])).await;
        assert_eq!(loaded, (format!("k|x / {word}|1"), String::new()));
    }
    for (encoding, word) in [(encoding_rs::UTF_8, "Köln"), (encoding_rs::SHIFT_JIS, "東京タワー")] {
        let (text, name) = (format!("k,x\n{word},1\n"), encoding.name().to_ascii_lowercase());
        let said = import(&encoding.encode(&text).0, &options(&[("encoding", "windows-1252")])).await.1;
        assert!(said.contains(&format!("set csv_encoding to {name} for `{word}`")), "{said}");
    }
}
