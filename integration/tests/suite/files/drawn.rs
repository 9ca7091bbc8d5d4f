//! Random tables, saved in random ways. Each loads with its values, or the message names an option that leads there.
use ancho_integration::run;
use anyhow::{Result, bail};
use chrono::NaiveDate;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    data::{utf16_le, windows_1252},
    spellings::load,
};

struct Drawn {
    text: String,
    bytes: Vec<u8>,
    table: String,
    /// What the file's author knows.
    options: Vec<(&'static str, String)>,
}

fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())]
}

fn grouped(number: u32, mark: &str) -> String {
    if number < 1000 {
        number.to_string()
    } else {
        format!("{}{mark}{:03}", grouped(number / 1000, mark), number % 1000)
    }
}

fn draw(random: &mut StdRng) -> Drawn {
    let delimiter = pick(random, &[",", ";", "\t", "|"]);
    let (decimal, thousands) = pick(random, &[(".", ""), (".", ","), (",", ""), (",", ".")]);
    let dates = pick(random, &["%Y-%m-%d", "%d/%m/%Y", "%-m/%-d/%Y", "%d.%m.%Y", "%m/%d/%y", "%d/%m/%y", "%b %-d, %Y"]);
    let (null, padding) = (pick(random, &["", "NA", "-"]), delimiter.repeat(pick(random, &[0, 3])));
    let title = pick(random, &[&[][..], &["Sales"], &["Sales", ""], &["Sales", "All shops", ""]]);
    let footer = pick(random, &[&[][..], &["Source: survey"], &["", "Source: survey", "Page 1"]]);

    let mut lines: Vec<String> = title.iter().map(|line| format!("{line}{padding}")).collect();
    lines.push(["name", "units", "price", "day"].join(delimiter));
    let mut table = "name|units BIGINT|price DOUBLE|day DATE".to_owned();
    for row in 0..random.random_range(1..8) {
        let name = pick(random, &["Zoë", "Lee, Ann", "a;b", "5\" nail", "two\nlines"]);
        let [units, price] = [(); 2].map(|()| random.random_range(0..10_000_000_u32) / pick(random, &[1, 100, 10_000]));
        let units = (row == 0 || random.random_bool(0.8)).then_some(units);
        let (fraction, days) = (pick(random, &["5", "25", "125"]), random.random_range(11_000..21_000));
        let day = NaiveDate::from_epoch_days(days).unwrap_or_default();
        let shown = units.map_or_else(|| "NULL".to_owned(), |units| units.to_string());
        table += &format!(" / {name}|{shown}|{price}.{fraction}|{day}");
        let fields = [
            name.to_owned(),
            units.map_or_else(|| null.to_owned(), |units| grouped(units, thousands)),
            format!("{}{decimal}{fraction}", grouped(price, thousands)),
            day.format(dates).to_string(),
        ];
        let quote = |field: String| match field.contains(delimiter) || field.contains(['"', '\n']) {
            true => format!("\"{}\"", field.replace('"', "\"\"")),
            false => field,
        };
        lines.push(fields.map(quote).join(delimiter));
        lines.extend(random.random_bool(0.1).then(String::new));
    }
    lines.extend(footer.iter().map(|line| format!("{line}{padding}")));
    let line_end = pick(random, &["\n", "\r\n"]);
    let text = lines.join(line_end) + line_end;
    let (encoding, bytes) = match random.random_range(0..4) {
        0 => ("windows-1252", windows_1252(&text)),
        1 => ("utf-16le", utf16_le(&format!("\u{feff}{text}"))),
        _ => ("utf-8", text.clone().into_bytes()),
    };
    let stated = [
        ("encoding", encoding),
        ("decimal_separator", decimal),
        ("date_format", dates),
        ("null", null),
        ("delimiter", delimiter),
    ];
    let mut options = vec![("skip_footer", footer.len().to_string()), ("skip_rows", title.len().to_string())];
    options.extend(stated.map(|(name, value)| (name, value.to_owned())));
    Drawn { text, bytes, table, options }
}

/// Returns how many options it took.
async fn follow_advice(drawn: &Drawn) -> Result<usize> {
    let mut given = vec![("has_header", "auto")];
    loop {
        let (table, said) = load(&drawn.bytes, &given).await;
        if table == drawn.table {
            return Ok(given.len() - 1);
        }
        let mut known = drawn.options.iter().map(|(name, value)| (*name, value.as_str()));
        match known.find(|option| !given.contains(option) && said.contains(&format!("csv_{}", option.0))) {
            Some(option) => given.push(option),
            None => bail!("{:?} with {given:?}: {table:?} ({said})", drawn.text),
        }
    }
}

fn check(seeds: std::ops::Range<u64>) {
    run(async move {
        let (mut failures, mut without_options) = (Vec::new(), 0);
        for seed in seeds.clone() {
            match follow_advice(&draw(&mut StdRng::seed_from_u64(seed))).await {
                Ok(options) => without_options += u64::from(options == 0),
                Err(error) => failures.push(format!("seed {seed}: {error}")),
            }
        }
        assert!(failures.is_empty(), "{} failures:\n{}", failures.len(), failures[..failures.len().min(25)].join("\n"));
        assert!(without_options * 20 > seeds.end - seeds.start, "only {without_options} files needed no option");
        Ok(())
    });
}

#[test]
fn a_table_loads_as_it_was_or_the_cause_is_named() {
    check(0..150);
}

mod full {
    #[test]
    fn many_tables() {
        super::check(150..2000);
    }
}
