//! How to reach S3, apart from the bucket's name.

use std::fmt;
use std::path::PathBuf;

/// Text that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The text itself.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("(hidden)")
    }
}

/// The server-side encryption that uploads ask for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encryption {
    /// Whatever the bucket does by default.
    #[default]
    Bucket,
    /// With keys that the object store manages.
    S3,
    /// With a key of the key management service.
    Kms,
}

/// The `s3-*` settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct S3Options {
    /// The URL of the service, unless it is AWS.
    pub endpoint: Option<String>,
    /// The region that requests are signed for.
    pub region: Option<String>,
    /// Whether the bucket is part of the host name. By default it is on AWS only.
    pub virtual_hosted: Option<bool>,
    /// The ID of the access key.
    pub access_key_id: Option<Secret>,
    /// The access key.
    pub secret_access_key: Option<Secret>,
    /// The token that belongs to a temporary key.
    pub session_token: Option<Secret>,
    /// Whether to use the role of the machine, task or pod in place of a key.
    pub instance_credentials: bool,
    /// Certificates to trust beside the system's.
    pub ca_file: Option<PathBuf>,
    /// The server-side encryption.
    pub encryption: Encryption,
    /// The key for [`Encryption::Kms`].
    pub kms_key_id: Option<String>,
}

impl S3Options {
    /// The options from pairs of a setting's name without `s3-` and its value.
    ///
    /// # Errors
    /// A sentence that names an unknown or contradictory setting, and shows no secret.
    pub fn from_pairs<'a>(
        pairs: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<S3Options, String> {
        let mut options = S3Options::default();
        for (name, value) in pairs {
            options.set(&name.replace('_', "-"), value.trim())?;
        }
        options.check().map(|()| options)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let text = (!value.is_empty()).then(|| value.to_owned());
        let invalid = |expected| Err(format!("s3-{name} is {value:?}, but it must be {expected}"));
        match (name, value) {
            ("endpoint", _) => self.endpoint = text,
            ("region", _) => self.region = text,
            ("access-key-id", _) => self.access_key_id = text.map(Secret),
            ("secret-access-key", _) => self.secret_access_key = text.map(Secret),
            ("session-token", _) => self.session_token = text.map(Secret),
            ("ca-file", _) => self.ca_file = text.map(PathBuf::from),
            ("kms-key-id", _) => self.kms_key_id = text,
            ("addressing", "auto") => self.virtual_hosted = None,
            ("addressing", "path" | "host") => self.virtual_hosted = Some(value == "host"),
            ("addressing", _) => return invalid("auto, path or host"),
            ("instance-credentials", "true" | "yes") => self.instance_credentials = true,
            ("instance-credentials", "false" | "no") => self.instance_credentials = false,
            ("instance-credentials", _) => return invalid("true or false"),
            ("encryption", "bucket") => self.encryption = Encryption::Bucket,
            ("encryption", "s3") => self.encryption = Encryption::S3,
            ("encryption", "kms") => self.encryption = Encryption::Kms,
            ("encryption", _) => return invalid("bucket, s3 or kms"),
            _ => return Err(format!("there is no setting s3-{name}")),
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        let has_key = self.access_key_id.is_some();
        let endpoint = self.endpoint.as_deref().unwrap_or("https://");
        let problem = if has_key != self.secret_access_key.is_some() {
            "s3-access-key-id and s3-secret-access-key must be set together"
        } else if self.session_token.is_some() && !has_key {
            "s3-session-token needs s3-access-key-id and s3-secret-access-key"
        } else if self.instance_credentials && has_key {
            "s3-instance-credentials and s3-access-key-id exclude each other"
        } else if self.kms_key_id.is_some() != (self.encryption == Encryption::Kms) {
            "s3-kms-key-id must be set if, and only if, s3-encryption is kms"
        } else if !endpoint.starts_with("https://") && !endpoint.starts_with("http://") {
            "s3-endpoint must start with https:// or http://"
        } else if endpoint.contains(['@', '?', '#']) {
            "s3-endpoint must not contain credentials or a query"
        } else {
            return Ok(());
        };
        Err(problem.into())
    }
}
