//! The calls of [`Bucket`] as requests to an object store, with deadlines.

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use ferric_bucket::{
    Bucket, Counters, Error, Location, ObjectInfo, Payload, Provider, Request, Result, Secret,
    ServiceLocation, Stats, check_folder, check_name,
};
use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions};
use tokio::runtime::Runtime;

use crate::errors::{classify, may_mean_existing};
use crate::transport::ContentMd5;

/// How long to wait for a response, or for the next part of one.
const TIMEOUT: Duration = Duration::from_secs(20);
/// An upload shows no progress, so it gets more time by its size, at this many bytes a second.
const MIN_UPLOAD_RATE: u64 = 256 << 10;
const COPY_TIMEOUT: Duration = Duration::from_secs(120);

/// A provider's client for one bucket.
pub(crate) trait Client: Send + Sync {
    fn store(&self) -> &dyn ObjectStore;

    fn remove<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, object_store::Result<()>> {
        Box::pin(self.store().delete(path))
    }
}

/// A prefix in a bucket.
pub(crate) struct ServiceBucket {
    client: Box<dyn Client>,
    provider: Provider,
    runtime: &'static Runtime,
    /// Empty, or with a final slash.
    prefix: String,
    /// The URL, for messages.
    location: String,
    /// Credentials that no message may repeat.
    secrets: Vec<Secret>,
    counters: Counters,
    ignores_offsets: Once,
}

struct SharedPayload(Payload);

impl AsRef<[u8]> for SharedPayload {
    fn as_ref(&self) -> &[u8] {
        (*self.0).as_ref()
    }
}

fn runtime() -> Result<&'static Runtime> {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    // The blocking threads only resolve host names.
    builder.worker_threads(1).max_blocking_threads(4).thread_name("ferric-s3").enable_all();
    let failed = |error| Error::Unavailable(format!("cannot start the HTTP client: {error}"));
    let runtime = builder.build().map_err(failed)?;
    Ok(RUNTIME.get_or_init(|| runtime))
}

impl ServiceBucket {
    pub(crate) fn new(
        client: Box<dyn Client>,
        location: &ServiceLocation,
        secrets: Vec<Secret>,
    ) -> Result<ServiceBucket> {
        let separator = if location.prefix.is_empty() { "" } else { "/" };
        Ok(ServiceBucket {
            client,
            provider: location.provider,
            runtime: runtime()?,
            prefix: format!("{}{separator}", location.prefix),
            location: Location::Service(location.clone()).to_string(),
            secrets,
            counters: Counters::default(),
            ignores_offsets: Once::new(),
        })
    }

    fn join(&self, name: &str) -> Result<Path> {
        let invalid = |error| Error::Refused(format!("{}: {error}", self.location));
        Path::parse(format!("{}{name}", self.prefix)).map_err(invalid)
    }

    fn path(&self, name: &str) -> Result<Path> {
        check_name(name).and_then(|()| self.join(name))
    }

    fn classify(&self, error: &object_store::Error, name: &str) -> Error {
        classify(error, self.provider, &self.location, name, &self.secrets)
    }

    /// Waits for one step of a request about `name`.
    fn wait<T>(
        &self,
        name: &str,
        timeout: Duration,
        step: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        // Boxed, since unoptimized builds copy the library's large futures between stack frames.
        let step = Box::pin(step);
        match self.runtime.block_on(async { tokio::time::timeout(timeout, step).await }) {
            Ok(result) => result.map_err(|error| self.classify(&error, name)),
            Err(_) => Err(Error::Unavailable(format!(
                "{}: no response within {:.1} s",
                self.location,
                timeout.as_secs_f64()
            ))),
        }
    }

