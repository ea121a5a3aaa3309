//! Draws the case `latency` as SVG: latency against throughput, with a curve for each system.

use std::fmt::Write as _;

use crate::report::{Rates, Report, count};

/// Colours that differ for readers who are colour-blind, and dashes for those without colour.
const STYLES: [(&str, &str); 3] = [("#0072b2", "none"), ("#d55e00", "7 3"), ("#007a5a", "2 3")];

/// The panels lie at these distances from the left, and between these from the top.
const LEFT: [f64; 2] = [56.0, 436.0];
const WIDTH: f64 = 304.0;
const TOP: f64 = 68.0;
const BOTTOM: f64 = 368.0;

/// It has its own background, so that it reads the same on a dark page.
const HEAD: &str = r##"<svg xmlns="http://www.w3.org/2000/svg" width="780" height="420"
  viewBox="0 0 780 420" role="img" font-family="sans-serif" font-size="12" fill="#1f2937"
  text-anchor="middle">
<title>Latency against throughput of durable writes</title>
<rect width="780" height="420" rx="6" fill="#fff"/>
<text x="740" y="26" text-anchor="end">The numbers at the points are clients.</text>
"##;

/// A number of clients, and what a system did with them.
type Point<'a> = (&'a str, &'a Rates);

/// The plot, if `report` has the case.
pub fn draw(report: &Report) -> Option<String> {
    let mut curves: Vec<Vec<Point<'_>>> = Vec::new();
    for bar in report.bars.iter().filter(|bar| bar.case == "latency") {
        let point = (bar.figure.split(' ').next()?, bar.rates.as_ref()?.first()?);
        match curves.iter_mut().find(|curve| curve[0].1.system == point.1.system) {
            Some(curve) => curve.push(point),
            None => curves.push(vec![point]),
        }
    }
    let all = || curves.iter().flatten().map(|point| point.1);
    let rates = Axis::around(all().map(|it| it.operations_per_second.median))?;
    let times = Axis::around(all().flat_map(|it| [it.p50_us, it.p99_us]).flatten())?;
    let mut svg = HEAD.to_owned();
    for ((curve, (colour, dashes)), x) in curves.iter().zip(STYLES).zip([56, 176, 296]) {
        let (name, right) = (curve[0].1.name(), x + 36);
        let _ = writeln!(
            svg,
            r#"<path d="M{x} 22h30" stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}"/>
<text x="{right}" y="26" font-size="14" text-anchor="start" fill="{colour}">{name}</text>"#
        );
    }
    let panel = |left| Panel { left, rates: &rates, times: &times };
    svg += &panel(LEFT[0]).draw("median latency, ms", &curves, |it| it.p50_us)?;
    svg += &panel(LEFT[1]).draw("99th percentile, ms", &curves, |it| it.p99_us)?;
    Some(svg + "</svg>\n")
}

/// A logarithmic axis, as its marks: 1, 2 and 5 times the powers of ten.
struct Axis(Vec<f64>);

impl Axis {
    /// The shortest one that has all `values` inside.
    fn around(values: impl Iterator<Item = f64> + Clone) -> Option<Self> {
        let (min, max) = (values.clone().reduce(f64::min)?, values.reduce(f64::max)?);
        let marks = (0..9).flat_map(|power| [1.0, 2.0, 5.0].map(|it| it * 10_f64.powi(power)));
        let marks: Vec<f64> = marks.collect();
        let first = marks.iter().rposition(|&mark| mark < min)?;
        let last = marks.iter().position(|&mark| mark > max)?;
        Some(Self(marks[first..=last].to_vec()))
    }

    /// How far along `value` lies, from 0 to 1.
    fn share(&self, value: f64) -> f64 {
        (value / self.0[0]).ln() / (self.0[self.0.len() - 1] / self.0[0]).ln()
    }
}

/// One half of the plot.
struct Panel<'a> {
    left: f64,
    rates: &'a Axis,
    times: &'a Axis,
}

impl Panel<'_> {
    fn x(&self, rate: f64) -> f64 {
        self.left + WIDTH * self.rates.share(rate)
    }

    fn y(&self, time_us: f64) -> f64 {
        BOTTOM - (BOTTOM - TOP) * self.times.share(time_us)
    }

    fn draw(
        &self,
        title: &str,
        curves: &[Vec<Point<'_>>],
        time_us: fn(&Rates) -> Option<f64>,
    ) -> Option<String> {
        let (left, middle, mut grid) = (self.left, self.left + WIDTH / 2.0, String::new());
        let mut labels = text(middle, TOP - 10.0, r#" font-weight="bold""#, title);
        labels += &text(middle, BOTTOM + 38.0, "", "thousands of writes per second");
        for &rate in &self.rates.0 {
            let _ = write!(grid, "M{:.1} {TOP}V{BOTTOM}", self.x(rate));
            labels += &text(self.x(rate), BOTTOM + 18.0, "", &count(rate / 1e3));
        }
        for &time in &self.times.0 {
            let _ = write!(grid, "M{left} {:.1}h{WIDTH}", self.y(time));
            let style = r#" text-anchor="end""#;
            labels += &text(left - 6.0, self.y(time) + 4.0, style, &count(time / 1e3));
        }
        let mut svg = format!("<path d=\"{grid}\" stroke=\"#e5e7eb\"/>\n");
        // The labels of the second curve go to its other side, because it runs close to the first.
        for ((curve, (colour, dashes)), side) in curves.iter().zip(STYLES).zip([-1.0, 1.0, -1.0]) {
            let mut line = String::new();
            for (clients, rates) in curve {
                let (x, y) = (self.x(rates.operations_per_second.median), self.y(time_us(rates)?));
                let _ = write!(line, "{x:.1},{y:.1} ");
                let _ = writeln!(svg, r#"<circle cx="{x:.1}" cy="{y:.1}" r="3" fill="{colour}"/>"#);
                let anchor = if side < 0.0 { "end" } else { "start" };
                let style = format!(r#" font-size="10" text-anchor="{anchor}" fill="{colour}""#);
                labels += &text(x + 5.0 * side, y + 4.0 + 8.0 * side, &style, clients);
            }
            let style =
                format!(r#"stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}""#);
            let _ = writeln!(svg, r#"<polyline points="{line}" fill="none" {style}/>"#);
        }
        Some(svg + &labels)
    }
}

fn text(x: f64, y: f64, attributes: &str, words: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\"{attributes}>{words}</text>\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_ends_at_the_marks_around_its_values() {
        let axis = Axis::around([130.0, 700.0, 5_000.0].into_iter()).unwrap();
        assert_eq!(axis.0, [100.0, 200.0, 500.0, 1e3, 2e3, 5e3, 1e4]);
        assert!((axis.share(1e3) - 0.5).abs() < 1e-9);
        assert!(Axis::around([].into_iter()).is_none());
    }
}
