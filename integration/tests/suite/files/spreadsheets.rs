//! One small CSV file, saved in the ways of spreadsheets and of Windows.
use super::{
    case::{Case, case},
    data::{utf16_be, utf16_le, windows_1252},
};

const CLEAN: &str = "id,name,price,day\n1,Zoë,1234.50,2024-01-02\n2,\"Lee, Ann\",7.25,2024-03-04\n";
const SEMICOLONS: &str = "id;name;price;day\n1;Zoë;1234.50;2024-01-02\n2;Lee, Ann;7.25;2024-03-04\n";
const QUOTED: &str = "\"id\",\"name\",\"price\",\"day\"\n\"1\",\"Zoë\",\"1234.50\",\"2024-01-02\"\n\
                      \"2\",\"Lee, Ann\",\"7.25\",\"2024-03-04\"\n";
const REVERSED: &str = "day,price,name,id\n2024-01-02,1234.50,Zoë,1\n2024-03-04,7.25,\"Lee, Ann\",2\n";

const COLUMNS: &str = "id INT, name TEXT, price DECIMAL(10,2), day DATE";

fn clean_rows(case: Case) -> Case {
    case.gives(
        "SELECT id, name, CAST(price AS DOUBLE), day FROM $t",
        &["1|Zoë|1234.5|2024-01-02", "2|Lee, Ann|7.25|2024-03-04"],
    )
}

/// A case that gives the clean file's rows by `COPY`.
fn copied(name: &str, path: &str, content: impl Into<Vec<u8>>) -> Case {
    clean_rows(case(name).file(path, content).copy(COLUMNS))
}

/// The same also as a dataset.
fn variant(name: &str, content: impl Into<Vec<u8>>) -> Case {
    copied(name, "data.csv", content).dataset()
}

fn dates(name: &str, first: &str, second: &str, format: &str) -> Case {
    variant(name, CLEAN.replace("2024-01-02", first).replace("2024-03-04", second)).or_needs("csv_date_format", format)
}

pub fn variants() -> Vec<Case> {
    let tabs = SEMICOLONS.replace(';', "\t");
    let commas = SEMICOLONS.replace(".50", ",50").replace(".25", ",25");
    let german = commas.replace("2024-01-02", "02.01.2024").replace("2024-03-04", "04.03.2024").replace('\n', "\r\n");
    vec![
        variant("the clean file", CLEAN),
        variant("a byte order mark", format!("\u{feff}{CLEAN}")),
        variant("a byte order mark before a quote", format!("\u{feff}{QUOTED}")),
        variant("Windows line ends", CLEAN.replace('\n', "\r\n")),
        variant("old Mac line ends", CLEAN.replace('\n', "\r")),
        variant("mixed line ends", CLEAN.replacen('\n', "\r\n", 2)),
        variant("no final line end", CLEAN.trim_end()),
        variant("empty lines at the end", format!("{CLEAN}\n\r\n\n")),
        variant("an empty line between rows", CLEAN.replace("\n2,", "\n\n2,")),
        variant("a line of spaces", CLEAN.replace("\n2,", "\n   \n2,")),
        clean_rows(case("rows of delimiters at the end").csv(format!("{CLEAN},,,\n,,,\n")).dataset())
            .option("csv_skip_footer", "2"),
        // That is how `COPY TO` writes a row of NULLs, which must come back.
        case("a row of delimiters in COPY")
            .csv(format!("{CLEAN},,,\n"))
            .copy(COLUMNS)
            .gives("SELECT count(*), count(id) FROM $t", &["3|2"]),
        variant("a space behind each delimiter", CLEAN.replace("Lee, ", "Lee,").replace(',', ", ")),
        variant("a delimiter at the end of each line", CLEAN.replace('\n', ",\n")),
        variant("semicolons", SEMICOLONS),
        variant("tabs", tabs.as_str()),
        variant("pipes", SEMICOLONS.replace(';', "|")),
        variant("Excel's sep line", format!("sep=;\r\n{SEMICOLONS}")),
        variant("every field in quotes", QUOTED),
        variant("the columns in reverse", REVERSED),
        variant("spaces behind the column names", CLEAN.replace("id,name,price,day", "id ,name ,price ,day ")),
        copied("column names in capitals", "data.csv", CLEAN.replace("id,name,price,day", "ID,Name,PRICE,Day")),
        variant("a title", format!("Orders 2024\n\n{CLEAN}")),
        variant("a title padded with delimiters", format!("Orders 2024,,,\n,,,\n{CLEAN}")),
        variant("export details", format!("Report,Orders\nExported,2024-05-06\n\n{CLEAN}"))
            .or_needs("csv_skip_rows", "3"),
        variant("numbers with exponents", CLEAN.replace("1234.50", "1.2345E+03").replace("7.25", "7.25E+00")),
        variant("Windows-1252", windows_1252(CLEAN)).or_needs("csv_encoding", "windows-1252"),
        variant("Excel's Unicode text", utf16_le(&format!("\u{feff}{}", tabs.replace('\n', "\r\n")))),
        variant("big-endian UTF-16", utf16_be(&format!("\u{feff}{CLEAN}"))),
        variant("UTF-16 without a byte order mark", utf16_le(CLEAN)).or_needs("csv_encoding", "utf-16le"),
        variant("decimal commas", commas.as_str()).or_needs("csv_decimal_separator", ","),
        variant("decimal commas in quotes", CLEAN.replace("1234.50", "\"1234,50\"").replace("7.25", "\"7,25\""))
            .or_needs("csv_decimal_separator", ","),
        copied("a thousands separator", "data.csv", CLEAN.replace("1234.50", "\"1,234.50\""))
            .or_fails(&["data.csv", "price", "line 2"]),
        // No guess gets both of these right.
        dates("the day first", "02/01/2024", "04/03/2024", "%d/%m/%Y"),
        dates("the month first", "1/2/2024", "3/4/2024", "%m/%d/%Y"),
        dates("dates with dots", "02.01.2024", "04.03.2024", "%d.%m.%Y"),
        dates("dates with slashes, the year first", "2024/01/02", "2024/03/04", "%Y/%m/%d"),
        dates("dates with the month's name", "02 Jan 2024", "04 Mar 2024", "%d %b %Y"),
        variant("German Excel", windows_1252(&german))
            .option("csv_encoding", "windows-1252")
            .option("csv_decimal_separator", ",")
            .option("csv_date_format", "%d.%m.%Y"),
        copied("an extension in capitals", "DATA.CSV", CLEAN).dataset(),
        copied("a path with spaces and accents", "Büro 読 (copy 2)/my data.csv", CLEAN).dataset(),
    ]
}
