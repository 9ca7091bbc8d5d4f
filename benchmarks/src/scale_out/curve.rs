//! The times of one workload by the number of executors.

use std::fmt;

use serde::Serialize;

/// One workload on clusters of several sizes.
#[derive(Debug, Serialize)]
pub struct Curve {
    pub name: &'static str,
    /// What is timed, such as `Q1`.
    pub steps: Vec<String>,
    pub points: Vec<Point>,
}

/// One cluster.
#[derive(Debug, Clone, Serialize)]
pub struct Point {
    pub executors: usize,
    /// The median elapsed time of each step.
    pub seconds: Vec<f64>,
    /// Of all nodes and steps.
    pub cpu_seconds: f64,
    /// The sum of the CPU times of each step's busiest node.
    pub busiest_seconds: f64,
    /// The executors shared cores, so `busiest_seconds` stands in for the elapsed time.
    pub model: bool,
}

impl Point {
    /// The times of this cluster and of `other`. A model is only compared with a model.
    pub fn beside(&self, other: &Self) -> [f64; 2] {
        [self, other].map(|point| if self.model || other.model { point.busiest_seconds } else { point.total() })
    }

    fn total(&self) -> f64 {
        self.seconds.iter().sum()
    }
}

impl Curve {
    /// Against the first cluster; `None` if a time was too short to measure.
    pub(super) fn speed_up(&self, point: &Point) -> Option<f64> {
        let [first, this] = self.points.first()?.beside(point);
        (first > 0.0 && this > 0.0).then_some(first / this)
    }

    pub(super) fn is_model(&self, point: &Point) -> bool {
        point.model || self.points.first().is_some_and(|first| first.model)
    }
}

impl fmt::Display for Curve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: elapsed seconds", self.name)?;
        let mut row = |label: &str, cell: &dyn Fn(&Point) -> String| {
            write!(f, "{label:<14}")?;
            self.points.iter().try_for_each(|point| write!(f, "{:>12}", cell(point)))?;
            writeln!(f)
        };
        row("executors", &|point| point.executors.to_string())?;
        for (at, step) in self.steps.iter().enumerate() {
            row(step, &|point| format!("{:.3}", point.seconds[at]))?;
        }
        row("total", &|point| format!("{:.3}", point.total()))?;
        row("CPU seconds", &|point| format!("{:.3}", point.cpu_seconds))?;
        row("speed-up", &|point| match self.speed_up(point) {
            Some(ratio) if self.is_model(point) => format!("model {ratio:.2}"),
            Some(ratio) => format!("{ratio:.2}"),
            None => "-".to_owned(),
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::scale_out) fn curve() -> Curve {
        let points = [(1, 12.0, 9.0), (2, 8.0, 5.0), (4, 9.0, 3.0)].map(|(executors, seconds, busiest_seconds)| {
            Point { executors, seconds: vec![seconds], cpu_seconds: 10.0, busiest_seconds, model: executors > 2 }
        });
        Curve { name: "bucketed", steps: vec!["Q1".to_owned()], points: points.to_vec() }
    }

    #[test]
    fn a_model_is_labelled_and_compares_cpu_times() {
        let text = curve().to_string().split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.ends_with("speed-up 1.00 1.50 model 3.00"), "{text}");
    }
}
