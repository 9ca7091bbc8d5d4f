//! Chooses each column's spelling from what was observed, and says why.
use ancho_core::{
    convert::{Guess, quoted, spelling},
    parameters::{CSV_DATE_FORMAT, CSV_DECIMAL_SEPARATOR, CSV_NULL, CSV_TIMESTAMP_FORMAT, TypeFlag},
    source::ReadOptions,
};
use arrow::datatypes::DataType;

use super::{Column, Stray, Trial};
use crate::{
    csv::{
        amounts,
        rows::{Leniency, Reading},
        sample::is_numeric,
        spellings::{Spelling, Support, date_parts},
    },
    note::{Note, Subject},
};

const DECIMAL_COMMA: Spelling = Spelling::Number { decimal_comma: true };

/// What becomes of a column that the options do not read.
enum Choice<'a> {
    Spelled(&'a Trial),
    /// With the readings and their options.
    Ambiguous(String),
    /// A stated format fails on it.
    Refused(String),
    Text,
}

/// What decides between the spellings of a file's columns.
pub(in crate::csv) struct Evidence<'a> {
    /// Those that read all values, by column.
    fitting: &'a [Trial],
    /// Those that are the only one of some column.
    settled: Vec<Spelling>,
    /// The stated formats that read a whole column.
    used: Vec<&'a String>,
    delimiter: u8,
    /// Nothing speaks for decimal points: no `0.5`, no commas between the columns, and no workbook's numbers.
    may_group_by_points: bool,
    options: &'a ReadOptions,
}

impl<'a> Evidence<'a> {
    pub fn new(columns: &[Column], fitting: &'a [Trial], delimiter: u8, options: &'a ReadOptions) -> Self {
        let alone = fitting.chunk_by(|a, b| a.column == b.column).filter(|trials| trials.len() == 1);
        let sure = alone.flatten().filter(|trial| trial.support == Support::Strong && trial.is_likely(delimiter));
        let settled: Vec<Spelling> = sure.filter(|trial| !trial.has_marks).map(|trial| trial.spelling).collect();
        let has_decimal_points = |column: &Column| {
            column.guess.data_type() == Ok(DataType::Float64) && readings_of_points(&column.guess).is_none()
        };
        let may_group_by_points = !options.is_sheet
            && !columns.iter().any(has_decimal_points)
            && (delimiter != b',' || columns.len() == 1 || settled.contains(&Spelling::Date("%d.%m.%Y")));
        let firsts = columns.iter().filter(|column| column.stray.is_none()).filter_map(|column| column.first.as_ref());
        let stated = options.text.date_format.iter().chain(&options.text.timestamp_format);
        let used = stated.filter(|format| firsts.clone().any(|value| spelling::is_date(value, format))).collect();
        Self { fitting, settled, used, delimiter, may_group_by_points, options }
    }

