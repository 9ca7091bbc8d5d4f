//! Counts lines as the user does, for messages.
use ancho_core::source::ReadOptions;
use memchr::memchr_iter;

#[derive(Debug, Clone, Copy)]
pub enum LineCount {
    /// Every line break counts.
    Text,
    /// Those within quotes do not, so that lines are the rows of a sheet.
    Sheet,
}

impl LineCount {
    pub fn of(options: &ReadOptions) -> Self {
        if options.is_sheet { Self::Sheet } else { Self::Text }
    }

    /// The line breaks in a text that starts with a record.
    pub fn breaks(self, bytes: &[u8]) -> u64 {
        match self {
            Self::Text => {
                let lone_returns = memchr_iter(b'\r', bytes).filter(|at| bytes.get(at + 1) != Some(&b'\n')).count();
                (memchr_iter(b'\n', bytes).count() + lone_returns) as u64
            }
            // A sheet's quotes within quotes are doubled.
            Self::Sheet => bytes.split(|byte| *byte == b'"').step_by(2).map(|bare| Self::Text.breaks(bare)).sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_of_a_sheet_is_one_line() {
        let text = b"\"a\r\nb\",\"c\"\"\rd\"\ne,\n\"f\n";
        assert_eq!([LineCount::Text, LineCount::Sheet].map(|lines| lines.breaks(text)), [5, 2]);
    }
}