    /// A listing names no object, so a missing one means that the service has misread the URL.
    fn wait_for_listing<T>(
        &self,
        step: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        self.wait("", TIMEOUT, step).map_err(|error| match error {
            Error::NotFound(_) => Error::Refused(format!(
                "{}: the service took a listing for a download; {}ENDPOINT must not include the \
                 name of the bucket or container",
                self.location,
                self.provider.variable_prefix()
            )),
            error => error,
        })
    }

    fn upload(&self, name: &str, payload: Payload, size: usize) -> Result<()> {
        let body = Bytes::from_owner(SharedPayload(payload));
        let timeout = TIMEOUT + Duration::from_secs(size as u64 / MIN_UPLOAD_RATE);
        let path = self.path(name)?;
        let mut options = PutOptions::from(PutMode::Create);
        // The cloud tier drops its own copy after the upload. To S3 the library sends a checksum.
        if self.provider != Provider::S3 {
            options.extensions.insert(ContentMd5::of(&body));
        }
        let request = async {
            match self.client.store().put_opts(&path, body.into(), options).await {
                Err(error) if matches!(self.classify(&error, name), Error::AlreadyExists(_)) => {
                    Ok(false)
                }
                Err(error) if may_mean_existing(&error) => {
                    self.client.store().head(&path).await.map(|_| false).map_err(|_| error)
                }
                outcome => outcome.map(|_| true),
            }
        };
        let is_created = self.wait(name, timeout, request)?;
        if is_created { Ok(()) } else { Err(Error::AlreadyExists(name.into())) }
    }

    fn download(&self, name: &str) -> Result<Vec<u8>> {
        let response = self.wait(name, TIMEOUT, self.client.store().get(&self.path(name)?))?;
        let mut bytes = Vec::new();
        let size = usize::try_from(response.meta.size).unwrap_or(usize::MAX);
        let too_large = |_| Error::Unavailable(format!("no memory for {size} bytes of {name}"));
        bytes.try_reserve_exact(size).map_err(too_large)?;
        let mut parts = response.into_stream();
        while let Some(part) = self.wait(name, TIMEOUT, parts.try_next())? {
            bytes.extend_from_slice(&part);
        }
        Ok(bytes)
    }

    fn download_range(&self, name: &str, range: Range<u64>, timeout: Duration) -> Result<Vec<u8>> {
        let (path, length) = (self.path(name)?, range.end.saturating_sub(range.start));
        let options = GetOptions { range: Some(range.into()), ..GetOptions::default() };
        let request = async { self.client.store().get_opts(&path, options).await?.bytes().await };
        let bytes = self.wait(name, timeout, request)?;
        if bytes.len() as u64 == length {
            Ok(bytes.into())
        } else {
            Err(Error::Truncated(name.into()))
        }
    }

    fn describe(&self, name: &str) -> Result<ObjectInfo> {
        let path = self.path(name)?;
        // The response to HEAD has no body, and only Azure has a header that says whether the
        // bucket or the key is missing. Others are asked for the first byte, if there is one.
        if self.provider == Provider::Azure {
            return Ok(info(name, &self.wait(name, TIMEOUT, self.client.store().head(&path))?));
        }
        let options = GetOptions { range: Some((0..1).into()), ..GetOptions::default() };
        let request = async {
            let response = self.client.store().get_opts(&path, options).await?;
            let meta = response.meta.clone();
            response.bytes().await.map(|_| meta)
        };
        let meta = match self.wait(name, TIMEOUT, request) {
            Err(Error::Truncated(_)) => self.wait(name, TIMEOUT, self.client.store().head(&path)),
            result => result,
        };
        Ok(info(name, &meta?))
    }

