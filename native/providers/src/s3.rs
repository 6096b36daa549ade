//! Turns the `s3-*` settings into a client.

use ferric_bucket::{Encryption, Error, Provider, Result, S3Options};
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};

use crate::credentials::Renewable;
use crate::requests::Client;
use crate::transport::Transport;
use crate::{Variables, connection};

/// The variables by which ECS and Kubernetes give a role to a container.
const ROLE_VARIABLES: &[&str] = &[
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_ENDPOINT_URL_STS",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
];

impl Client for AmazonS3 {
    fn store(&self) -> &dyn object_store::ObjectStore {
        self
    }
}

pub(crate) fn build(
    bucket: &str,
    options: &S3Options,
    variable: Variables<'_>,
) -> Result<Box<dyn Client>> {
    let transport = Transport::new(connection::http_client(Provider::S3, &options.connection)?);
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(region(options))
        .with_retry(connection::retry())
        // Buckets with Object Lock require a checksum. Signing computes this one anyway.
        .with_checksum_algorithm(Checksum::SHA256)
        .with_disable_bulk_delete(true)
        .with_http_connector(transport.clone());
    builder = with_address(builder, bucket, options)?;
    builder = with_credentials(builder, options, &transport, variable)?;
    builder = match (options.encryption, &options.kms_key_id) {
        (Encryption::Kms, Some(key)) => builder.with_sse_kms_encryption(key),
        (Encryption::S3, _) => {
            builder.with_config("aws_server_side_encryption".parse().map_err(invalid)?, "AES256")
        }
        _ => builder,
    };
    Ok(Box::new(builder.build().map_err(invalid)?))
}

fn region(options: &S3Options) -> &str {
    options.region.as_deref().unwrap_or("us-east-1")
}

fn invalid(cause: impl ToString) -> Error {
    connection::invalid(Provider::S3, cause)
}

fn with_address(
    builder: AmazonS3Builder,
    bucket: &str,
    options: &S3Options,
) -> Result<AmazonS3Builder> {
    let Some(endpoint) = &options.connection.endpoint else {
        // AWS's wildcard certificate does not cover a bucket whose name has a dot.
        let is_hosted = options.virtual_hosted.unwrap_or(!bucket.contains('.'));
        return Ok(builder.with_virtual_hosted_style_request(is_hosted));
    };
    let mut url = connection::parse_endpoint(Provider::S3, endpoint)?;
    let is_hosted = options.virtual_hosted == Some(true);
    if is_hosted {
        let domain = url.domain().ok_or_else(|| invalid("s3-addressing host needs a host name"))?;
        url.set_host(Some(&format!("{bucket}.{domain}"))).map_err(invalid)?;
    }
    let endpoint = url.as_str().trim_end_matches('/');
    Ok(builder.with_virtual_hosted_style_request(is_hosted).with_endpoint(endpoint))
}

fn with_credentials(
    mut builder: AmazonS3Builder,
    options: &S3Options,
    transport: &Transport,
    variable: Variables<'_>,
) -> Result<AmazonS3Builder> {
    if let (Some(id), Some(key)) = (&options.access_key_id, &options.secret_access_key) {
        builder = builder.with_access_key_id(id.expose()).with_secret_access_key(key.expose());
        return Ok(match &options.session_token {
            Some(token) => builder.with_token(token.expose()),
            None => builder,
        });
    }
    if !options.connection.instance_credentials {
        let key = "FERRICSTORE_S3_ACCESS_KEY_ID and FERRICSTORE_S3_SECRET_ACCESS_KEY";
        return Err(connection::no_credentials(Provider::S3, key));
    }
    for name in ROLE_VARIABLES {
        if let Some(value) = variable(name) {
            builder = builder.with_config(name.to_lowercase().parse().map_err(invalid)?, value);
        }
    }
    // The library offers its sources of credentials only as a part of a client.
    let source = builder.clone().with_http_connector(transport.for_credentials());
    let credentials =
        Renewable::new(move || Ok(source.clone().build().map_err(invalid)?.credentials().clone()))?;
    let transport = transport.clone().for_s3_role(region(options), credentials.clone());
    Ok(builder.with_credentials(credentials).with_http_connector(transport))
}
