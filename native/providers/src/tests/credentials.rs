//! What all providers do when a token is refused, or cannot be had.

use std::net::TcpListener;
use std::sync::Arc;

use ferric_bucket::{Bucket, Error, Provider};

use super::{open, serve_in_turn};

const PROVIDERS: [Provider; 3] = [Provider::S3, Provider::Google, Provider::Azure];
const OK: (&str, &str) = ("200 OK", "");
const UNAUTHORIZED: (&str, &str) = ("401 Unauthorized", "");
/// Tokens with the fields of every provider.
const OLD: (&str, &str) = (
    "200 OK",
    r#"{"access_token": "old-token", "expires_in": 3600, "expires_on": "4102444800",
        "AccessKeyId": "id", "SecretAccessKey": "key", "Token": "old-token",
        "Expiration": "2100-01-01T00:00:00Z"}"#,
);
const NEW: (&str, &str) = (
    "200 OK",
    r#"{"access_token": "new-token", "expires_in": 3600, "expires_on": "4102444800",
        "AccessKeyId": "id", "SecretAccessKey": "key", "Token": "new-token",
        "Expiration": "2100-01-01T00:00:00Z"}"#,
);

fn open_at(provider: Provider, endpoint: &str, issuer: &str) -> Arc<dyn Bucket> {
    let mut settings = vec![("endpoint", endpoint), ("instance-credentials", "true")];
    settings.extend((provider == Provider::Azure).then_some(("account", "shop")));
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", issuer),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "/dev/null"),
        ("GCE_METADATA_HOST", issuer.strip_prefix("http://").unwrap()),
        ("IDENTITY_ENDPOINT", issuer),
    ];
    open(provider, &settings, &variables).unwrap()
}

#[test]
fn a_request_whose_token_is_refused_is_repeated_with_a_new_one() {
    for provider in PROVIDERS {
        let (endpoint, heads) = serve_in_turn(&[UNAUTHORIZED, OK]);
        let bucket = open_at(provider, &endpoint, &serve_in_turn(&[OLD, NEW]).0);
        bucket.create("a", Arc::new(*b"abc")).unwrap();
        let are_new = Vec::from_iter(heads.try_iter().map(|head| head.contains("new-token")));
        assert_eq!(are_new, [false, true], "{provider:?}");
    }
}

#[test]
fn a_request_for_a_token_is_repeated_after_a_401() {
    for provider in PROVIDERS {
        let (issuer, _) = serve_in_turn(&[UNAUTHORIZED, NEW]);
        let bucket = open_at(provider, &serve_in_turn(&[OK]).0, &issuer);
        assert_eq!(bucket.create("a", Arc::new(*b"abc")), Ok(()), "{provider:?}");
    }
}

#[test]
fn a_lasting_401_is_a_refusal_after_a_few_attempts() {
    for provider in PROVIDERS {
        let (refusing, heads) = serve_in_turn(&[UNAUTHORIZED]);
        let (issuer, _) = serve_in_turn(&[NEW]);
        for issuer in [&issuer, &refusing] {
            let error = open_at(provider, &refusing, issuer).get("a").unwrap_err();
            assert!(matches!(&error, Error::Refused(it) if it.contains("HTTP 401")), "{error:?}");
            assert!(heads.try_iter().count() <= 3, "{provider:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_silent_token_service_is_named() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = format!("http://{}", listener.local_addr().unwrap());
    for provider in PROVIDERS {
        let error = open_at(provider, &serve_in_turn(&[OK]).0, &silent).get("a").unwrap_err();
        assert!(error.to_string().contains("does not answer"), "{provider:?}: {error}");
    }
}
