//! Counts of requests, by the classes that object stores bill.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::{Error, Result};

/// A class of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// A create or a copy.
    Put,
    /// A read of contents or of the size.
    Get,
    /// A listing.
    List,
    /// A deletion.
    Delete,
}

/// Calls since a bucket was opened, failed ones included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Creates and copies.
    pub puts: u64,
    /// Reads.
    pub gets: u64,
    /// Listings.
    pub lists: u64,
    /// Deletions.
    pub deletes: u64,
    /// Calls that the bucket refused or did not answer.
    pub errors: u64,
    /// Bytes of created objects.
    pub bytes_uploaded: u64,
    /// Bytes read.
    pub bytes_downloaded: u64,
}

/// The counters behind a back end's [`crate::Bucket::stats`].
#[derive(Debug, Default)]
pub struct Counters {
    requests: [AtomicU64; 4],
    errors: AtomicU64,
    uploaded: AtomicU64,
    downloaded: AtomicU64,
}

impl Counters {
    /// Counts a call and passes its result on.
    pub fn count<T>(&self, request: Request, result: Result<T>) -> Result<T> {
        self.requests[request as usize].fetch_add(1, Relaxed);
        if matches!(result, Err(Error::Unavailable(_) | Error::Refused(_))) {
            self.errors.fetch_add(1, Relaxed);
        }
        result
    }

    /// Counts the creation of an object of `size` bytes.
    pub fn count_upload(&self, size: usize, result: Result<()>) -> Result<()> {
        self.count(Request::Put, result)?;
        self.uploaded.fetch_add(size as u64, Relaxed);
        Ok(())
    }

    /// Counts a read of contents.
    pub fn count_download(&self, result: Result<Vec<u8>>) -> Result<Vec<u8>> {
        let bytes = self.count(Request::Get, result)?;
        self.downloaded.fetch_add(bytes.len() as u64, Relaxed);
        Ok(bytes)
    }

    /// The current counts.
    pub fn stats(&self) -> Stats {
        let [puts, gets, lists, deletes] = self.requests.each_ref().map(|it| it.load(Relaxed));
        Stats {
            puts,
            gets,
            lists,
            deletes,
            errors: self.errors.load(Relaxed),
            bytes_uploaded: self.uploaded.load(Relaxed),
            bytes_downloaded: self.downloaded.load(Relaxed),
        }
    }
}
