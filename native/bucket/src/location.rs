//! Where a bucket is, as a user writes it.

use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, OnceLock};

use crate::{Bucket, DirectoryBucket, Error, Result, S3Options};

/// Opens an S3 bucket, without sending a request.
pub type S3Connector = fn(&S3Location, &S3Options) -> Result<Arc<dyn Bucket>>;

static S3_CONNECTOR: OnceLock<S3Connector> = OnceLock::new();

/// Lets this process open `s3://` locations.
pub fn register_s3(connector: S3Connector) {
    S3_CONNECTOR.get_or_init(|| connector);
}

/// A prefix in an S3 bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Location {
    /// The bucket's name.
    pub bucket: String,
    /// The prefix without slashes at its ends; empty for the whole bucket.
    pub prefix: String,
}

/// A directory or an S3 prefix. It holds no credentials, so it can be shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// An absolute path.
    Directory(PathBuf),
    /// `s3://bucket/prefix`.
    S3(S3Location),
}

impl Location {
    /// Parses `s3://bucket/prefix`, `file:///path` or a path.
    ///
    /// # Errors
    /// A sentence that does not repeat the text, which may contain credentials.
    pub fn parse(text: &str) -> std::result::Result<Location, String> {
        let text = text.trim();
        let (scheme, rest) = text.split_once(":/").unwrap_or_default();
        let scheme = if scheme.contains('/') { "" } else { scheme };
        match (scheme.to_ascii_lowercase().as_str(), rest.strip_prefix('/')) {
            ("", _) if !text.is_empty() && !text.starts_with("s3:") => directory(text),
            ("file", Some(path)) if path.starts_with('/') => directory(path),
            ("s3", Some(rest)) => s3(rest),
            ("http" | "https", _) => {
                Err("a bucket is written s3://bucket/prefix, and the service's URL goes into \
                 FERRICSTORE_S3_ENDPOINT"
                    .into())
            }
            _ => Err("the location must be s3://bucket/prefix or the path of a directory".into()),
        }
    }

    /// Opens the bucket. This sends no request and creates nothing.
    ///
    /// # Errors
    /// [`Error::Refused`] if the options are incomplete or this build lacks S3.
    pub fn open(&self, options: &S3Options) -> Result<Arc<dyn Bucket>> {
        match (self, S3_CONNECTOR.get()) {
            (Location::Directory(path), _) => Ok(Arc::new(DirectoryBucket::new(path))),
            (Location::S3(location), Some(connect)) => connect(location, options),
            (Location::S3(_), None) => Err(Error::Refused(format!(
                "cannot open {self}: this build has no S3 support; use a package or an image, or \
                 build with FERRIC_S3=1"
            ))),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Directory(path) => path.display().fmt(formatter),
            Location::S3(S3Location { bucket, prefix }) => {
                let separator = if prefix.is_empty() { "" } else { "/" };
                write!(formatter, "s3://{bucket}{separator}{prefix}")
            }
        }
    }
}

fn directory(text: &str) -> std::result::Result<Location, String> {
    if Path::new(text).components().next() == Some(Component::Normal("~".as_ref())) {
        return Err("the path starts with ~, which only a shell expands".into());
    }
    let path = std::path::absolute(text).map_err(|error| format!("invalid path: {error}"))?;
    Ok(Location::Directory(path.components().collect()))
}

fn s3(text: &str) -> std::result::Result<Location, String> {
    if text.contains(['@', '?']) {
        return Err("an s3:// URL takes no credentials or options: use FERRICSTORE_S3_*".into());
    }
    let mut parts = text.split('/');
    let bucket = parts.next().unwrap_or_default();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if bucket.is_empty() || !bucket.bytes().all(is_allowed) {
        return Err("s3:// must be followed by the bucket's name; a host and port go into \
                    FERRICSTORE_S3_ENDPOINT"
            .into());
    }
    let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
    if parts.iter().any(|part| matches!(*part, "." | "..") || part.contains(char::is_control)) {
        return Err("the prefix must not contain ., .. or control characters".into());
    }
    Ok(Location::S3(S3Location { bucket: bucket.into(), prefix: parts.join("/") }))
}
