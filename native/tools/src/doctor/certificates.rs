//! When the TLS certificates expire. Elixir reads them, and reports their dates as metrics.

use std::time::{SystemTime, UNIX_EPOCH};

use super::finding::Finding;
use super::metrics;

const METRIC: &str = "ferricstore_tls_certificate_expiry_timestamp_seconds";
/// As in `FerricStore.Server.Tls.Expiry`.
const WARNING_DAYS: f64 = 30.0;
const SECONDS_PER_DAY: f64 = 86_400.0;
const REMEDY: &str = "Renew it and overwrite its files. A running server reloads them.";

/// Uses the first of `sources` that has each date.
pub(super) fn examine(sources: [&str; 2], now: SystemTime) -> Vec<Finding> {
    let now_s = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let finding = |(kind, name)| {
        let metric = format!("{METRIC}{{kind=\"{kind}\"}}");
        let expiry_s = sources.iter().find_map(|text| metrics::value(text, &metric))?;
        let days = (expiry_s - now_s) / SECONDS_PER_DAY;
        let found = |state: &str| Finding::new("TLS", format!("{name} {state}"));
        Some(if days >= WARNING_DAYS {
            found(&format!("is valid for {days:.0} more days"))
        } else if days > 0.0 {
            found(&format!("expires in {days:.1} days")).advise(REMEDY)
        } else if kind == "server" {
            found("has expired").problem(REMEDY)
        } else {
            // The file may have other authorities, which are the ones in use.
            found("has expired").advise(REMEDY)
        })
    };
    let kinds = [("server", "the server's certificate"), ("authority", "a CA certificate")];
    kinds.into_iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity::{Advice, Good, Problem};
    use super::*;

    #[test]
    fn the_running_servers_certificate_gets_advice_for_30_days_and_then_is_a_problem() {
        let until = |day: u64| format!("{METRIC}{{kind=\"server\"}} {}\n", day * 86_400);
        for (day, severity) in [(70, Good), (71, Advice), (99, Advice), (100, Problem)] {
            let now = UNIX_EPOCH + std::time::Duration::from_secs(day * 86_400);
            let findings = examine([&until(100), &until(900)], now);
            assert!(matches!(&findings[..], [it] if it.severity == severity), "{findings:?}");
        }
    }
}
