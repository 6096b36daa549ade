use super::*;

#[test]
fn a_message_has_file_offset_and_truncated_key() {
    let mut key = DamagedKey {
        space: Some(3),
        key: Some(b"a\"\n".to_vec()),
        file: PathBuf::from("/data/segment-000000000001"),
        offset: 4160,
        what: "record checksum mismatch".into(),
        since_ms: 0,
    };
    let begin =
        "damaged data in /data/segment-000000000001 at offset 4160: record checksum mismatch; ";
    assert_eq!(
        key.to_string(),
        format!("{begin}the value of key \"a\\\"\\n\" in database 3 cannot be read")
    );
    key.key = Some(vec![b'x'; 1_000]);
    assert!(key.to_string().len() < begin.len() + 200);
    (key.key, key.space) = (None, None);
    assert_eq!(
        key.to_string(),
        format!(
            "{begin}the value of a key without a readable name in internal storage cannot be read"
        )
    );
}
