//! A text of a spec that may name environment variables: `${env:LAKE_SECRET}`, or `${secrets:LAKE_SECRET}`, which means
//! the same here. A name that is no variable may be a file in the directory of secrets.
use std::{fmt, ops::Range, path::Path};

use serde::{Deserialize, Serialize};

use crate::runtime::{
    error::{Error, Result},
    redact,
};

/// A text as written, references included. It is stored and sent in this form, so the value of a variable stays in
/// the process that reads it; debug output hides a value that was written out.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

/// How a reference starts; it ends at the next `}`.
const OPENING: &str = "${";

/// The variable that names a directory with one file for each secret.
pub const DIRECTORY_VARIABLE: &str = "ANCHO_SECRETS_DIR";

/// The variable that is `true` if all nodes see the same directory, so that a scheduler may add secrets to it.
pub const SHARED_VARIABLE: &str = "ANCHO_SECRETS_SHARED";

/// The value of a reference in this process. A file is read each time, so it can change while the node runs.
pub(crate) fn lookup(name: &str) -> Option<String> {
    std::env::var(name).ok().or_else(|| {
        let directory = std::env::var_os(DIRECTORY_VARIABLE).filter(|directory| !directory.is_empty())?;
        let value = std::fs::read_to_string(Path::new(&directory).join(name)).ok()?;
        Some(value.trim_end_matches(['\r', '\n']).to_owned())
    })
}

impl Secret {
    /// Takes the text as it is; [`Secret::check`] tells whether its references are well formed.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Whether every `${…}` is a reference to an environment variable.
    ///
    /// # Errors
    /// Says which reference is not, and what to write.
    pub fn check(&self) -> Result<(), String> {
        references(&self.0).map(|_| ())
    }

    /// Whether it consists of references, so that storing it stores no secret.
    #[must_use]
    pub fn is_reference(&self) -> bool {
        let Ok(found) = references(&self.0) else { return false };
        !found.is_empty() && found.iter().map(|(span, _)| span.len()).sum::<usize>() == self.0.len()
    }

    /// Whether its value can change while this process runs, since a part of it comes from a file.
    pub(crate) fn is_renewable(&self) -> bool {
        references(&self.0).is_ok_and(|found| found.iter().any(|(_, name)| std::env::var_os(name).is_none()))
    }

    /// Whether it is a database's URL whose password, if it has one, is a reference.
    pub(crate) fn is_url_without_secret(&self) -> bool {
        let Ok(text) = self.resolve_with(|_| Some(String::new())) else { return false };
        let Some((scheme, rest)) = text.split_once("://") else { return false };
        let (user, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        let query = rest.split_once('?').map_or("", |(_, query)| query);
        let query = percent_encoding::percent_decode_str(query).decode_utf8_lossy().to_lowercase();
        scheme.chars().all(|c| c.is_ascii_lowercase() || c == '+')
            && user.split_once(':').is_none_or(|(_, password)| password.is_empty())
            && !address.contains([' ', ';'])
            && !["pass", "pwd", "secret", "token"].iter().any(|word| query.contains(word))
    }

    /// Checks that storing it stores nothing that listings hide in a URL.
    ///
    /// # Errors
    /// Says what to write instead, without quoting the text.
    pub fn check_urls(&self) -> Result<(), &'static str> {
        let written = self.resolve_with(|_| Some(String::new())).unwrap_or_else(|_| self.0.clone());
        if redact::urls(&written) == written {
            return Ok(());
        }
        Err("a secret in a URL would be stored: write a parameter's value as ${secrets:NAME}, and give a user, a \
             password or a key in the source's own parameters, such as `http_username`")
    }

    /// The text with the variables of this process put in.
    ///
    /// # Errors
    /// Names a variable that is not set.
    pub fn resolve(&self) -> Result<String> {
        self.resolve_with(lookup)
    }

