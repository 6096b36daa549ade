//! Turns the `azure-*` settings into a client.

use std::error::Error as StdError;
use std::sync::Arc;

use ferric_bucket::{AzureOptions, Error, Provider, Result};
use futures_util::future::BoxFuture;
use object_store::azure::{
    AzureAccessKey, AzureCredential, AzureCredentialProvider, MicrosoftAzure,
    MicrosoftAzureBuilder, split_sas,
};
use object_store::client::{HttpRequest, HttpRequestBody, HttpService};
use object_store::path::Path;
use object_store::{ObjectStore, StaticCredentialProvider};
use reqwest::{Method, Url};

use crate::credentials::Renewable;
use crate::requests::Client;
use crate::transport::Transport;
use crate::{Variables, connection};

struct Container {
    store: MicrosoftAzure,
    transport: Transport,
    endpoint: Url,
    name: String,
}

impl Container {
    async fn delete_blob(
        &self,
        path: &Path,
    ) -> std::result::Result<(), Box<dyn StdError + Send + Sync>> {
        let mut url = self.endpoint.clone();
        url.path_segments_mut()
            .map_err(|()| "the endpoint has no path")?
            .push(&self.name)
            .extend(path.parts());
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = Method::DELETE;
        *request.uri_mut() = url.as_str().parse()?;
        self.transport.call(request).await?.into_body().bytes().await?;
        Ok(())
    }
}

impl Client for Container {
    fn store(&self) -> &dyn ObjectStore {
        &self.store
    }

    /// The library would send a batch and drop the error code of its part, so that a missing
    /// container would look like a missing blob, and a missing permission like an outage.
    fn remove<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, object_store::Result<()>> {
        let failed = |source| object_store::Error::Generic { store: "Azure", source };
        Box::pin(async move { self.delete_blob(path).await.map_err(failed) })
    }
}

pub(crate) fn build(
    container: &str,
    options: &AzureOptions,
    variable: Variables<'_>,
) -> Result<Box<dyn Client>> {
    let Some(account) = &options.account else {
        return Err(invalid("set FERRICSTORE_AZURE_ACCOUNT to the storage account's name"));
    };
    let public = format!("https://{account}.blob.core.windows.net");
    let endpoint = options.connection.endpoint.as_ref().unwrap_or(&public);
    let endpoint = connection::parse_endpoint(Provider::Azure, endpoint)?;
    let transport = Transport::new(connection::http_client(Provider::Azure, &options.connection)?);
    let builder = MicrosoftAzureBuilder::new()
        .with_account(account)
        .with_container_name(container)
        .with_endpoint(endpoint.to_string())
        .with_retry(connection::retry());
    let credentials = if options.connection.instance_credentials {
        identity(builder.clone().with_http_connector(transport.for_credentials()), variable)?
    } else {
        let key: AzureCredentialProvider =
            Arc::new(StaticCredentialProvider::new(key_or_signature(options)?));
        Renewable::new(move || Ok(Arc::clone(&key)))?
    };
    let transport = transport.for_azure(account, Arc::clone(&credentials));
    let builder = builder.with_credentials(credentials).with_skip_signature(true);
    let store = builder.with_http_connector(transport.clone()).build().map_err(invalid)?;
    Ok(Box::new(Container { store, transport, endpoint, name: container.into() }))
}

fn invalid(cause: impl ToString) -> Error {
    connection::invalid(Provider::Azure, cause)
}

/// The library's errors are replaced, because they can quote a part of the secret.
fn key_or_signature(options: &AzureOptions) -> Result<AzureCredential> {
    if let Some(key) = &options.account_key {
        let key = AzureAccessKey::try_new(key.expose()).map(AzureCredential::AccessKey);
        let advice = "azure-account-key must be only the key, in Base64, not a connection string";
        return key.map_err(|_| invalid(advice));
    }
    let Some(token) = &options.sas_token else {
        let keys = "FERRICSTORE_AZURE_ACCOUNT_KEY or FERRICSTORE_AZURE_SAS_TOKEN";
        return Err(connection::no_credentials(Provider::Azure, keys));
    };
    let is_url = token.expose().contains("://");
    match split_sas(token.expose()) {
        Ok(pairs) if !is_url && pairs.iter().any(|(name, _)| name == "sig") => {
            Ok(AzureCredential::SASToken(pairs))
        }
        _ => Err(invalid("azure-sas-token must be the part of the signed URL after its ?")),
    }
}

/// The workload identity that AKS describes in a pod's variables, or else a managed identity.
fn identity(
    mut builder: MicrosoftAzureBuilder,
    variable: Variables<'_>,
) -> Result<Arc<Renewable<AzureCredential>>> {
    if let Some(file) = variable("AZURE_FEDERATED_TOKEN_FILE") {
        let required = |name| {
            variable(name).ok_or_else(|| invalid(format!("a workload identity also needs {name}")))
        };
        builder = builder
            .with_credential_type("workload_identity")
            .with_federated_token_file(file)
            .with_client_id(required("AZURE_CLIENT_ID")?)
            .with_tenant_id(required("AZURE_TENANT_ID")?);
        if let Some(host) = variable("AZURE_AUTHORITY_HOST") {
            builder = builder.with_authority_host(host.trim_end_matches('/'));
        }
    } else {
        builder = builder.with_credential_type("managed_identity");
        if let Some(id) = variable("AZURE_CLIENT_ID") {
            builder = builder.with_client_id(id);
        }
        if let Some(endpoint) = variable("IDENTITY_ENDPOINT") {
            builder = builder.with_msi_endpoint(endpoint);
        }
    }
    // The library offers its sources of credentials only as a part of a client.
    Renewable::new(move || Ok(Arc::clone(builder.clone().build().map_err(invalid)?.credentials())))
}