    /// The name of an object that belongs to us. Other programs' objects may share the prefix.
    fn name_of<'p>(&self, path: &'p Path) -> Option<&'p str> {
        path.as_ref().strip_prefix(&self.prefix).filter(|name| check_name(name).is_ok())
    }

    fn objects(&self, folder: &str, after: Option<&str>, limit: usize) -> Result<Vec<ObjectInfo>> {
        let path = self.join(check_folder(folder)?)?;
        let mut listing = match after {
            Some(after) => self.client.store().list_with_offset(Some(&path), &self.join(after)?),
            None => self.client.store().list(Some(&path)),
        };
        let mut objects = Vec::new();
        while objects.len() < limit
            && let Some(meta) = self.wait_for_listing(listing.try_next())?
        {
            // Some services, such as Azurite, list from the beginning whatever they are asked.
            match self.name_of(&meta.location) {
                Some(name) if Some(name) > after => objects.push(info(name, &meta)),
                // Google includes the name after which to start.
                Some(name) if Some(name) < after => self.ignores_offsets.call_once(|| {
                    log::warn!(
                        "{}: the service lists from the beginning whatever it is asked, so \
                         listings get slower as the archive grows",
                        self.location
                    );
                }),
                _ => {}
            }
        }
        Ok(objects)
    }

    fn subfolders(&self, folder: &str) -> Result<Vec<String>> {
        let path = self.join(check_folder(folder)?)?;
        let listing =
            self.wait_for_listing(self.client.store().list_with_delimiter(Some(&path)))?;
        let names = listing.common_prefixes.iter().filter_map(|path| self.name_of(path));
        let mut folders = Vec::new();
        for name in names {
            // A versioned bucket also lists a folder that has only delete markers.
            if !self.objects(name, None, 1)?.is_empty() {
                folders.extend(name.rsplit('/').next().map(String::from));
            }
        }
        folders.sort_unstable();
        Ok(folders)
    }

    fn duplicate(&self, from: &str, to: &str) -> Result<()> {
        self.wait(from, COPY_TIMEOUT, self.client.store().copy(&self.path(from)?, &self.path(to)?))
    }

    fn remove(&self, name: &str) -> Result<()> {
        match self.wait(name, TIMEOUT, self.client.remove(&self.path(name)?)) {
            Err(Error::NotFound(_)) => Ok(()),
            result => result,
        }
    }
}

fn info(name: &str, meta: &ObjectMeta) -> ObjectInfo {
    let modified_ms = meta.last_modified.timestamp_millis().max(0) as u64;
    ObjectInfo { name: name.into(), size: meta.size, modified_ms }
}

/// Not derived: the client's configuration includes the credentials.
impl fmt::Debug for ServiceBucket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.location)
    }
}

impl Bucket for ServiceBucket {
    fn create(&self, name: &str, payload: Payload) -> Result<()> {
        let size = (*payload).as_ref().len();
        self.counters.count_upload(size, self.upload(name, payload, size))
    }

    fn get(&self, name: &str) -> Result<Vec<u8>> {
        self.counters.count_download(self.download(name))
    }

    fn get_range(&self, name: &str, range: Range<u64>, timeout: Duration) -> Result<Vec<u8>> {
        self.counters.count_download(self.download_range(name, range, timeout))
    }

    fn head(&self, name: &str) -> Result<ObjectInfo> {
        self.counters.count(Request::Get, self.describe(name))
    }

    fn list(&self, folder: &str, after: Option<&str>, limit: usize) -> Result<Vec<ObjectInfo>> {
        self.counters.count(Request::List, self.objects(folder, after, limit))
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>> {
        self.counters.count(Request::List, self.subfolders(folder))
    }

    fn copy(&self, from: &str, to: &str) -> Result<()> {
        // Azure may finish a copy after its reply, or fail then, and callers rely on it at once.
        if self.provider == Provider::Azure {
            return match self.create(to, Arc::new(self.get(from)?)) {
                Err(Error::AlreadyExists(_)) => Ok(()),
                result => result,
            };
        }
        self.counters.count(Request::Put, self.duplicate(from, to))
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.counters.count(Request::Delete, self.remove(name))
    }

    fn is_service(&self) -> bool {
        true
    }

    fn stats(&self) -> Stats {
        self.counters.stats()
    }
}
