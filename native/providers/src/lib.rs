//! Buckets in S3, Google Cloud Storage and Azure Blob Storage, through the `object_store` crate.
//!
//! Only programs built with the Cargo feature `s3` contain this crate. One thread, `ferric-s3`,
//! drives all connections. A request is signed and awaited on its caller's thread, so hashing a
//! large upload delays no read.
//!
//! `s3`, `google` and `azure` each turn their settings into a client. From there on all providers
//! share one path: `requests`, the library, `transport`, and on the way back `errors`.

mod azure;
mod connection;
mod credentials;
mod errors;
mod google;
mod rejection;
mod requests;
mod s3;
#[cfg(test)]
mod tests;
mod transport;

use std::sync::Arc;

use ferric_bucket::{Bucket, BucketOptions, Provider, Result, ServiceLocation};

/// Reads a variable of the environment. Only instance credentials need any.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Lets [`ferric_bucket::Location`] open `s3://`, `gs://` and `az://` URLs.
pub fn register() {
    ferric_bucket::register_connector(|location, options| {
        connect(location, options, &|name| std::env::var(name).ok().filter(|it| !it.is_empty()))
    });
}

fn connect(
    location: &ServiceLocation,
    options: &BucketOptions,
    variable: Variables<'_>,
) -> Result<Arc<dyn Bucket>> {
    let client = match location.provider {
        Provider::S3 => s3::build(&location.bucket, &options.s3, variable),
        Provider::Google => google::build(&location.bucket, &options.google, variable),
        Provider::Azure => azure::build(&location.bucket, &options.azure, variable),
    };
    Ok(Arc::new(requests::ServiceBucket::new(client?, location, options.secrets())?))
}