    /// Another column can settle a doubt.
    fn choose(&self, column: usize, stray: &Stray) -> Choice<'a> {
        let (value, place) = (stray.value.as_str(), format!("{} in line {}", quoted(&stray.value), stray.line));
        let trials: Vec<&Trial> = self.fitting.iter().filter(|trial| trial.column == column).collect();
        let formats: Vec<&str> = trials.iter().filter_map(|trial| trial.spelling.date_format()).collect();
        let (rules, or_declare) = (&self.options.text, format!("or declare the column as TEXT{TypeFlag}"));
        let with_time =
            rules.timestamp_format.as_ref().filter(|_| value.contains(':')).map(|format| ("timestamp", format));
        if let Some((kind, stated)) = with_time.or(rules.date_format.as_ref().map(|format| ("date", format))) {
            let is_date = |trial: &&Trial| {
                trial.spelling.has_day_first().is_some()
                    && (trial.is_likely(self.delimiter) || has_shape(value, stated))
            };
            let mismatch = format!("{place} does not match csv_{kind}_format, which is {}", quoted(stated));
            if !self.used.contains(&stated) && trials.iter().any(is_date) {
                return Choice::Refused(format!("{mismatch}; {}, {or_declare}", self.date_advice(value, &formats)));
            }
            if formats.is_empty() && (stray.is_among_numbers && has_shape(value, stated) || has_signs(value, stated)) {
                return Choice::Refused(format!("{mismatch}; correct it, {or_declare}"));
            }
        }
        if trials.iter().any(|trial| trial.has_marks) {
            return self.choose_with_marks(&trials);
        }
        let likely = trials.iter().filter(|trial| trial.is_likely(self.delimiter)).count();
        let settled: Vec<&Trial> =
            trials.iter().copied().filter(|trial| self.settled.contains(&trial.spelling)).collect();
        match settled[..] {
            // One mistyped date must not turn round the stated order in all its column.
            _ if self.reverses_stated(&formats) => Choice::Text,
            [only] if only.is_likely(self.delimiter) => Choice::Spelled(only),
            _ if value.contains(',') && trials.iter().any(|trial| trial.spelling == DECIMAL_COMMA) => {
                let advice = spelling::number_advice(value).unwrap_or_default();
                Choice::Ambiguous(format!("{place} may be a number; {advice}"))
            }
            _ if likely > 1 && !formats.is_empty() => {
                let advice = self.date_advice(value, &formats);
                Choice::Ambiguous(format!("{place} may have the day or the month first; {advice}"))
            }
            _ => Choice::Text,
        }
    }

    /// Such numbers may be codes, so a doubt leaves them strings.
    fn choose_with_marks(&self, trials: &[&'a Trial]) -> Choice<'a> {
        let is_stated = self.options.text.decimal_comma.is_some();
        let mut sure = trials.iter().copied().filter(|trial| {
            let is_alone = trials.len() == 1 && trial.support == Support::Strong;
            let is_shown = is_alone || self.settled.contains(&trial.spelling);
            if is_stated { is_alone } else { is_shown && trial.is_likely(self.delimiter) }
        });
        match (sure.next(), sure.next()) {
            (Some(only), None) => Choice::Spelled(only),
            _ => Choice::Text,
        }
    }

    /// The decimal separator that a formatted number needs, or may need.
    fn separator_advice(&self, value: &str) -> Option<String> {
        let bare = amounts::bare(value);
        let plain = bare.as_deref().unwrap_or(value);
        spelling::number_advice(plain)
            .filter(|_| self.options.text.decimal_comma.is_none() && plain.contains([',', '.']))
    }

    /// Whether one of the formats is the stated one for dates with day and month exchanged.
    fn reverses_stated(&self, formats: &[&str]) -> bool {
        let unordered = |format: &str| format.replace("%-", "%").replace("%d", "%m");
        let stated = self.options.text.date_format.as_deref().map(unordered);
        stated.is_some_and(|stated| formats.iter().any(|format| unordered(format) == stated))
    }

    /// Names an option that no other column needs.
    fn date_advice(&self, value: &str, formats: &[&str]) -> String {
        let is_free = |option: Option<&String>| option.is_none_or(|format| !self.used.contains(&format));
        let (rules, readings) = (&self.options.text, spelling::date_readings(value, formats));
        if is_free(rules.date_format.as_ref()) {
            spelling::date_advice(value, formats)
        } else if is_free(rules.timestamp_format.as_ref()) && !self.reverses_stated(formats) {
            let time = if value.contains(':') { ", followed by the format of the time" } else { "" };
            format!("for a second format, set {CSV_TIMESTAMP_FORMAT} to {readings}{time}")
        } else {
            format!("convert it in SQL, by to_date with {readings}")
        }
    }

    /// Why a column that looks like numbers or dates is a string.
    fn explain(&self, (column, name): (usize, &str), stray: &Stray) -> Option<String> {
        let mut trials = self.fitting.iter().filter(|trial| trial.column == column);
        let formats: Vec<&str> = trials.clone().filter_map(|trial| trial.spelling.date_format()).collect();
        let Stray { value, line, is_among_numbers } = stray;
        let advice = if !formats.is_empty() {
            format!("; if it is a date, {}", self.date_advice(value, &formats))
        } else if trials.clone().any(|trial| trial.has_marks) || (*is_among_numbers && amounts::bare(value).is_some()) {
            let separator = self.separator_advice(value).map(|advice| format!("; {advice}")).unwrap_or_default();
            format!("; if it is a number, declare the column as DOUBLE or DECIMAL{TypeFlag}{separator}")
        } else if let Some(Spelling::Number { decimal_comma }) = trials.next().map(|trial| trial.spelling) {
            format!("; if it is a number, set {CSV_DECIMAL_SEPARATOR} to '{}'", if decimal_comma { ',' } else { '.' })
        } else if !spelling::date_formats(value).is_empty() {
            ", and no format reads all its values as dates".to_owned()
        } else if has_other_digits(value) {
            "; numbers and dates need the ASCII digits 0 to 9: replace the others in the file, or by translate in SQL"
                .to_owned()
        } else if let Some(parts) = date_parts(value) {
            match parts {
                ..3 => ", since a date needs a day, a month and a year".to_owned(),
                3 => format!("; if it is a date, set {CSV_DATE_FORMAT} to its format"),
                _ => format!("; if it is a timestamp, set {CSV_TIMESTAMP_FORMAT} to its format"),
            }
        } else if !is_among_numbers {
            return None;
        } else if value == name {
            ", which repeats the header".to_owned()
        } else if value.len() <= 20
            && !value.contains(|c: char| c.is_numeric() || c.is_control() || "'\",;".contains(c))
        {
            match self.options.csv.null {
                None => format!("; if that stands for NULL, set {CSV_NULL} to '{value}'"),
                Some(_) => {
                    format!(
                        "; if that stands for NULL too, set {CSV_NULL} to a list, or give an import --null more \
                         than once"
                    )
                }
            }
        } else {
            String::new()
        };
        Some(format!("stays text because of {} in line {line}{advice}", quoted(value)))
    }
}

/// Both readings, if the values are numbers in which each point could separate thousands.
fn readings_of_points(guess: &Guess) -> Option<String> {
    let mut doubted = guess.clone();
    doubted.doubt_points();
    doubted.data_type().err().filter(|_| doubted.is_typed())
}

/// Whether a number or a date has digits such as full-width or Arabic-Indic ones.
fn has_other_digits(value: &str) -> bool {
    value.contains(|c: char| c.is_numeric() && !c.is_ascii())
        && (!value.contains(char::is_alphabetic) || date_parts(value).is_some())
}

/// Whether a value is made of numbers between the punctuation of a format.
fn has_shape(value: &str, format: &str) -> bool {
    let marks = |text: &str| text.chars().filter(|c| matches!(c, '/' | '.' | '-')).collect::<String>();
    let digits = value.split(' ').next().unwrap_or(value).bytes().filter(u8::is_ascii_digit).count();
    is_numeric(value) && (6..=8).contains(&digits) && marks(format).len() == 2 && marks(value) == marks(format)
}

/// Whether a value is a date with the signs of a format, such as 年, 月 and 日.
fn has_signs(value: &str, format: &str) -> bool {
    let signs = |text: &str| text.chars().filter(|c| !c.is_ascii() && c.is_alphabetic()).collect::<String>();
    date_parts(value).is_some() && !signs(format).is_empty() && signs(value) == signs(format)
}

impl Column {
    pub fn decide(
        self,
        (index, name): (usize, &str),
        evidence: &Evidence<'_>,
        notes: &mut Vec<Note>,
    ) -> (Guess, Reading) {
        let Self { mut guess, mut marker, stray, is_padded, .. } = self;
        // Such a column may be meant as strings, so two readings must not fail it.
        let is_lenient = is_padded || marker.is_some();
        let (mut reading, rules) = (Reading::default(), &evidence.options.text);
        let mut note = |subject: Subject, text: String| notes.push(Note { subject, text });
        match stray.as_ref().map(|stray| (stray, evidence.choose(index, stray))) {
            Some((_, Choice::Refused(why))) => guess = Guess::doubtful(why),
            Some((_, Choice::Ambiguous(readings))) => {
                if is_lenient {
                    guess.keep_ambiguous_text();
                }
                note(Subject::Text(index), format!("stays text, since {readings}"));
                return (guess, reading);
            }
            Some((_, Choice::Spelled(trial))) => {
                (guess, reading, marker) = (trial.guess.clone(), trial.spelling.reading(), trial.marker.clone());
                let subject = match trial.spelling.has_day_first() {
                    Some(day_first) => Subject::Dates(index, day_first),
                    None if trial.spelling == DECIMAL_COMMA => Subject::DecimalCommas(index),
                    None => Subject::Typed(index),
                };
                let text = if trial.has_marks {
                    let separator = if trial.spelling == DECIMAL_COMMA { "commas" } else { "points" };
                    format!(
                        "has decimal {separator}, and plus signs or marks between thousands; if they are codes, \
                         declare the column as TEXT{TypeFlag}"
                    )
                } else {
                    trial.spelling.note()
                };
                note(subject, text);
            }
            Some((stray, Choice::Text)) => {
                // No reading is likely, so the user need not choose one.
                guess.observe("a string", rules);
                if let Some(text) = evidence.explain((index, name), stray) {
                    note(Subject::Text(index), text);
                }
                // It shows only if the column's type is given.
                if amounts::bare(&stray.value).is_some() {
                    let doubt = match evidence.separator_advice(&stray.value) {
                        Some(_) => format!("; if its points separate thousands, set {CSV_DECIMAL_SEPARATOR} to ','"),
                        None => String::new(),
                    };
                    let text =
                        "has formatted numbers, which lose their units: `$5` and `5%` are 5, and `(1.5)` is -1.5";
                    note(Subject::Typed(index), format!("{text}{doubt}"));
                }
                return (guess, reading);
            }
            None if evidence.delimiter == b';' || evidence.settled.contains(&DECIMAL_COMMA) => guess.doubt_points(),
            None => {}
        }
        if guess.data_type().is_ok_and(|found| found.is_string()) && !guess.fits(&DataType::Null) {
            note(
                Subject::Text(index),
                "stays text, since no type keeps all its digits, time zones or kinds of values".into(),
            );
        }
        if let Some(readings) = readings_of_points(&guess) {
            // After an error, it shows only if the column's type is given.
            if guess.data_type().is_err() || evidence.may_group_by_points {
                note(Subject::Typed(index), format!("is read with a decimal point, though {readings}"));
            }
            note(Subject::Points(index), readings);
        }
        if let Err(readings) = guess.data_type() {
            note(Subject::Text(index), format!("stays text, since {readings}"));
        }
        if is_lenient {
            guess.keep_ambiguous_text();
        }
        if let Some(marker) = marker {
            if guess.fits(&DataType::Null) && evidence.options.csv.null.is_none() {
                let text =
                    format!("has only {}; if that stands for NULL, set {CSV_NULL} to '{marker}'", quoted(&marker));
                note(Subject::Text(index), text);
            }
            guess.observe("", rules);
            reading.leniency = Leniency::MarkersAndUnits;
            note(Subject::NullMarker(index), format!("has NULL where the file has {}", quoted(&marker)));
        }
        (guess, reading)
    }
}
