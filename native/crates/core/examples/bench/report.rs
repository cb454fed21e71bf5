//! Computes quantiles, and prints result tables and performance targets.

use crate::machine;
use crate::timing::Timing;

/// The samples for one table row.
#[derive(Debug, Clone, Default)]
pub struct Samples {
    wall_us: Vec<f64>,
    cpu_us: Vec<f64>,
}

impl Samples {
    /// Adds a sample.
    pub fn add(&mut self, timing: Timing) {
        self.wall_us.push(timing.wall_us);
        self.cpu_us.push(timing.cpu_us);
    }

    /// Adds a sample that has a wall time but no CPU time.
    pub fn add_wall(&mut self, wall_us: f64) {
        self.wall_us.push(wall_us);
    }

    /// Median wall time in milliseconds; None without samples.
    pub fn median_ms(&self) -> Option<f64> {
        quantile(&self.wall_us, 0.5).map(|value| value / 1e3)
    }

    /// Returns the ratio of the two medians, or `None` if either has no samples.
    pub fn ratio_to(&self, other: &Self) -> Option<f64> {
        Some(self.median_ms()? / other.median_ms()?)
    }
}

/// Returns the quantile at `fraction` (0 to 1), or `None` if there are no values.
pub fn quantile(values: &[f64], fraction: f64) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let last = sorted.len().checked_sub(1)?;
    sorted
        .get((last as f64 * fraction).round() as usize)
        .copied()
}

/// A performance target and its measured value.
struct Target {
    name: String,
    measured: Option<f64>,
    limit: f64,
    unit: &'static str,
    at_least: bool,
}

/// The summary that is printed at the end of a run.
#[derive(Default)]
pub struct Report {
    targets: Vec<Target>,
}

impl Report {
    /// Adds a target with an upper limit. `measured` is `None` if the measurement failed.
    pub fn at_most(
        &mut self,
        name: impl Into<String>,
        measured: Option<f64>,
        limit: f64,
        unit: &'static str,
    ) {
        self.targets.push(Target {
            name: name.into(),
            measured,
            limit,
            unit,
            at_least: false,
        });
    }

    /// Adds a target with a lower limit.
    pub fn at_least(
        &mut self,
        name: impl Into<String>,
        measured: Option<f64>,
        limit: f64,
        unit: &'static str,
    ) {
        self.targets.push(Target {
            name: name.into(),
            measured,
            limit,
            unit,
            at_least: true,
        });
    }

    /// Prints whether each target was met, followed by the load average.
    pub fn print_targets(&self) {
        println!("\n{:<64} {:>10} {:>12}", "target", "measured", "limit");
        for target in &self.targets {
            let sign = if target.at_least { ">=" } else { "<=" };
            let limit = format!("{sign} {} {}", target.limit, target.unit);
            let (value, verdict) = match target.measured {
                None => ("-".to_owned(), "NOT MEASURED"),
                Some(value)
                    if (target.at_least && value >= target.limit)
                        || (!target.at_least && value <= target.limit) =>
                {
                    (format!("{value:.2}"), "met")
                }
                Some(value) => (format!("{value:.2}"), "NOT MET"),
            };
            println!("{:<64} {value:>10} {limit:>12}  {verdict}", target.name);
        }
        println!("\nload average at the end: {}", machine::load());
    }
}

/// Prints a table header.
pub fn print_header(title: &str) {
    println!(
        "\n{title}\n{:<34} {:>9} {:>9} {:>9} {:>9} {:>9}",
        "", "median", "p95", "min", "CPU", "n"
    );
}

/// Prints a table row, with times in milliseconds.
pub fn print_row(name: &str, samples: &Samples) {
    let cell =
        |value: Option<f64>| value.map_or("-".to_owned(), |value| format!("{:.2}", value / 1e3));
    println!(
        "{name:<34} {:>9} {:>9} {:>9} {:>9} {:>9}",
        cell(quantile(&samples.wall_us, 0.5)),
        cell(quantile(&samples.wall_us, 0.95)),
        cell(quantile(&samples.wall_us, 0.0)),
        cell(quantile(&samples.cpu_us, 0.5)),
        samples.wall_us.len()
    );
}
