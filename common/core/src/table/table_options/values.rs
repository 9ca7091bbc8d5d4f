//! The kinds of values that table options take. Each has a `read` for stored values, which gives `None` for `auto`.
use crate::table::fields::alternatives;

/// Largest number that an option takes: it fits every integer type that reads it.
const LARGEST: u64 = i64::MAX as u64;

/// The values that an option allows.
pub(super) trait Values {
    /// Validates user input. Errors say what to write.
    fn check(&self, text: &str) -> Result<(), String>;

    /// The allowed values, in Markdown.
    fn describe(&self) -> String;
}

/// One of these words.
pub(super) struct Words<T: 'static>(pub(super) &'static [(&'static str, T)]);

impl<T: Copy> Words<T> {
    pub(super) fn read(&self, text: &str) -> Result<Option<T>, String> {
        let found = self.0.iter().find(|(word, _)| *word == text);
        let wrong = || format!("`{text}` is not possible here: write {}", alternatives(&self.words()));
        found.map(|(_, value)| Some(*value)).ok_or_else(wrong)
    }

    fn words(&self) -> Vec<&'static str> {
        self.0.iter().map(|(word, _)| *word).collect()
    }
}

impl<T: Copy> Values for Words<T> {
    fn check(&self, text: &str) -> Result<(), String> {
        self.read(text).map(drop)
    }

    fn describe(&self) -> String {
        format!("`{}`", self.words().join("`, `"))
    }
}

/// As [`Words`], for snapshot options: these ignore surrounding blanks and have their own error message.
pub(super) struct Choice<T: 'static>(pub(super) &'static [(&'static str, T)]);

impl<T: Copy> Choice<T> {
    pub(super) fn read(&self, text: &str) -> Result<Option<T>, String> {
        let (text, words) = (text.trim(), Words(self.0));
        words
            .read(text)
            .map_err(|_| format!("`{text}` is not possible here: write one of {}", words.words().join(", ")))
    }
}

impl<T: Copy> Values for Choice<T> {
    fn check(&self, text: &str) -> Result<(), String> {
        self.read(text).map(drop)
    }

    fn describe(&self) -> String {
        Words(self.0).describe()
    }
}

/// A whole number in a range, or one of these words. `auto` means the default; any other word means 0.
pub(super) enum Number {
    AtLeast(u64, &'static [&'static str]),
    AtMost(u64, &'static [&'static str]),
}

impl Number {
    /// Does not check the range, which another release may have had wider.
    pub(super) fn read(&self, text: &str) -> Result<Option<u64>, String> {
        match text.parse() {
            Ok(number) => Ok(Some(number)),
            Err(_) if text == "auto" => Ok(None),
            Err(_) if self.words().iter().any(|word| *word != "auto") => Ok(Some(0)),
            Err(_) => Err(self.problem(text)),
        }
    }

    fn words(&self) -> &'static [&'static str] {
        match *self {
            Self::AtLeast(_, words) | Self::AtMost(_, words) => words,
        }
    }

    fn problem(&self, text: &str) -> String {
        let range = match self {
            Self::AtLeast(least, _) => format!("of at least {least}"),
            Self::AtMost(most, _) => format!("from 0 to {most}"),
        };
        let or = if self.words().is_empty() { String::new() } else { format!(", or {}", alternatives(self.words())) };
        format!("`{text}` is not possible here: write a whole number {range}{or}")
    }
}

impl Values for Number {
    fn check(&self, text: &str) -> Result<(), String> {
        let range = match *self {
            Self::AtLeast(least, _) => least..=LARGEST,
            Self::AtMost(most, _) => 0..=most,
        };
        let allowed = self.words().contains(&text) || text.parse::<u64>().is_ok_and(|number| range.contains(&number));
        if allowed { Ok(()) } else { Err(self.problem(text)) }
    }

    fn describe(&self) -> String {
        let range = match self {
            Self::AtLeast(0, _) => "a number".to_owned(),
            Self::AtLeast(least, _) => format!("at least {least}"),
            Self::AtMost(most, _) => format!("0 to {most}"),
        };
        self.words().iter().fold(range, |text, word| format!("{text}, `{word}`"))
    }
}

/// Column names separated by commas.
pub(super) struct Columns;

impl Columns {
    pub(super) fn read(&self, text: &str) -> Result<Option<Vec<String>>, String> {
        Ok(Some(text.split(',').map(|name| name.trim().to_owned()).collect()))
    }
}

impl Values for Columns {
    fn check(&self, text: &str) -> Result<(), String> {
        if text.split(',').any(|name| name.trim().is_empty()) {
            return Err("write the names of columns, separated by commas".to_owned());
        }
        Ok(())
    }

    fn describe(&self) -> String {
        "`'a, b'`".to_owned()
    }
}

/// A format of its own: its description and its parser.
pub(super) struct Custom<T>(pub(super) &'static str, pub(super) fn(&str) -> Result<T, String>);

impl<T> Custom<T> {
    pub(super) fn read(&self, text: &str) -> Result<Option<T>, String> {
        (self.1)(text).map(Some)
    }
}

impl<T> Values for Custom<T> {
    fn check(&self, text: &str) -> Result<(), String> {
        self.read(text).map(drop)
    }

    fn describe(&self) -> String {
        self.0.to_owned()
    }
}

/// A format that costs too much to parse whenever the options are read: its description and its check.
pub(super) struct Checked(pub(super) &'static str, pub(super) fn(&str) -> Result<(), String>);

impl Checked {
    pub(super) fn read(&self, text: &str) -> Result<Option<String>, String> {
        Ok(Some(text.to_owned()))
    }
}

impl Values for Checked {
    fn check(&self, text: &str) -> Result<(), String> {
        (self.1)(text)
    }

    fn describe(&self) -> String {
        self.0.to_owned()
    }
}

/// No value is allowed, for this reason.
pub(super) struct Refused(pub(super) &'static str);

impl Values for Refused {
    fn check(&self, _: &str) -> Result<(), String> {
        Err(self.0.to_owned())
    }

    fn describe(&self) -> String {
        "none".to_owned()
    }
}
