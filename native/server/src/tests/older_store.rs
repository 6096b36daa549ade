//! Tests with stores written by earlier versions. The stored files lack their trailing zeros.

use std::path::Path;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};

use crate::base::options::ServerOptions;
use crate::testing::Fixture;

/// The full length of the store's segment file.
const SEGMENT: u64 = 64 << 20;

macro_rules! stored {
    ($name:literal) => {
        ($name, include_bytes!(concat!("../../tests/store-of-format-2/", $name)))
    };
}

const FORMAT_2: [(&str, &[u8]); 4] = [
    stored!("STORE"),
    stored!("SEGMENTS"),
    stored!("checkpoint-000000000001"),
    stored!("segment-000000000000"),
];

fn format_2() -> SimIo {
    let (disk, dir) = (SimIo::new(), Path::new("store"));
    disk.create_dir(dir).expect("a directory");
    for (name, bytes) in FORMAT_2 {
        let file = disk.open(&dir.join(name), OpenMode::Create).expect("a file");
        if name.starts_with("segment") {
            file.fill_zero(SEGMENT).expect("room");
        }
        file.write_all_at(bytes, 0).expect("written");
        file.sync_data().expect("synced");
    }
    disk.sync_dir(dir).expect("synced");
    disk
}

fn check(fixture: &mut Fixture) {
    for (command, reply) in [
        ("GET string", "$5\r\nvalue\r\n"),
        ("PEXPIRETIME expiring", ":4102444800000\r\n"),
        ("EXISTS gone", ":0\r\n"),
        ("LLEN list", ":301\r\n"),
        ("LINDEX list 0", "$12\r\nelement 0000\r\n"),
        ("LINDEX list -1", "$3\r\nend\r\n"),
        ("SCARD set", ":301\r\n"),
        ("SISMEMBER set last", ":1\r\n"),
        ("HGET hash field", "$5\r\nvalue\r\n"),
        ("ZSCORE zset member", "$3\r\n1.5\r\n"),
        ("XLEN stream", ":1\r\n"),
        ("DBSIZE", ":7\r\n"),
        ("SELECT 3", "+OK\r\n"),
        ("GET elsewhere", "$5\r\nthere\r\n"),
        ("SELECT 0", "+OK\r\n"),
    ] {
        assert_eq!(fixture.run(command), reply, "{command}");
    }
}

#[test]
fn a_store_of_format_2_opens_and_is_upgraded() {
    let mut fixture = Fixture::over(format_2(), ServerOptions::default());
    check(&mut fixture);
    let mut fixture = fixture.reopened(ServerOptions::default());
    check(&mut fixture);
    // The manifest's format version field.
    let manifest = fixture.disk.open(Path::new("store/STORE"), OpenMode::Read).expect("there");
    let mut version = [0; 4];
    manifest.read_exact_at(&mut version, 12).expect("whole");
    assert_eq!(
        u32::from_le_bytes(version),
        6,
        "which programs for older formats refuse by its number"
    );
}
