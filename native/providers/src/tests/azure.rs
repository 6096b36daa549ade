//! What Azurite does not do: identities, and the errors of policies.

use std::sync::Arc;

use ferric_bucket::{Bucket, Error, Provider, Result};
use ferric_test_support::Receive;

use super::{open, serve};

const KEY: (&str, &str) = ("account-key", "bWFkZS11cA==");
const IDENTITY: (&str, &str) = ("instance-credentials", "true");
const TOKEN: &str =
    r#"{"access_token": "made-up", "expires_in": 3600, "expires_on": "4102444800"}"#;

fn open_at(
    endpoint: &str,
    credentials: (&str, &str),
    variables: &[(&str, &str)],
) -> Result<Arc<dyn Bucket>> {
    open(Provider::Azure, &[("endpoint", endpoint), ("account", "shop"), credentials], variables)
}

#[test]
fn errors_with_one_status_are_told_apart_by_their_codes() {
    let bucket = |status, body| open_at(&serve(status, body).0, KEY, &[]).unwrap();
    let create = |status, body| bucket(status, body).create("a", Arc::new(*b""));
    let delete = |status, body| bucket(status, body).delete("a");
    let exists = Err(Error::AlreadyExists("a".into()));
    assert_eq!(create("409 Conflict", "<Code>BlobAlreadyExists</Code>"), exists);
    assert_eq!(create("412 Precondition Failed", "<Code>ConditionNotMet</Code>"), exists);
    assert_eq!(delete("404 Not Found", "<Code>BlobNotFound</Code>"), Ok(()));
    for outcome in [
        create("409 Conflict", "<Code>ContainerBeingDeleted</Code>"),
        delete("409 Conflict", "<Code>BlobImmutableDueToPolicy</Code>"),
        delete("412 Precondition Failed", "<Code>LeaseIdMissing</Code>"),
        delete("404 Not Found", "<Code>ContainerNotFound</Code><Message>BlobNotFound</Message>"),
    ] {
        assert!(matches!(outcome, Err(Error::Refused(_))), "{outcome:?}");
    }
    for outcome in [delete("404 Not Found", ""), delete("503 Busy", "<Code>ServerBusy</Code>")] {
        assert!(matches!(outcome, Err(Error::Unavailable(_))), "{outcome:?}");
    }
}

#[test]
fn an_endpoint_that_includes_the_container_is_named() {
    let (endpoint, _) = serve("404 Not Found", "<Code>BlobNotFound</Code>");
    let bucket = open_at(&format!("{endpoint}/test"), KEY, &[]).unwrap();
    for error in [bucket.list("a", None, 1).unwrap_err(), bucket.folders("").unwrap_err()] {
        assert!(error.to_string().contains("AZURE_ENDPOINT must not include"), "{error}");
    }
}

#[test]
fn uploads_carry_a_checksum() {
    let (endpoint, heads) = serve("201 Created", "");
    open_at(&endpoint, KEY, &[]).unwrap().create("a", Arc::new(*b"abc")).unwrap();
    assert!(heads.receive("the request").contains("content-md5: kafqmdzst7dwlj99kof/cg=="));
}

#[test]
fn malformed_credentials_are_named_but_not_shown() {
    for wrong in [
        ("account-key", "AccountName=shop;AccountKey=hunter2"),
        ("sas-token", "https://127.0.0.1/test?sp=r&sig=hunter2"),
        ("sas-token", "hunter2"),
    ] {
        let message = open_at("http://127.0.0.1:1", wrong, &[]).unwrap_err().to_string();
        assert!(message.contains(wrong.0) && !message.contains("hunter2"), "{message}");
    }
}

#[test]
fn instance_credentials_are_a_workload_identity_or_else_a_managed_one() {
    let (endpoint, heads) = serve("202 Accepted", "");
    let (issuer, requests) = serve("200 OK", TOKEN);
    let variables = [
        ("AZURE_FEDERATED_TOKEN_FILE", "/dev/null"),
        ("AZURE_AUTHORITY_HOST", &format!("{issuer}/")),
        ("IDENTITY_ENDPOINT", &issuer),
        ("AZURE_CLIENT_ID", "c1"),
        ("AZURE_TENANT_ID", "t1"),
    ];
    for (given, expected) in [(&variables[..], " /t1/oauth2/"), (&variables[1..], "client_id=c1")] {
        open_at(&endpoint, IDENTITY, given).unwrap().delete("a").unwrap();
        assert!(requests.receive("the request for a token").contains(expected), "{expected}");
        assert!(heads.receive("the deletion").contains("authorization: bearer made-up"));
    }
    let incomplete = open_at(&endpoint, IDENTITY, &variables[..4]).unwrap_err();
    assert!(incomplete.to_string().contains("AZURE_TENANT_ID"), "{incomplete}");
}

#[test]
fn a_missing_identity_is_not_blamed_on_the_bucket() {
    let body = r#"{"error": "invalid_request", "error_description": "No such identity"}"#;
    let (address, _) = serve("400 Bad Request", body);
    let bucket = open_at(&address, IDENTITY, &[("IDENTITY_ENDPOINT", &address)]).unwrap();
    let expected = "az://test: cannot get instance credentials: HTTP 400 invalid_request (No such \
                    identity); give the machine or pod an identity, or use a key";
    assert_eq!(bucket.get("a"), Err(Error::Refused(expected.into())));
}
