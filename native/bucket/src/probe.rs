//! Finds out whether a bucket honours create-if-absent, on which fencing relies.

use std::sync::Arc;

use crate::{Bucket, Error, Result};

/// The result of [`probe`].
#[derive(Clone, Copy, Debug)]
pub struct Probe {
    /// Whether the credentials may delete. An archive does not require that.
    pub may_delete: bool,
    /// The bucket's time, in Unix milliseconds.
    pub time_ms: u64,
}

/// Creates an object twice under `probe/`, reads its date, and deletes it.
///
/// # Errors
/// [`Error::Refused`] if the second attempt replaced the object, or the error of a request.
pub fn probe(bucket: &dyn Bucket) -> Result<Probe> {
    let name = format!("probe/{:032x}", fastrand::u128(..));
    match bucket.create(&name, Arc::new(*b"first")) {
        // The back end has retried after a lost reply.
        Ok(()) | Err(Error::AlreadyExists(_)) => {}
        Err(error) => return Err(error),
    }
    let second = bucket.create(&name, Arc::new(*b"second"));
    let object = bucket.head(&name);
    let deleted = bucket.delete(&name);
    match second {
        Err(Error::AlreadyExists(_)) => {
            let may_delete = match deleted {
                Err(Error::Refused(_)) => false,
                deleted => deleted.map(|()| true)?,
            };
            Ok(Probe { may_delete, time_ms: object?.modified_ms })
        }
        Err(error) => Err(error),
        Ok(()) => Err(Error::Refused(
            "the object store ignores conditional writes (If-None-Match), so two writers could \
             overwrite each other's objects"
                .into(),
        )),
    }
}
