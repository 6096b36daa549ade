//! Against MinIO, and against listeners on loopback for what MinIO does not do.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use ferric_bucket::{Bucket, BucketOptions, Error, Provider, ServiceLocation, contract};
use ferric_test_support::Receive;

use super::{open, serve, serve_unless};

const KEY_ID: &str = "made-up-id";
const KEY: &str = "made-up-key";
const SKIPPED: i32 = 77;

/// `scripts/lib/minio`, which ends when its input does.
struct Minio {
    process: Child,
    variables: Vec<(String, String)>,
}

impl Minio {
    fn start(arguments: &[&str]) -> Option<Minio> {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/lib/minio");
        let mut command = Command::new(script);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines().map(Result::unwrap);
        let pair = |line: String| line.split_once('=').map(|(a, b)| (a.into(), b.into()));
        let variables: Vec<_> = lines.map_while(pair).collect();
        if variables.is_empty() {
            assert_eq!(process.wait().unwrap().code(), Some(SKIPPED));
            return None;
        }
        Some(Minio { process, variables })
    }

    fn options(&self, changes: &[(&str, &str)]) -> BucketOptions {
        let lower = |(name, value): &(String, String)| {
            Some((name.strip_prefix("FERRICSTORE_S3_")?.to_lowercase(), value.clone()))
        };
        let own: Vec<_> = self.variables.iter().filter_map(lower).collect();
        let own = own.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let pairs: Vec<_> = own.chain(changes.iter().copied()).collect();
        BucketOptions::default().with(Provider::S3, &pairs).unwrap()
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        self.process.wait().unwrap();
    }
}

fn connect(bucket: &str, prefix: &str, options: &BucketOptions) -> Arc<dyn Bucket> {
    let location =
        ServiceLocation { provider: Provider::S3, bucket: bucket.into(), prefix: prefix.into() };
    crate::connect(&location, options, &|_| None).unwrap()
}

fn refusal(bucket: &str, options: &BucketOptions) -> String {
    match connect(bucket, "", options).get("a") {
        Err(Error::Refused(message)) => message,
        other => panic!("{other:?}"),
    }
}

#[test]
#[ignore = "slow"]
fn minio_keeps_the_contract_and_its_refusals_name_the_setting() {
    let Some(minio) = Minio::start(&[]) else { return };
    for prefix in ["", "a prefix/with ü+%"] {
        contract::check(&*connect("test", prefix, &minio.options(&[]))).unwrap();
    }
    assert!(refusal("absent", &minio.options(&[])).contains("NoSuchBucket"));
    for (name, variable) in [
        ("access_key_id", "FERRICSTORE_S3_ACCESS_KEY_ID"),
        ("secret_access_key", "FERRICSTORE_S3_SECRET_ACCESS_KEY"),
    ] {
        let message = refusal("test", &minio.options(&[(name, "hunter2")]));
        assert!(message.contains(variable) && !message.contains("hunter2"), "{message}");
    }
}

#[test]
#[ignore = "slow"]
fn https_needs_a_trusted_certificate() {
    let Some(minio) = Minio::start(&["--tls"]) else { return };
    let open = |changes| connect("test", "", &minio.options(changes));
    open(&[]).create("a", Arc::new(*b"1")).unwrap();
    let message = open(&[("ca_file", "")]).get("a").unwrap_err().to_string();
    assert!(message.contains("UnknownIssuer"), "{message}");
}

fn open_at(endpoint: &str, more: &[(&str, &str)]) -> Arc<dyn Bucket> {
    let pairs = [("endpoint", endpoint), ("access-key-id", KEY_ID), ("secret-access-key", KEY)];
    open(Provider::S3, &[&pairs[..], more].concat(), &[]).unwrap()
}

#[test]
fn credentials_that_the_server_repeats_are_not_shown() {
    let body =
        "<Error><Code>SignatureDoesNotMatch</Code><AWSAccessKeyId>made-up-id</AWSAccessKeyId>";
    let bucket = open_at(&serve("403 Forbidden", body).0, &[]);
    let shown = format!("{:?} {bucket:?}", bucket.get("a"));
    assert!(shown.contains("SignatureDoesNotMatch") && !shown.contains("made-up"), "{shown}");
}

#[test]
fn an_error_keeps_the_code_and_the_message_without_credentials() {
    let body = "<Code>KMS.DisabledException</Code><Message>arn:aws:kms:eu-west-1:111122223333:key/1 \
                is disabled for made-up-id and MADEUPROLE0123456789.</Message>";
    let shown = open_at(&serve("400 Bad Request", body).0, &[]).get("a").unwrap_err().to_string();
    let expected = "s3://test: HTTP 400 KMS.DisabledException (arn:aws:kms:eu-west-1:111122223333:\
                    key/1 is disabled for [masked] and [masked]); check the KMS key and the \
                    permissions on it";
    assert_eq!(shown, expected);
    let expired = open_at(&serve("400 Bad Request", "<Code>ExpiredToken</Code>").0, &[]).get("a");
    assert!(expired.unwrap_err().to_string().contains("FERRICSTORE_S3_SESSION_TOKEN"));
}

#[test]
fn uploads_carry_a_checksum() {
    let (endpoint, heads) = serve("200 OK", "");
    open_at(&endpoint, &[]).create("a", Arc::new(*b"")).unwrap();
    assert!(heads.receive("the request").contains("x-amz-checksum-sha256: 47deqpj8hbsa"));
}

