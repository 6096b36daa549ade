//! Retries the reads of a restore, which would otherwise start over after a brief outage.

use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferric_bucket::{Bucket, Error, ObjectInfo, Payload, Result, Stats};
use ferric_runtime::{Backoff, thread, time};

use crate::Archive;

const BACKOFF: Backoff = Backoff { min: Duration::from_millis(100), max: Duration::from_secs(5) };
/// How long a failed read is retried.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);

impl Archive {
    /// The same archive, for one restore, whose reads outlast an outage. When a read first fails,
    /// `on_retry` receives a message for the operator.
    #[must_use]
    pub fn with_retries(&self, on_retry: fn(&str)) -> Archive {
        let bucket = RetryingBucket::new(Arc::clone(&self.bucket), OUTAGE_TIMEOUT, on_retry);
        Archive::new(Arc::new(bucket))
    }
}

/// Writes are not retried: a restore works without leases.
#[derive(Debug)]
struct RetryingBucket {
    bucket: Arc<dyn Bucket>,
    timeout: Duration,
    on_retry: fn(&str),
    /// Fails all later reads, so that the callers' own attempts do not multiply the timeout.
    failure: OnceLock<Error>,
}

impl RetryingBucket {
    /// Retries a read for `timeout` after its first failure.
    fn new(bucket: Arc<dyn Bucket>, timeout: Duration, on_retry: fn(&str)) -> RetryingBucket {
        RetryingBucket { bucket, timeout, on_retry, failure: OnceLock::new() }
    }

    fn read<T>(&self, request: impl Fn() -> Result<T>) -> Result<T> {
        let mut deadline = None;
        let mut failures = 0;
        loop {
            if let Some(failure) = self.failure.get() {
                return Err(failure.clone());
            }
            let cause = match request() {
                Err(Error::Unavailable(cause)) => cause,
                outcome => return outcome,
            };
            if time::now() >= *deadline.get_or_insert_with(|| time::now() + self.timeout) {
                let text = format!(
                    "{cause}; still failing after {} s. Check the endpoint, the network and the \
                     service's status, and run the restore again",
                    self.timeout.as_secs()
                );
                return Err(self.failure.get_or_init(|| Error::Unavailable(text)).clone());
            }
            if failures == 0 {
                (self.on_retry)(&format!("{cause}; retrying for {} s", self.timeout.as_secs()));
            }
            thread::sleep(BACKOFF.delay(failures));
            failures += 1;
        }
    }
}

impl Bucket for RetryingBucket {
    fn create(&self, name: &str, payload: Payload) -> Result<()> {
        self.bucket.create(name, payload)
    }

    fn get(&self, name: &str) -> Result<Vec<u8>> {
        self.read(|| self.bucket.get(name))
    }

    fn get_range(&self, name: &str, range: Range<u64>, timeout: Duration) -> Result<Vec<u8>> {
        self.read(|| self.bucket.get_range(name, range.clone(), timeout))
    }

    fn head(&self, name: &str) -> Result<ObjectInfo> {
        self.read(|| self.bucket.head(name))
    }

    fn list(&self, folder: &str, after: Option<&str>, limit: usize) -> Result<Vec<ObjectInfo>> {
        self.read(|| self.bucket.list(folder, after, limit))
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>> {
        self.read(|| self.bucket.folders(folder))
    }

    fn copy(&self, from: &str, to: &str) -> Result<()> {
        self.bucket.copy(from, to)
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.bucket.delete(name)
    }

    fn expect_existing(&self) {
        self.bucket.expect_existing();
    }

    fn has_latency(&self) -> bool {
        self.bucket.has_latency()
    }

    fn is_service(&self) -> bool {
        self.bucket.is_service()
    }

    fn stats(&self) -> Stats {
        self.bucket.stats()
    }
}

#[cfg(test)]
mod tests {
    use ferric_bucket::SimulatedBucket;

    use super::*;

    #[test]
    fn every_kind_of_read_outlasts_a_brief_outage() {
        let service = Arc::new(SimulatedBucket::new(0));
        service.create("a/b", Arc::new(*b"c")).expect("created");
        let timeout = Duration::from_secs(60);
        let bucket = RetryingBucket::new(Arc::clone(&service) as _, timeout, |_| {});
        let failing_once = || {
            let recovering = Arc::clone(&service);
            service.set_outage(true);
            service.interrupt_after(1, move || recovering.set_outage(false));
            &bucket
        };
        failing_once().get("a/b").expect("read");
        failing_once().get_range("a/b", 0..1, timeout).expect("read");
        failing_once().list("a", None, 1).expect("listed");
        failing_once().folders("").expect("listed");
        assert_eq!(failing_once().head("d"), Err(Error::NotFound("d".into())));
    }

    #[test]
    fn a_lasting_outage_is_waited_for_once_and_ends_with_advice() {
        let service = Arc::new(SimulatedBucket::new(0));
        let bucket = RetryingBucket::new(Arc::clone(&service) as _, BACKOFF.min, |_| {});
        service.set_outage(true);
        let error = bucket.get("a").expect_err("an outage");
        assert!(error.to_string().contains("run the restore again"), "{error}");
        service.set_outage(false);
        assert_eq!(bucket.get("a"), Err(error));
    }
}
