//! Speed-up against executors as an SVG line chart.

use std::fmt::Write;

use anyhow::Context;

use super::curve::Curve;
use crate::runner::chart::{STYLE, escape};

const LEFT: f64 = 60.0;
const RIGHT: f64 = 580.0;
const TOP: f64 = 70.0;
const BOTTOM: f64 = 370.0;
const LEGEND: f64 = 610.0;
/// Readable on both backgrounds.
const COLORS: [&str; 4] = ["#2f81f7", "#db6d28", "#2da44e", "#a371f7"];

/// Draws curves over the same cluster sizes, beside linear speed-up.
pub fn chart(curves: &[Curve], conditions: &str) -> anyhow::Result<String> {
    let sizes: Vec<f64> = curves.iter().take(1).flat_map(|c| &c.points).map(|p| p.executors as f64).collect();
    let first = *sizes.first().context("no speed-up was measured, so there is no chart")?;
    let largest = sizes.iter().copied().fold(first, f64::max);
    let speed_ups = curves.iter().flat_map(|curve| curve.points.iter().filter_map(|point| curve.speed_up(point)));
    let highest = speed_ups.fold(largest / first, f64::max).ceil();
    let x = |executors: f64| (LEFT + (RIGHT - LEFT) * executors / largest).round();
    let y = |speed_up: f64| (BOTTOM - (BOTTOM - TOP) * speed_up / highest).round();

    let heading = "Speed-up by the number of executors (dashed: linear)";
    let mut svg = String::new();
    writeln!(svg, r#"<svg xmlns="http://www.w3.org/2000/svg" role="img" width="760" viewBox="0 0 760 404">"#)?;
    writeln!(svg, "<title>{heading}</title>\n<style>{STYLE}</style>")?;
    writeln!(svg, r#"<rect class="page" width="760" height="404" rx="6"/>"#)?;
    writeln!(svg, r#"<text class="heading" x="16" y="26">{heading}</text>"#)?;
    writeln!(svg, r#"<text x="16" y="46">{}</text>"#, escape(conditions))?;
    for tick in (0..=highest as usize).step_by((highest as usize).div_ceil(10)) {
        let y = y(tick as f64);
        writeln!(svg, r#"<line class="grid" x1="{LEFT}" x2="{RIGHT}" y1="{y}" y2="{y}"/>"#)?;
        writeln!(svg, r#"<text x="{LEFT}" y="{y}" dx="-8" dy="4" text-anchor="end">{tick} ×</text>"#)?;
    }
    for size in &sizes {
        writeln!(svg, r#"<text x="{}" y="{BOTTOM}" dy="18" text-anchor="middle">{size}</text>"#, x(*size))?;
    }
    writeln!(svg, r#"<path class="even" stroke-dasharray="4" d="M{LEFT} {BOTTOM}L{RIGHT} {}"/>"#, y(largest / first))?;
    for (row, (curve, color)) in curves.iter().zip(COLORS.iter().cycle()).enumerate() {
        let (mut line, mut label) = (Vec::new(), curve.name.to_owned());
        for point in &curve.points {
            let Some(speed_up) = curve.speed_up(point) else { continue };
            let (x, y) = (x(point.executors as f64), y(speed_up));
            let (fill, remark) = if curve.is_model(point) { ("none", ", model") } else { (*color, "") };
            writeln!(svg, r#"<circle cx="{x}" cy="{y}" r="4" stroke="{color}" fill="{fill}"/>"#)?;
            line.push(format!("{x},{y}"));
            label = format!("{} {speed_up:.1} ×{remark}", curve.name);
        }
        writeln!(svg, r#"<polyline points="{}" stroke="{color}" stroke-width="2" fill="none"/>"#, line.join(" "))?;
        writeln!(svg, r#"<text x="{LEGEND}" y="{TOP}" dy="{}" style="fill:{color}">{label}</text>"#, 4 + 20 * row)?;
    }
    Ok(svg + "</svg>\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scale_out::curve::tests::curve;

    #[test]
    fn points_lie_at_their_speed_up() {
        let svg = chart(&[curve()], "a < b").expect("drawn");
        // An executor is 130 wide, and a speed-up of one is 75 high.
        for text in [r#"points="190,295 320,258 580,145""#, ">bucketed 3.0 ×, model<", ">a &lt; b<"] {
            assert!(svg.contains(text), "{text} in {svg}");
        }
    }
}
