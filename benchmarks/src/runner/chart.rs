//! A run as an SVG bar chart: each query's time as a multiple of a peer's, on a logarithmic axis.

use super::report::Report;
use crate::dataset::Benchmark;
use anyhow::Context;
use std::fmt::Write;

const WIDTH: f64 = 760.0;

/// The axis, with room for the queries' titles on its left and for their ratios on its right.
const LEFT: f64 = 290.0;
const RIGHT: f64 = 690.0;

/// Where the first bar's row begins, and the height of a row.
const TOP: f64 = 84.0;
const ROW: f64 = 18.0;

/// The chart has its own background, so it stays readable when the page's theme is not the browser's.
pub(crate) const STYLE: &str = "text{font:12px sans-serif;fill:#1f2328}.heading{font-size:14px;font-weight:bold}\
    .page{fill:#fff}.grid{stroke:#d0d7de}.even{stroke:#1f2328}.faster{fill:#0969da}.slower{fill:#bc4c00}\
    @media(prefers-color-scheme:dark){text{fill:#e6edf3}.page{fill:#0d1117}.grid{stroke:#3d444d}\
    .even{stroke:#e6edf3}.faster{fill:#58a6ff}.slower{fill:#f0883e}}";

/// Ratios from 2^`low` to 2^`high`.
struct Axis {
    low: i32,
    high: i32,
}

impl Axis {
    /// Holds all `ratios`, and at least ½ to 2.
    fn around(ratios: impl Iterator<Item = f64>) -> Self {
        let (low, high) = ratios.fold((0.5_f64, 2.0_f64), |(low, high), ratio| (low.min(ratio), high.max(ratio)));
        Self { low: low.log2().floor() as i32, high: high.log2().ceil() as i32 }
    }

    fn x(&self, ratio: f64) -> f64 {
        LEFT + (RIGHT - LEFT) * (ratio.log2() - f64::from(self.low)) / f64::from(self.high - self.low)
    }
}

/// Draws the first engine's median times divided by those of the engine named `peer`.
///
/// # Errors
/// When that engine was no peer of the run.
pub fn chart(report: &Report, benchmark: Benchmark, peer: &str) -> anyhow::Result<String> {
    let at = report.engines.iter().position(|name| name == peer).filter(|at| *at > 0);
    let at = at.with_context(|| format!("the chart needs {peer} as a peer"))?;
    let ratios: Vec<Option<f64>> =
        report.queries.iter().map(|query| query.medians(at).map(|(ours, theirs)| ours / theirs)).collect();
    let axis = Axis::around(ratios.iter().flatten().copied());
    let bottom = TOP + ROW * ratios.len() as f64;
    let height = bottom + 12.0;
    let heading = escape(&format!(
        "{} at scale {}: time of {} ÷ {peer} (below 1 is faster)",
        benchmark.title(),
        report.scale,
        report.engines[0]
    ));

    let mut svg = String::new();
    writeln!(
        svg,
        r#"<svg xmlns="http://www.w3.org/2000/svg" role="img" width="{WIDTH}" viewBox="0 0 {WIDTH} {height}">"#
    )?;
    writeln!(svg, "<title>{heading}</title>\n<style>{STYLE}</style>")?;
    writeln!(svg, r#"<rect class="page" width="{WIDTH}" height="{height}" rx="6"/>"#)?;
    writeln!(svg, r#"<text class="heading" x="16" y="26">{heading}</text>"#)?;
    if let Some(summary) = report.summary(at) {
        writeln!(svg, r#"<text x="16" y="46">{}</text>"#, escape(&summary.to_string()))?;
    }
    for power in axis.low..=axis.high {
        let (x, size) = (axis.x(2_f64.powi(power)), 2_f64.powi(power.abs()));
        let label = if power < 0 { format!("1/{size}") } else { size.to_string() };
        let class = if power == 0 { "even" } else { "grid" };
        writeln!(svg, r#"<line class="{class}" x1="{x:.1}" x2="{x:.1}" y1="{TOP}" y2="{bottom}"/>"#)?;
        writeln!(svg, r#"<text x="{x:.1}" y="{}" text-anchor="middle">{label}</text>"#, TOP - 6.0)?;
    }
    for (row, (query, ratio)) in report.queries.iter().zip(ratios).enumerate() {
        let top = TOP + ROW * row as f64;
        let (bar, baseline) = (top + 3.0, top + 13.0);
        writeln!(svg, r#"<text x="16" y="{baseline}">Q{} {}</text>"#, query.number, escape(&query.title))?;
        if let Some(ratio) = ratio {
            let (x, width) = (axis.x(ratio.min(1.0)), (axis.x(ratio) - axis.x(1.0)).abs());
            let class = if ratio > 1.0 { "slower" } else { "faster" };
            writeln!(svg, r#"<rect class="{class}" x="{x:.1}" y="{bar}" width="{width:.1}" height="12"/>"#)?;
        }
        let value = ratio.map_or_else(|| "failed".to_owned(), |ratio| format!("{ratio:.2}"));
        writeln!(svg, r#"<text x="{}" y="{baseline}" text-anchor="end">{value}</text>"#, WIDTH - 16.0)?;
    }
    Ok(svg + "</svg>\n")
}

pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::summary::tests::report;

    #[test]
    fn bars_start_at_one_and_a_failed_query_has_none() {
        let mut report = report(&[[Some(30.0), Some(10.0), None], [Some(3.0), Some(10.0), None], [None; 3]]);
        report.queries[0].title = "a < b & c".to_owned();
        let svg = chart(&report, Benchmark::Tpch, "duckdb").expect("drawn");
        // The axis goes from 1/4 to 4, so a doubling is 100 wide and 1 is at 490.
        assert!(svg.contains(r#"<rect class="slower" x="490.0" y="87" width="158.5""#), "{svg}");
        assert!(svg.contains(r#"<rect class="faster" x="316.3" y="105" width="173.7""#), "{svg}");
        assert_eq!(svg.matches("<rect").count(), 3, "{svg}");
        for text in [">1/4<", ">Q1 a &lt; b &amp; c<", ">0.30<", ">failed<", "without Q3<"] {
            assert!(svg.contains(text), "{text} in {svg}");
        }
        assert!(chart(&report, Benchmark::Tpch, "sqlite").is_err());
    }
}
