//! LATENCY GRAPH: a column for each sample, with its age written below, as redis-server draws it.

use crate::state::statistics::latency::Series;

/// Samples per row of the graph, and the height of a column in lines.
const COLUMNS: usize = 80;
const HEIGHT: u64 = 4;

/// The characters for a column's top, from low to high, and for its body.
const TOPS: [char; 3] = ['_', 'o', '#'];
const BAR: char = '|';

/// Draws an event's samples. `now_s` is Unix time in seconds.
pub(super) fn draw(event: &str, series: &Series, now_s: u64) -> String {
    let millis = || series.samples.iter().map(|sample| sample.millis);
    let (low, high) = (millis().min().unwrap_or(0), millis().max().unwrap_or(0));
    let worst = series.max_millis;
    let head = format!("{event} - high {high} ms, low {low} ms (all time high {worst} ms)");
    let mut lines = vec![head, "-".repeat(COLUMNS)];
    let steps = HEIGHT * TOPS.len() as u64;
    let columns: Vec<(u64, String)> = series
        .samples
        .iter()
        .map(|sample| {
            let step = (sample.millis - low) * steps / (high - low).max(1);
            (step.min(steps - 1), age(now_s.saturating_sub(sample.at_s)))
        })
        .collect();
    for (row, part) in columns.chunks(COLUMNS).enumerate() {
        if row > 0 {
            lines.push(String::new());
        }
        lines.extend(
            (0..HEIGHT).rev().map(|line| part.iter().map(|(s, _)| cell(*s, line)).collect()),
        );
        lines.push(" ".repeat(part.len()));
        let longest = part.iter().map(|(_, age)| age.len()).max().unwrap_or(0);
        let letter = |age: &str, at| age.chars().nth(at).unwrap_or(' ');
        lines.extend((0..longest).map(|at| part.iter().map(|(_, age)| letter(age, at)).collect()));
    }
    lines.join("\n") + "\n"
}

/// The character that a column of height `step` has in `line`, counted from the bottom.
fn cell(step: u64, line: u64) -> char {
    let tops = TOPS.len() as u64;
    match step.checked_sub(line * tops) {
        None => ' ',
        Some(above) => TOPS.get(above as usize).copied().unwrap_or(BAR),
    }
}

/// An age in its largest unit.
fn age(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m", seconds / 60),
        3_600..86_400 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::statistics::latency::{LatencyMonitor, Sample};

    #[test]
    fn columns_are_as_high_as_their_samples() {
        let monitor = LatencyMonitor::default();
        for (at_s, millis) in [(40, 100), (990, 200), (999, 500)] {
            monitor.add("command", Sample { at_s, millis });
        }
        let series = monitor.series(b"command").expect("kept");
        let lines = [
            "command - high 500 ms, low 100 ms (all time high 500 ms)",
            &"-".repeat(80),
            "  #",
            "  |",
            " _|",
            "_||",
            "   ",
            "111",
            "60s",
            "ms ",
        ];
        assert_eq!(draw("command", &series, 1_000), lines.join("\n") + "\n");
    }
}
