//! A response that reports an error, with the fields that all providers' errors have.

use object_store::client::{HttpError, HttpErrorKind};
use reqwest::header::HeaderMap;

const MAX_CODE_BYTES: usize = 64;

/// The library keeps the type that has a response's status and body private. So the transport makes
/// this error from the response, and it comes back as the source of the library's.
#[derive(Debug, thiserror::Error)]
#[error("HTTP {status} {code}")]
pub(crate) struct Rejection {
    pub status: u16,
    /// Such as `NoSuchKey`. It is empty if the response has none, like that of a proxy.
    pub code: String,
    /// It may repeat credentials.
    pub message: String,
}

impl Rejection {
    pub(crate) fn parse(status: u16, headers: &HeaderMap, body: &str) -> Rejection {
        // Object stores answer in XML, and services for OAuth tokens in JSON.
        let json: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
        let header = headers.get("x-ms-error-code").and_then(|it| it.to_str().ok());
        let code = header.or(element(body, "Code")).or(json["error"].as_str()).filter(|code| {
            code.len() < MAX_CODE_BYTES
                && code.chars().all(|it| it.is_ascii_alphanumeric() || "._".contains(it))
        });
        // Google names a missing permission only in the details.
        let message = element(body, "Details").or(element(body, "Message"));
        let message = message.or(json["error_description"].as_str()).unwrap_or_default();
        // With Azure's ID and time of the request, a lasting error would look new each time.
        let message = message.split_once("RequestId:").map_or(message, |(text, _)| text);
        Rejection { status, code: code.unwrap_or_default().into(), message: message.trim().into() }
    }

    /// Whether the same request may succeed in a moment.
    pub(crate) fn is_transient(&self) -> bool {
        let codes = ["RequestTimeout", "BadDigest", "Md5Mismatch"];
        matches!(self.status, 408 | 429 | 500 | 502..) || codes.contains(&self.code.as_str())
    }

    /// Whether the request may succeed with a new token.
    pub(crate) fn is_unauthenticated(&self) -> bool {
        self.status == 401 || matches!(self.code.as_str(), "ExpiredToken" | "TokenRefreshRequired")
    }
}

impl From<Rejection> for HttpError {
    fn from(rejection: Rejection) -> HttpError {
        // The kind decides whether the library repeats the request.
        let is_repeated = rejection.is_transient() || rejection.is_unauthenticated();
        let kind = if is_repeated { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
        HttpError::new(kind, rejection)
    }
}

fn element<'t>(xml: &'t str, name: &str) -> Option<&'t str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?.0)
}