#[test]
fn a_folder_that_has_only_delete_markers_is_not_listed() {
    let body = "<ListBucketResult><CommonPrefixes><Prefix>gone/</Prefix></CommonPrefixes>\
                </ListBucketResult>";
    assert_eq!(open_at(&serve("200 OK", body).0, &[]).folders(""), Ok(Vec::new()));
}

#[test]
fn a_404_from_a_proxy_is_not_a_missing_object() {
    let bucket = open_at(&serve("404 Not Found", "no healthy upstream").0, &[]);
    assert!(matches!(bucket.get("a"), Err(Error::Unavailable(_))));
    assert!(matches!(bucket.head("a"), Err(Error::Unavailable(_))));
    assert!(matches!(bucket.delete("a"), Err(Error::Unavailable(_))));
}

#[test]
fn a_conflict_with_an_unfinished_create_is_not_an_existing_object() {
    let (endpoint, _) = serve("409 Conflict", "<Code>ConditionalRequestConflict</Code>");
    let created = open_at(&endpoint, &[]).create("a", Arc::new(*b""));
    assert!(matches!(created, Err(Error::Unavailable(_))), "{created:?}");
}

#[test]
fn a_create_is_repeated_after_connections_that_are_reset() {
    let mut count = 0;
    let resets = move |_: &[u8]| {
        count += 1;
        count <= 8
    };
    let (endpoint, _heads) = serve_unless(resets, "200 OK", "");
    assert_eq!(open_at(&endpoint, &[]).create("a", Arc::new(*b"")), Ok(()));
}

#[test]
fn an_upload_that_is_always_reset_is_refused_only_if_the_object_exists() {
    let create = |status| {
        let (endpoint, _heads) = serve_unless(|method| method == b"PUT", status, "");
        open_at(&endpoint, &[]).create("a", Arc::new(*b""))
    };
    assert_eq!(create("200 OK"), Err(Error::AlreadyExists("a".into())));
    assert!(matches!(create("404 Not Found"), Err(Error::Unavailable(_))));
}

#[test]
fn a_redirect_suggests_the_region() {
    let message = open_at(&serve("301 Moved Permanently", "").0, &[]).get("a").unwrap_err();
    assert!(message.to_string().contains("FERRICSTORE_S3_REGION"), "{message}");
}

#[test]
fn a_read_from_a_silent_server_ends_at_its_deadline() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let bucket = open_at(&format!("http://{}", listener.local_addr().unwrap()), &[]);
    let error = bucket.get_range("a", 0..1, Duration::from_millis(100)).unwrap_err();
    assert_eq!(error, Error::Unavailable("s3://test: no response within 0.1 s".into()));
}

#[test]
fn uploads_ask_for_the_chosen_encryption() {
    for (options, field) in [
        (&[("encryption", "s3")][..], "x-amz-server-side-encryption: aes256"),
        (&[("encryption", "kms"), ("kms-key-id", "k1")], "encryption-aws-kms-key-id: k1"),
    ] {
        let (endpoint, heads) = serve("200 OK", "");
        open_at(&endpoint, options).create("a", Arc::new(*b"")).unwrap();
        assert!(heads.receive("the request").contains(field), "{field}");
    }
}

#[test]
fn instance_credentials_are_used_only_on_request() {
    let (endpoint, heads) = serve("200 OK", "");
    let settings = [("endpoint", endpoint.as_str()), ("instance-credentials", "true")];
    let refused = open(Provider::S3, &settings[..1], &[]).unwrap_err();
    assert!(refused.to_string().contains("needs credentials"), "{refused}");

    let role = r#"{"AccessKeyId": "role-id", "SecretAccessKey": "role-key", "Token": "role-token",
                   "Expiration": "2100-01-01T00:00:00Z"}"#;
    let (agent, _) = serve("200 OK", role);
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", agent.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "/dev/null"),
    ];
    open(Provider::S3, &settings, &variables).unwrap().create("a", Arc::new(*b"")).unwrap();
    assert!(heads.receive("the request").contains("credential=role-id/"));
}

#[test]
#[ignore = "slow"]
fn a_metadata_service_that_never_answers_is_no_outage_of_the_bucket() {
    let (endpoint, _) = serve("200 OK", "");
    let settings = [("endpoint", endpoint.as_str()), ("instance-credentials", "true")];
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let agent = format!("http://{}", silent.local_addr().unwrap());
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", agent.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "/dev/null"),
    ];
    let error =
        open(Provider::S3, &settings, &variables).unwrap().get("a").unwrap_err().to_string();
    assert!(error.contains("cannot get instance credentials") && error.contains("hop"), "{error}");
}

#[test]
#[ignore = "slow"]
fn a_request_is_repeated_only_a_second_after_a_rate_limit() {
    let (times, arrivals) = std::sync::mpsc::channel();
    let note = move |_: &[u8]| times.send(std::time::Instant::now()).is_err();
    let (endpoint, _) = serve_unless(note, "429 Too Many Requests", "");
    assert!(matches!(open_at(&endpoint, &[]).get("a"), Err(Error::Unavailable(_))));
    let arrivals: Vec<_> = arrivals.try_iter().collect();
    assert!(arrivals.len() > 1 && arrivals.windows(2).all(|it| (it[1] - it[0]).as_secs() >= 1));
}

#[test]
fn a_copy_that_fails_after_its_status_line_is_an_error() {
    let (endpoint, _) = serve("200 OK", "<Error><Code>ServiceUnavailable</Code></Error>");
    assert!(matches!(open_at(&endpoint, &[]).copy("a", "b"), Err(Error::Unavailable(_))));
}
