//! Finds out whether a bucket honours create-if-absent, on which fencing relies.

use std::sync::Arc;

use crate::{Bucket, Error, Result};

/// Creates an object twice under `probe/`, and deletes it. Returns whether the credentials may
/// delete: those of an archive need not.
///
/// # Errors
/// [`Error::Refused`] if the second attempt replaced the object, or whatever a request gave.
pub fn probe(bucket: &dyn Bucket) -> Result<bool> {
    let name = format!("probe/{:032x}", fastrand::u128(..));
    match bucket.create(&name, Arc::new(*b"first")) {
        // The back end has retried after a lost reply.
        Ok(()) | Err(Error::AlreadyExists(_)) => {}
        Err(error) => return Err(error),
    }
    let second = bucket.create(&name, Arc::new(*b"second"));
    let deleted = bucket.delete(&name);
    match second {
        Err(Error::AlreadyExists(_)) => match deleted {
            Err(Error::Refused(_)) => Ok(false),
            deleted => deleted.map(|()| true),
        },
        Err(error) => Err(error),
        Ok(()) => Err(Error::Refused(
            "the object store ignores conditional writes (If-None-Match), so two writers could \
             overwrite each other's objects"
                .into(),
        )),
    }
}
