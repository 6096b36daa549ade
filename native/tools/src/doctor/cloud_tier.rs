//! Checks the cloud tier's bucket, and the running server's use of it.

use std::path::Path;
use std::time::Instant;

use ferric_config::Settings;
use ferric_engine::origin::TIER_MARKER;

use super::archive::{failure_at, is_copied, not_the_owner};
use super::finding::Finding;
use crate::text_report::size;

const SUBJECT: &str = "cloud tier";
const PREFIX: &str = "ferricstore_cloud_tier_";
/// The rate of misses per second whose requests cost about ten dollars a month on AWS.
const COSTLY_MISS_RATE: f64 = 10.0;

pub(super) fn examine(settings: &Settings, data: &Path) -> Vec<Finding> {
    let limit = settings.get("cloud-tier-local-limit").integer::<u64>().unwrap_or(0);
    let was_used = data.join("TIER").exists();
    if let Err(why) = ferric_server::config::startup::check_tier_location(settings) {
        return vec![Finding::new(SUBJECT, "the archive's location has changed").problem(&why)];
    }
    let location = match settings.cloud_tier() {
        Ok(Some(location)) if limit > 0 || was_used => location,
        Ok(None) if was_used => {
            let finding = Finding::new(SUBJECT, "this store has used a tier, but no bucket is set");
            return vec![finding.advise("If it has remote segments, set FERRICSTORE_CLOUD_TIER.")];
        }
        _ => return Vec::new(),
    };
    let began = Instant::now();
    let probed = settings.bucket_options().and_then(|it| crate::cloud_tier::probe(&location, &it));
    let limit =
        if limit > 0 { format!("a local limit of {}", size(limit)) } else { "no limit".into() };
    let bucket = match probed.map(|probe| probe.may_delete) {
        Ok(false) => Finding::new(SUBJECT, format!("{location} refuses deletions"))
            .problem("Unused objects stay there. Allow deleting in its folders tier/ and probe/."),
        Ok(true) => {
            let ms = began.elapsed().as_millis();
            Finding::new(SUBJECT, format!("{limit}; a test of {location} took {ms} ms"))
        }
        Err(error) => Finding::new(SUBJECT, failure_at(&location, &error))
            .problem("Remote values answer TRYAGAIN, and the disk fills. Check the bucket."),
    };
    let copy = is_copied(data, TIER_MARKER).then(|| not_the_owner("tier owner"));
    [bucket].into_iter().chain(copy).collect()
}

/// Reads the metrics of the running server, if it serves them and has a tier.
pub(super) fn describe(metrics: &str) -> Option<Finding> {
    let value = |name: &str| super::metrics::value(metrics, name);
    let of_tier = |name: &str| value(&format!("{PREFIX}{name}"));
    let (remote, misses) = (size(of_tier("remote_bytes")? as u64), of_tier("misses_total")?);
    let (gets, puts) = (of_tier("get_requests_total")?, of_tier("put_requests_total")?);
    let found = format!("{remote} remote; {misses} misses, {gets} GET and {puts} PUT requests");
    let finding = Finding::new("cloud tier use", found);
    if of_tier("healthy")? == 0.0 {
        return Some(finding.problem("The server cannot use it: see cloud_tier_error in INFO."));
    }
    if of_tier("unowned_prefixes").is_some_and(|count| count > 0.0) {
        return Some(not_the_owner("tier owner"));
    }
    let is_costly = misses / value("ferricstore_uptime_seconds")?.max(60.0) > COSTLY_MISS_RATE;
    Some(finding.advise_if(is_costly, "Each miss is a billed request. Raise the local limit."))
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::*;

    #[test]
    fn frequent_misses_and_outages_are_pointed_out() {
        let severity = |misses: u64, healthy: u8| {
            let lines = format!(
                "ferricstore_uptime_seconds 100.5\n{PREFIX}healthy {healthy}\n\
                 {PREFIX}remote_bytes 9\n{PREFIX}misses_total {misses}\n\
                 {PREFIX}get_requests_total 3\n{PREFIX}put_requests_total 2\n"
            );
            describe(&lines).map(|finding| finding.severity)
        };
        let severities = [severity(50, 1), severity(5000, 1), severity(50, 0)];
        assert_eq!(severities, [Severity::Good, Severity::Advice, Severity::Problem].map(Some));
        assert!(describe("ferricstore_uptime_seconds 1").is_none());
    }
}
