//! Sends the library's requests, and turns the responses that report errors into [`Rejection`]s.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use md5::{Digest, Md5};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::azure::{AzureAuthorizer, AzureCredential};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::gcp::GcpCredential;
use object_store::{ClientOptions, CredentialProvider};
use reqwest::header::{AUTHORIZATION, HeaderValue};

use crate::credentials::Renewable;
use crate::rejection::Rejection;

/// Each attempt discards one dead connection, and several uploads may have been refused at once.
const MAX_ATTEMPTS: usize = 16;
/// No more of an error's body is read once it has this size.
const MAX_ERROR_BYTES: usize = 64 << 10;
/// Google allows one change a second for each name, and the library would repeat a request sooner.
const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(1100);
const TOO_MANY_REQUESTS: u16 = 429;
/// Short enough to fail before the request that needs the credentials does.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(4);
const NO_ANSWER: &str = "the metadata service does not answer; a container on EC2 needs a hop \
                         limit of 2";

/// An extension of an upload, with which the service refuses data that has changed on its way.
#[derive(Clone)]
pub(crate) struct ContentMd5(String);

impl ContentMd5 {
    pub(crate) fn of(bytes: &[u8]) -> ContentMd5 {
        ContentMd5(BASE64_STANDARD.encode(Md5::digest(bytes)))
    }
}

/// Marks the failure of a request for instance credentials, which says nothing about an object.
#[derive(Debug, thiserror::Error)]
#[error("cannot get instance credentials")]
pub(crate) struct NoCredentials(#[source] pub Box<dyn std::error::Error + Send + Sync>);

#[derive(Clone, Debug)]
enum Purpose {
    /// The library has signed the requests.
    Objects,
    /// Azure's signature covers `Content-MD5`, which the library cannot send. So we sign.
    AzureObjects {
        account: Arc<str>,
        credentials: Arc<Renewable<AzureCredential>>,
    },
    /// The library repeats a request with its first signature, so we sign with a newer token.
    S3RoleObjects {
        region: Arc<str>,
        credentials: Arc<Renewable<AwsCredential>>,
    },
    /// We add the token, so that each of the library's attempts gets the current one.
    GoogleObjects(Arc<Renewable<GcpCredential>>),
    Credentials,
}

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    http: reqwest::Client,
    purpose: Purpose,
}

