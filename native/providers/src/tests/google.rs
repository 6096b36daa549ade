//! What the mock of Google does not do: the metadata service, and the errors of policies.

use std::sync::Arc;

use ferric_bucket::{Bucket, Error, Provider};
use ferric_test_support::Receive;

use super::{open, serve};

const TOKEN: &str = r#"{"access_token": "made-up", "expires_in": 3600}"#;
const EXPIRING_TOKEN: &str = r#"{"access_token": "made-up", "expires_in": 60}"#;

fn open_at(endpoint: &str, metadata: &str) -> Arc<dyn Bucket> {
    let settings = [("endpoint", endpoint), ("instance-credentials", "true")];
    let host = metadata.strip_prefix("http://").unwrap();
    open(Provider::Google, &settings, &[("GCE_METADATA_HOST", host)]).unwrap()
}

#[test]
fn a_token_is_kept_until_it_is_about_to_expire() {
    for (token, expected) in [(TOKEN, 1), (EXPIRING_TOKEN, 2)] {
        let (endpoint, heads) = serve("200 OK", "");
        let (metadata, requests) = serve("200 OK", token);
        let bucket = open_at(&endpoint, &metadata);
        for name in ["a", "b"] {
            bucket.delete(name).unwrap();
            assert!(heads.receive("the deletion").contains("authorization: bearer made-up"));
        }
        let requests = requests.try_iter().filter(|it| it.contains("metadata-flavor: google"));
        assert_eq!(requests.count(), expected);
    }
}

#[test]
fn a_404_from_the_metadata_service_is_not_a_missing_object() {
    let (address, _) = serve("404 Not Found", "<Code>NoSuchKey</Code>");
    let message = open_at(&address, &address).delete("a").unwrap_err().to_string();
    assert!(message.contains("cannot get instance credentials"), "{message}");
}

#[test]
fn deleting_a_missing_object_succeeds() {
    let (endpoint, _) = serve("404 Not Found", "<Code>NoSuchKey</Code>");
    assert_eq!(open_at(&endpoint, &serve("200 OK", TOKEN).0).delete("a"), Ok(()));
}

#[test]
fn a_failed_precondition_without_an_object_is_not_an_existing_object() {
    let body = "<Code>PreconditionFailed</Code><Details>A policy forbids it.</Details>";
    let bucket = open_at(&serve("412 Precondition Failed", body).0, &serve("200 OK", TOKEN).0);
    let expected = "gs://test: HTTP 412 PreconditionFailed (A policy forbids it.)";
    assert_eq!(bucket.create("a", Arc::new(*b"")), Err(Error::Unavailable(expected.into())));
}

#[test]
fn a_key_of_another_kind_is_named_but_not_shown() {
    for key in [r#""hunter2""#, "/run/hunter2.json", r#"{"type": "external_account"}"#] {
        let settings = [("endpoint", "http://127.0.0.1:1"), ("service-account-key", key)];
        let message = open(Provider::Google, &settings, &[]).unwrap_err().to_string();
        assert!(message.contains("must be the JSON") && !message.contains("hunter2"), "{message}");
    }
}
