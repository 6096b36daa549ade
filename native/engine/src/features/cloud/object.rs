//! Downloads a remote segment's object from the bucket.

use std::any::Any;
use std::io::{Error, Result};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use ferric_bucket::Error as BucketError;
use ferric_io::Unreadable;
use ferric_runtime::time;

use super::leases::Lease;
use super::owner::epoch_name;
use super::tier::{CloudTier, Failure};
use crate::base::account::{Charge, Purpose};
use crate::format::stub::{ObjectName, prefix};
use crate::log::remote_file::{
    RemoteFile, RemoteObject, RemoteStorage, is_unavailable, unavailable,
};

/// Maximum bytes of one request.
const MAX_RANGE: u64 = 8 << 20;

#[derive(Debug)]
struct LeasedObject {
    tier: Arc<CloudTier>,
    lease: Lease,
}

impl RemoteStorage for CloudTier {
    fn object(self: Arc<Self>, name: ObjectName) -> Arc<dyn RemoteObject> {
        Arc::new(LeasedObject { lease: self.leases.acquire(name), tier: self })
    }

    fn local_limit(&self) -> Option<u64> {
        CloudTier::local_limit(self)
    }
}

/// The lease on the object of a remote segment that was opened with a tier.
pub(super) fn lease_of(remote: &RemoteFile) -> Option<&Lease> {
    let object: &dyn Any = &**remote.object()?;
    object.downcast_ref().map(|object: &LeasedObject| &object.lease)
}

impl RemoteObject for LeasedObject {
    fn reserve(&self, len: u64) -> Result<Charge> {
        let mut charge = Charge::new(Purpose::Transfers);
        let account = self.tier.account.lock().upgrade();
        if let Some(account) = account {
            charge.reserve(&account, download_memory(len), &|| false).map_err(unavailable)?;
        }
        Ok(charge)
    }

    fn download(
        &self,
        range: Range<u64>,
        mut since: Instant,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>> {
        let (tier, mut bytes) = (&self.tier, Vec::new());
        for start in range.clone().step_by(MAX_RANGE as usize) {
            let part = start..range.end.min(start + MAX_RANGE);
            match self.request(part, since, is_cancelled) {
                Ok(part) if bytes.is_empty() => bytes = part,
                Ok(part) => bytes.extend_from_slice(&part),
                Err(error) => {
                    if is_unavailable(&error) {
                        tier.counters.failed_reads.fetch_add(1, Ordering::Relaxed);
                        tier.read_failure.get_or_init(|| error.to_string());
                    }
                    return Err(error);
                }
            }
            bytes.reserve_exact((range.end - range.start) as usize - bytes.len());
            since = time::now();
        }
        Ok(bytes)
    }
}

impl LeasedObject {
    fn request(
        &self,
        range: Range<u64>,
        since: Instant,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>> {
        let (client, object, offset) = (&self.tier.client, self.lease.name, range.start);
        if let Some(cause) = client.outage() {
            return Err(unavailable(cause));
        }
        let left = client.timeout.saturating_sub(time::since(since));
        if left.is_zero() {
            return Err(unavailable("too many reads are waiting for the bucket"));
        }
        let session = client.session(is_cancelled);
        let outcome = match session.read(&object.to_string(), range, left) {
            Ok(bytes) => Ok(bytes),
            // An object counts as lost only if this is the right bucket.
            Err(error @ (BucketError::NotFound(_) | BucketError::Truncated(_))) => {
                Err(match session.read_token(&epoch_name(object.owner, 1)) {
                    Ok(Some(_)) => Unreadable { offset, source: Error::other(error) }.into(),
                    Ok(None) => unavailable(Failure::WrongBucket(prefix(object.owner))),
                    Err(error) => unavailable(error),
                })
            }
            Err(error) => Err(unavailable(error)),
        };
        // A read that has spent its time in the queue says little about the bucket.
        if outcome.is_ok() || left >= client.timeout / 2 && !is_cancelled() {
            client.note_read(outcome.as_ref().err().filter(|error| is_unavailable(error)));
        }
        outcome
    }
}

/// The memory that downloading `len` bytes takes. A long range is joined from several requests.
pub(super) fn download_memory(len: u64) -> u64 {
    if len > MAX_RANGE { len + MAX_RANGE } else { len }
}