    /// The text with `lookup`'s values put in.
    ///
    /// # Errors
    /// Names the variable for which `lookup` has no value.
    pub fn resolve_with(&self, lookup: impl Fn(&str) -> Option<String>) -> Result<String> {
        let mut resolved = String::with_capacity(self.0.len());
        let mut end = 0;
        for (span, name) in references(&self.0).map_err(Error::invalid)? {
            let value = lookup(name).ok_or_else(|| {
                Error::invalid(format!("the environment variable {name}, which a dataset refers to, is not set here"))
            })?;
            resolved.push_str(&self.0[end..span.start]);
            resolved.push_str(&value);
            end = span.end;
        }
        resolved.push_str(&self.0[end..]);
        Ok(resolved)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_reference() { &self.0 } else { "***" })
    }
}

/// Every `${env:NAME}` of a text, with the bytes it spans.
fn references(text: &str) -> Result<Vec<(Range<usize>, &str)>, String> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(start) = text[at..].find(OPENING).map(|offset| at + offset) {
        let inner = start + OPENING.len();
        let Some(end) = text[inner..].find('}').map(|offset| inner + offset) else {
            return Err("a reference `${` has no closing brace: write ${env:NAME}".to_owned());
        };
        let name = match text[inner..end].trim_start().split_once(':') {
            Some(("env" | "secrets", name)) => name.trim(),
            Some((store, _)) => {
                return Err(format!("`{store}` is not a place that secrets can come from: write ${{env:NAME}}"));
            }
            None => return Err("a reference names its place: write ${env:NAME}".to_owned()),
        };
        let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) || !name.chars().all(word) {
            return Err(format!("`{name}` is not the name of an environment variable"));
        }
        found.push((start..end + 1, name));
        at = end + 1;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_put_in_where_they_are_named() {
        let lookup = |name: &str| (name == "KEY").then(|| "k-1".to_owned());
        for (text, value) in
            [("plain", "plain"), ("${env:KEY}", "k-1"), ("a${env:KEY}b${secrets:KEY}", "ak-1bk-1"), ("", "")]
        {
            assert_eq!(Secret::new(text).resolve_with(lookup).expect(text), value);
        }
        let error = Secret::new("${env:MISSING}").resolve_with(lookup).expect_err("not set");
        assert!(error.message.contains("MISSING"), "{error}");
    }

    #[test]
    fn references_that_cannot_be_resolved_are_refused() {
        for text in ["${env:}", "${KEY}", "${vault:KEY}", "${env:KEY", "${env:a b}", "${env:1A}"] {
            assert!(Secret::new(text).check().is_err(), "{text}");
        }
        for text in ["$5", "a $ {b}", "${env:A_1}"] {
            assert_eq!(Secret::new(text).check(), Ok(()), "{text}");
        }
    }

    #[test]
    fn a_url_may_be_stored_unless_it_has_a_password() {
        for text in ["postgres://h/d", "mysql://u@h:1/d", "postgresql://${ env:U }:${ secrets:P }@h/d?sslmode=prefer"] {
            assert!(Secret::new(text).is_url_without_secret(), "{text}");
        }
        for text in ["a://u:p@h", "a://u:p/q@h", "a://u:x${env:P}@h", "a://h?%70assword=p", "password=a://b", "host=h"]
        {
            assert!(!Secret::new(text).is_url_without_secret(), "{text}");
        }
    }

    #[test]
    fn debug_output_hides_values() {
        for text in ["hunter2", "", "${env:A}hunter2${env:B}", "${env:A", "${hunter2}"] {
            assert_eq!((format!("{:?}", Secret::new(text)).as_str(), Secret::new(text).is_reference()), ("***", false));
        }
        for text in ["${env:KEY}", "${secrets:A}${env:B}", "${ secrets:A }"] {
            assert_eq!((format!("{:?}", Secret::new(text)).as_str(), Secret::new(text).is_reference()), (text, true));
        }
    }
}
