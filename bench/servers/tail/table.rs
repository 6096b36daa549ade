//! Results as Markdown.

use ferric_harness::report::{Report, median, paired_ratio, short};

use crate::stream::{COMMANDS, Outcome};

/// One turn of one server.
#[derive(Default)]
pub struct Run {
    pub outcome: Outcome,
    pub cpu_us: f64,
    pub checkpoints: f64,
    pub compactions: f64,
}

impl Run {
    fn latency_ms(&self, command: usize, quantile: f64) -> f64 {
        self.outcome.latencies[command].quantile(quantile).as_secs_f64() * 1e3
    }

    /// A progress line.
    pub fn summary(&self) -> String {
        let [get, set] = [0, 1].map(|command| {
            [0.5, 0.99, 0.999, 1.0].map(|at| short(self.latency_ms(command, at))).join("/")
        });
        format!(
            "{}/s; p50/p99/p99.9/max in ms: GET {get}, SET {set}; p99 of the send delay {:.2?}; \
             {} checkpoints, {} compactions",
            short(self.outcome.rate),
            self.outcome.send_delay.quantile(0.99),
            self.checkpoints,
            self.compactions,
        )
    }
}

#[derive(Default)]
pub struct Tables {
    latencies: Vec<Vec<String>>,
    loads: Vec<Vec<String>>,
}

impl Tables {
    /// Adds the rows of one arrival rate.
    pub fn add(&mut self, label: &str, rate: f64, keys: u64, ours: &[Run], peers: &[Vec<Run>]) {
        for (command, name) in COMMANDS.iter().enumerate() {
            let mut row = vec![format!("{name}, {label}")];
            for quantile in [0.99, 0.999] {
                row.extend(against_lowest(ours, peers, &|run| run.latency_ms(command, quantile)));
            }
            self.latencies.push(row);
        }
        let [our_cpu, peer_cpu, _] = against_lowest(ours, peers, &|run| run.cpu_us);
        let total = |of: fn(&Run) -> f64| ours.iter().map(of).sum::<f64>().to_string();
        self.loads.push(vec![
            label.to_owned(),
            short(rate),
            our_cpu,
            peer_cpu,
            short(keys as f64),
            total(|run| run.checkpoints),
            total(|run| run.compactions),
        ]);
    }

    pub fn write(&self, report: &mut Report) {
        let heading = ["load", "p99, ms", "peer", "ratio", "p99.9, ms", "peer", "ratio"];
        report.table(&heading, &self.latencies);
        let heading =
            ["load", "requests/s", "CPU, µs", "peer", "final keys", "checkpoints", "compactions"];
        report.table(&heading, &self.loads);
    }
}

/// All turns of one server under a named load.
pub struct Series {
    pub server: String,
    pub runs: Vec<Run>,
    /// The floor gets only SETs, and has no counters.
    pub is_floor: bool,
}

/// The tables of named loads, with a row for each server.
#[derive(Default)]
pub struct LoadTables {
    latencies: Vec<Vec<String>>,
    work: Vec<Vec<String>>,
}

impl LoadTables {
    /// Adds the rows of one load. The first of `all` is FerricStore.
    pub fn add(&mut self, load: &str, write_percent: u64, all: &[Series]) {
        let ratio = |index: usize, of: &dyn Fn(&Run) -> f64| match index {
            0 => "–".to_owned(),
            _ => paired_ratio(all[0].runs.iter().map(of), all[index].runs.iter().map(of)),
        };
        for (command, name) in COMMANDS.into_iter().enumerate() {
            for (index, series) in all.iter().enumerate() {
                if name == "GET" && (series.is_floor || write_percent == 100) {
                    continue;
                }
                let mut row = vec![format!("{load} {name}"), series.server.clone()];
                for quantile in [0.5, 0.99, 0.999] {
                    let latency_us = |run: &Run| run.latency_ms(command, quantile) * 1e3;
                    row.push(format!("{:.0}", median(series.runs.iter().map(latency_us))));
                    row.push(ratio(index, &latency_us));
                }
                self.latencies.push(row);
            }
        }
        for (index, series) in all.iter().enumerate().filter(|(_, series)| !series.is_floor) {
            let total = |of: fn(&Run) -> f64| series.runs.iter().map(of).sum::<f64>().to_string();
            self.work.push(vec![
                load.to_owned(),
                series.server.clone(),
                short(median(series.runs.iter().map(|run| run.outcome.rate))),
                short(median(series.runs.iter().map(|run| run.cpu_us))),
                ratio(index, &|run| run.cpu_us),
                total(|run| run.checkpoints),
                total(|run| run.compactions),
            ]);
        }
    }

    pub fn write(&self, report: &mut Report) {
        let heading =
            ["load", "server", "p50, µs", "ratio", "p99, µs", "ratio", "p99.9, µs", "ratio"];
        report.table(&heading, &self.latencies);
        let heading =
            ["load", "server", "requests/s", "CPU, µs", "ratio", "checkpoints", "compactions"];
        report.table(&heading, &self.work);
    }
}

/// FerricStore's median, the lowest median of a peer, and their paired ratio.
fn against_lowest(ours: &[Run], peers: &[Vec<Run>], of: &dyn Fn(&Run) -> f64) -> [String; 3] {
    let middle = |runs: &[Run]| median(runs.iter().map(of));
    let [peer, ratio] = match peers.iter().min_by(|a, b| middle(a).total_cmp(&middle(b))) {
        Some(best) => [short(middle(best)), paired_ratio(ours.iter().map(of), best.iter().map(of))],
        None => ["–", "–"].map(str::to_owned),
    };
    [short(middle(ours)), peer, ratio]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(server: &str, cpu_us: [f64; 2]) -> Series {
        let runs = cpu_us.map(|cpu_us| Run { cpu_us, compactions: 2.0, ..Run::default() });
        Series { server: server.to_owned(), runs: runs.into(), is_floor: server == "floor" }
    }

    #[test]
    fn rows_have_paired_ratios_and_exist_only_for_commands_that_were_sent() {
        let all = [series("a", [1.0, 6.0]), series("b", [2.0, 4.0]), series("floor", [0.0; 2])];
        let mut tables = LoadTables::default();
        tables.add("x", 10, &all);
        tables.add("y", 100, &all[..1]);
        let rows: Vec<_> = tables.latencies.iter().map(|row| row[..2].join(" ")).collect();
        assert_eq!(rows, ["x GET a", "x GET b", "x SET a", "x SET b", "x SET floor", "y SET a"]);
        assert_eq!(tables.work[1][3..], ["3.00", "1.00 (0.50–1.50)", "0", "4"]);
    }
}
