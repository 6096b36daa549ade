//! Turns the `gcs-*` settings into a client.

mod metadata;

use std::sync::Arc;

use ferric_bucket::{GoogleOptions, Provider, Result};
use object_store::gcp::{
    GcpCredential, GcpCredentialProvider, GoogleCloudStorage, GoogleCloudStorageBuilder,
};
use object_store::{ObjectStore, StaticCredentialProvider};

use crate::credentials::Renewable;
use crate::requests::Client;
use crate::transport::Transport;
use crate::{Variables, connection};

const PUBLIC_ENDPOINT: &str = "https://storage.googleapis.com";
/// It replaces the library's error, which can quote a part of the key.
const INVALID_KEY: &str = "gcs-service-account-key must be the JSON of a service account's key, \
    with private_key, private_key_id and client_email. For a workload identity, set \
    gcs-instance-credentials instead";

impl Client for GoogleCloudStorage {
    fn store(&self) -> &dyn ObjectStore {
        self
    }
}

pub(crate) fn build(
    bucket: &str,
    options: &GoogleOptions,
    variable: Variables<'_>,
) -> Result<Box<dyn Client>> {
    let provider = Provider::Google;
    let endpoint = options.connection.endpoint.as_deref().unwrap_or(PUBLIC_ENDPOINT);
    let endpoint = connection::parse_endpoint(provider, endpoint)?;
    let transport = Transport::new(connection::http_client(provider, &options.connection)?);
    let builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_base_url(endpoint.as_str().trim_end_matches('/'))
        .with_retry(connection::retry())
        // A batch would hide each deletion's status in a successful response.
        .with_disable_bulk_delete(true)
        .with_http_connector(transport.clone());
    let store = if let Some(key) = &options.service_account_key {
        let built = builder.with_service_account_key(key.expose()).build();
        built.map_err(|_| connection::invalid(provider, INVALID_KEY))?
    } else if options.connection.instance_credentials {
        let host = variable("GCE_METADATA_HOST");
        let issuer = transport.for_credentials();
        let tokens = Renewable::new(move || {
            let tokens = metadata::Tokens::new(issuer.clone(), host.clone());
            Ok(Arc::new(tokens) as GcpCredentialProvider)
        })?;
        // The transport replaces it. The library's option to skip signatures misses uploads.
        let placeholder = StaticCredentialProvider::new(GcpCredential { bearer: String::new() });
        let builder = builder.with_credentials(Arc::new(placeholder));
        let built = builder.with_http_connector(transport.for_google(tokens)).build();
        built.map_err(|error| connection::invalid(provider, error))?
    } else {
        return Err(connection::no_credentials(provider, "FERRICSTORE_GCS_SERVICE_ACCOUNT_KEY"));
    };
    Ok(Box::new(store))
}
