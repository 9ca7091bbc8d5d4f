//! The readers count the lines of a sheet's CSV file. Users count its rows, whose cells may have line breaks.

/// The rows that take several lines, in order. Rows and lines count from 1.
#[derive(Debug, Default)]
pub(super) struct SheetRows {
    long: Vec<LongRow>,
}

#[derive(Debug)]
struct LongRow {
    row: u64,
    first_line: u64,
    last_line: u64,
}

impl SheetRows {
    /// Takes the next field of the file into account.
    pub(super) fn add(&mut self, row: u64, field: &str) {
        if !field.contains(['\n', '\r']) {
            return;
        }
        let breaks = (field.matches(['\n', '\r']).count() - field.matches("\r\n").count()) as u64;
        if let Some(last) = self.long.last_mut().filter(|last| last.row == row) {
            last.last_line += breaks;
            return;
        }
        let first_line = self.long.last().map_or(row, |last| last.last_line + row - last.row);
        self.long.push(LongRow { row, first_line, last_line: first_line + breaks });
    }

    /// The row that has this line, which is also the number of rows in so many lines.
    pub(super) fn row(&self, line: u64) -> u64 {
        let begun = &self.long[..self.long.partition_point(|long| long.first_line <= line)];
        begun.last().map_or(line, |long| long.row + line.saturating_sub(long.last_line))
    }

    /// Replaces the line numbers of a reader's message, and the values that it advises for `csv_skip_rows`.
    pub(super) fn in_message(&self, message: &str) -> String {
        let mut words: Vec<String> = Vec::new();
        let (mut previous, mut is_quoted, mut is_advice) = ("", false, false);
        for word in message.split(' ') {
            let counts_lines = matches!(previous, "line" | "skipped") || (is_advice && matches!(previous, "to" | "or"));
            let digits = word.trim_end_matches([',', ':', ';', ')']);
            words.push(match digits.parse::<u64>() {
                Ok(line) if counts_lines && !is_quoted => format!("{}{}", self.row(line), &word[digits.len()..]),
                _ => word.to_owned(),
            });
            for _ in word.matches('`') {
                is_quoted = !is_quoted;
            }
            is_advice |= word == "csv_skip_rows";
            previous = word;
        }
        words.join(" ").replace("skipped 1 lines", "skipped 1 line")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_count_the_rows_of_a_sheet() {
        let mut rows = SheetRows::default();
        for (row, field) in [(1, "a\r\nb"), (1, "c\rd"), (2, "e"), (3, "f\ng")] {
            rows.add(row, field);
        }
        assert_eq!([0, 1, 2, 3, 4, 5, 6, 7].map(|line| rows.row(line)), [0, 1, 1, 1, 2, 3, 3, 4]);
        for (message, expected) in [
            ("at line 7, column n: `a line 7 b` is bad", "at line 4, column n: `a line 7 b` is bad"),
            ("at line 4: set csv_skip_rows to 4 or 3", "at line 2: set csv_skip_rows to 2 or 1"),
            ("skipped 3 lines above the header", "skipped 1 line above the header"),
            ("the years 00 to 39", "the years 00 to 39"),
        ] {
            assert_eq!(rows.in_message(message), expected);
        }
    }
}