/// An error after which the library does not repeat the request.
fn lasting(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

impl Transport {
    pub(crate) fn new(http: reqwest::Client) -> Transport {
        Transport { http, purpose: Purpose::Objects }
    }

    pub(crate) fn for_credentials(&self) -> Transport {
        Transport { http: self.http.clone(), purpose: Purpose::Credentials }
    }

    pub(crate) fn for_azure(
        self,
        account: &str,
        credentials: Arc<Renewable<AzureCredential>>,
    ) -> Transport {
        Transport {
            purpose: Purpose::AzureObjects { account: account.into(), credentials },
            ..self
        }
    }

    pub(crate) fn for_s3_role(
        self,
        region: &str,
        credentials: Arc<Renewable<AwsCredential>>,
    ) -> Transport {
        Transport { purpose: Purpose::S3RoleObjects { region: region.into(), credentials }, ..self }
    }

    pub(crate) fn for_google(self, credentials: Arc<Renewable<GcpCredential>>) -> Transport {
        Transport { purpose: Purpose::GoogleObjects(credentials), ..self }
    }

    async fn authorize(&self, request: &mut HttpRequest) -> Result<(), HttpError> {
        let missing = |error: object_store::Error| lasting(NoCredentials(error.into()));
        match &self.purpose {
            Purpose::Objects | Purpose::Credentials => {}
            Purpose::AzureObjects { account, credentials } => {
                let credential = credentials.get_credential().await.map_err(missing)?;
                AzureAuthorizer::new(&credential, account)
                    .try_authorize(request)
                    .map_err(lasting)?;
            }
            Purpose::S3RoleObjects { region, credentials } => {
                let credential = credentials.get_credential().await.map_err(missing)?;
                let token = request.headers().get("x-amz-security-token");
                if token.and_then(|it| it.to_str().ok()) != credential.token.as_deref() {
                    let checksum = request.headers().get("x-amz-checksum-sha256");
                    let digest = checksum.and_then(|it| BASE64_STANDARD.decode(it.as_bytes()).ok());
                    AwsAuthorizer::new(&credential, "s3", region)
                        .try_authorize(request, digest.as_deref())
                        .map_err(lasting)?;
                }
            }
            Purpose::GoogleObjects(credentials) => {
                // Unlike the library's sources, ours does not repeat a request for a token itself.
                let repeated =
                    |error: object_store::Error| HttpError::new(HttpErrorKind::Request, error);
                let credential = credentials.get_credential().await.map_err(repeated)?;
                let bearer = format!("Bearer {}", credential.bearer);
                let mut bearer = HeaderValue::from_str(&bearer).map_err(lasting)?;
                bearer.set_sensitive(true);
                request.headers_mut().insert(AUTHORIZATION, bearer);
            }
        }
        Ok(())
    }

    async fn discard_token(&self) {
        match &self.purpose {
            Purpose::Objects | Purpose::Credentials => {}
            Purpose::AzureObjects { credentials, .. } => credentials.discard().await,
            Purpose::S3RoleObjects { credentials, .. } => credentials.discard().await,
            Purpose::GoogleObjects(credentials) => credentials.discard().await,
        }
    }

    async fn exchange(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(ContentMd5(digest)) = request.extensions_mut().remove() {
            request.headers_mut().insert("content-md5", digest.parse().map_err(lasting)?);
        }
        self.authorize(&mut request).await?;
        // A copy in S3 can fail after its status line.
        let may_fail_late = request.headers().contains_key("x-amz-copy-source");
        let response = self.send(request).await?;
        if starts_after_end(&response) == Some(true) {
            return Err(Rejection::parse(416, response.headers(), "").into());
        }
        if response.status().is_success() && !may_fail_late {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let mut parts = body.bytes_stream();
        let mut body = Vec::new();
        while body.len() < MAX_ERROR_BYTES
            && let Some(part) = parts.try_next().await?
        {
            body.extend_from_slice(&part);
        }
        let status = if head.status.is_success() { 500 } else { head.status.as_u16() };
        let rejection = Rejection::parse(status, &head.headers, &String::from_utf8_lossy(&body));
        if head.status.is_success() && rejection.code.is_empty() {
            return Ok(HttpResponse::from_parts(head, body.into()));
        }
        if rejection.is_unauthenticated() {
            self.discard_token().await;
        }
        if status == TOO_MANY_REQUESTS {
            tokio::time::sleep(RATE_LIMIT_PAUSE).await;
        }
        Err(rejection.into())
    }

    /// Repeats a request whose connection was closed under it.
    ///
    /// MinIO refuses an upload without reading it and then resets the connection, which by then is
    /// back in the pool. The library does not repeat a conditional write after a reset. We can,
    /// because callers expect a create that has taken effect to be reported as an existing object.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        for _ in 1..MAX_ATTEMPTS {
            match self.http.call(request.clone()).await {
                Err(error) if is_disconnect(&error) => {}
                outcome => return outcome,
            }
        }
        self.http.call(request).await
    }
}

/// For a range that starts where the object ends, Azurite sends an empty part instead of a 416.
fn starts_after_end(response: &HttpResponse) -> Option<bool> {
    let range = response.headers().get("content-range")?.to_str().ok()?.strip_prefix("bytes ")?;
    let first: u64 = range.split_once('-')?.0.parse().ok()?;
    let size: u64 = range.split_once('/')?.1.parse().ok()?;
    Some(first >= size)
}

fn is_disconnect(error: &HttpError) -> bool {
    matches!(error.kind(), HttpErrorKind::Interrupted | HttpErrorKind::Request)
}

impl HttpService for Transport {
    fn call<'own, 'future>(
        &'own self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        'own: 'future,
    {
        Box::pin(async move {
            if !matches!(self.purpose, Purpose::Credentials) {
                return self.exchange(request).await;
            }
            let outcome = tokio::time::timeout(CREDENTIALS_TIMEOUT, self.exchange(request)).await;
            outcome
                .map_err(|_| lasting(NoCredentials(NO_ANSWER.into())))?
                .map_err(|error| HttpError::new(error.kind(), NoCredentials(error.into())))
        })
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
