//! Results as Markdown.

use ferric_harness::report::{Report, median, paired_ratio, short};

use crate::stream::{COMMANDS, Outcome};

/// One turn of one server.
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

/// FerricStore's median, the lowest median of a peer, and their paired ratio.
fn against_lowest(ours: &[Run], peers: &[Vec<Run>], of: &dyn Fn(&Run) -> f64) -> [String; 3] {
    let middle = |runs: &[Run]| median(runs.iter().map(of));
    let [peer, ratio] = match peers.iter().min_by(|a, b| middle(a).total_cmp(&middle(b))) {
        Some(best) => [short(middle(best)), paired_ratio(ours.iter().map(of), best.iter().map(of))],
        None => ["–", "–"].map(str::to_owned),
    };
    [short(middle(ours)), peer, ratio]
}
