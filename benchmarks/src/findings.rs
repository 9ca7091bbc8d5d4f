//! The figures of a run in sections, printed as they come. A section that fails costs only its own figures.

use anyhow::ensure;
use serde::Serialize;

use crate::{
    measure::{Better, Measure},
    outln,
};

/// What a run has found so far.
#[derive(Debug, Default, Serialize)]
pub struct Findings {
    measures: Vec<Measure>,
    /// What was left out, and why.
    notes: Vec<String>,
    failures: Vec<String>,
}

impl Findings {
    /// Adds a number per second. A peer that could not be measured has the figure NaN.
    pub fn rate(&mut self, name: &str, ancho: f64, peer: (&'static str, f64), aim: Option<f64>) {
        self.add(Measure { better: Better::Higher, ..measure(name, "/s", ancho, peer, aim) });
    }

    /// Adds a figure of which less is better.
    pub fn cost(&mut self, name: &str, unit: &'static str, ancho: f64, peer: (&'static str, f64), aim: Option<f64>) {
        self.add(measure(name, unit, ancho, peer, aim));
    }

    /// Adds the first run of both sides in milliseconds, and the medians of the others with the aim.
    pub fn runs(&mut self, name: &str, ancho: &[f64], (peer, theirs): (&'static str, &[f64]), aim: Option<f64>) {
        self.cost(&format!("{name}, first run"), "ms", ancho[0], (peer, theirs[0]), None);
        self.cost(name, "ms", percentile(&ancho[1..], 50), (peer, percentile(&theirs[1..], 50)), aim);
    }

    /// Adds a time in seconds that should be a multiple of the other one.
    pub fn speed_up(&mut self, name: &str, before: f64, after: (&'static str, f64), aim: Option<f64>) {
        self.add(Measure { better: Better::Higher, ..measure(name, "s", before, after, aim) });
    }

    fn add(&mut self, measure: Measure) {
        let measure = Measure { aim: measure.aim.filter(|_| !measure.ratio().is_nan()), ..measure };
        print(&measure);
        self.measures.push(measure);
    }

    /// Prints the figures that have an aim again, as one table.
    pub fn print_aims(&self) {
        self.measures.iter().filter(|measure| measure.aim.is_some()).for_each(print);
    }

    /// Adds figures that have been printed already.
    pub fn extend(&mut self, measures: Vec<Measure>) {
        self.measures.extend(measures);
    }

    /// Adds all that another part of the run has found and printed.
    pub fn append(&mut self, other: Self) {
        self.measures.extend(other.measures);
        self.notes.extend(other.notes);
        self.failures.extend(other.failures);
    }

    /// Adds a remark that does not fail the run.
    pub fn note(&mut self, text: String) {
        outln!("note: {text}");
        self.notes.push(text);
    }

    /// The value of a section that succeeded. A failure is printed, and fails the run at its end.
    pub fn check<T>(&mut self, section: &str, result: anyhow::Result<T>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                let text = format!("{section}: {error:#}");
                outln!("FAILED {text}");
                self.failures.push(text);
                None
            }
        }
    }

    /// Prints the last line.
    ///
    /// # Errors
    /// A section failed. A missed aim is no error.
    pub fn conclude(&self) -> anyhow::Result<()> {
        let count = |reached| self.measures.iter().filter(|measure| measure.reached() == Some(reached)).count();
        outln!("aims: {} met, {} missed; failures: {}", count(true), count(false), self.failures.len());
        ensure!(self.failures.is_empty(), "{}", self.failures.join("; "));
        Ok(())
    }
}

fn print(measure: &Measure) {
    outln!("{}{}", measure.line(), if measure.reached() == Some(true) { "  (met)" } else { "" });
}

pub(crate) fn measure(
    name: &str,
    unit: &'static str,
    ancho: f64,
    peer: (&'static str, f64),
    aim: Option<f64>,
) -> Measure {
    Measure { name: name.to_owned(), unit, better: Better::Lower, ancho, peer: peer.0, peer_figure: peer.1, aim }
}

/// By nearest rank; NaN without values.
pub fn percentile(values: &[f64], percent: usize) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get((sorted.len() * percent).div_ceil(100).saturating_sub(1)).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_section_fails_the_run_and_a_missing_peer_judges_nothing() {
        let mut findings = Findings::default();
        findings.rate("missed", 1.0, ("peer", 2.0), Some(3.0));
        findings.rate("alone", 1.0, ("peer", f64::NAN), Some(3.0));
        assert_eq!(findings.check("first", Ok(1)), Some(1));
        assert!(findings.conclude().is_ok());

        assert_eq!(findings.check::<()>("second", Err(anyhow::anyhow!("a wrong row"))), None);
        findings.cost("met", "ms", 1.0, ("peer", 2.0), Some(3.0));
        let verdicts: Vec<_> = findings.measures.iter().map(Measure::reached).collect();
        assert_eq!(verdicts, [Some(false), None, Some(true)]);
        assert_eq!(findings.conclude().expect_err("a failure").to_string(), "second: a wrong row");
    }
}
