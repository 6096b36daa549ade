//! Time series and vector sets in stored logs: a change of their images, pages or deltas must fail here.

use crate::meter;
use crate::packed::unpack;
use crate::store::Store;

/// A server that was killed after [`history`]. It had moved most of `long` to pages by then.
const FILES: &[u8] = include_bytes!("format-7.zst");

const KEYS: [&str; 5] = ["long", "sums", "weighted", "plain", "counter"];

fn history() -> Vec<String> {
    let mut commands = vec![
        "TS.CREATE long DUPLICATE_POLICY SUM LABELS room hall unit lux".to_string(),
        "TS.CREATE sums LABELS room hall".into(),
        "TS.CREATE weighted".into(),
        "TS.CREATERULE long sums AGGREGATION sum 1000".into(),
        "TS.CREATERULE long weighted AGGREGATION twa 700 13".into(),
    ];
    // Decimals at regular times, then values and times that need all their bits.
    let sample = |n: u64| match n {
        ..3000 => format!("TS.ADD long {} {}.{}", n * 10, n % 17, n % 10),
        _ => format!("TS.ADD long {} {}", n * 10 + n % 7, 1.0 / n as f64),
    };
    commands.extend((1..6000).map(sample));
    let changes = "TS.ADD long 15 7, TS.ADD long 20 1, TS.DEL long 500 2500, TS.ADD long 60001 nan, \
         TS.ALTER long LABELS room roof, \
         TS.CREATE plain RETENTION 100 ENCODING UNCOMPRESSED CHUNK_SIZE 128 IGNORE 5 0.5, \
         TS.MADD plain 1 -1e300 plain 90 0 plain 150 2, TS.INCRBY counter 3 TIMESTAMP 5, \
         TS.DECRBY counter 1 TIMESTAMP 5";
    commands.extend(changes.split(", ").map(String::from));
    commands
}

#[test]
fn stored_time_series_are_read_and_continued() {
    let _shared = meter::shared();
    let (mut stored, mut fresh) = (Store::over(unpack(FILES)), Store::new());
    history().iter().for_each(|command| assert!(!fresh.run(command).starts_with('-')));
    assert_eq!(stored.run("DBSIZE"), ":5");
    assert_eq!(stored.run("TS.RANGE long 0 20"), "*3 *2 :10 +1.1 *2 :15 +7 *2 :20 +3.2");
    for change in ["PING", "TS.MADD long 70000 1 long 3005 2 plain 200 1"] {
        assert_eq!(stored.run(change), fresh.run(change));
        for key in KEYS {
            for read in [format!("TS.RANGE {key} - + LATEST"), format!("DUMP {key}")] {
                let words: Vec<&[u8]> = read.split(' ').map(str::as_bytes).collect();
                assert!(stored.call(&words) == fresh.call(&words), "{read}");
            }
        }
    }
}

#[test]
fn stored_vector_sets_are_read_and_continued() {
    let _shared = meter::shared();
    // A server that was killed after the commands below.
    let mut stored = Store::over(unpack(include_bytes!("format-7-vectors.zst")));
    let mut fresh = Store::new();
    for (key, precision) in [("bytes", "Q8"), ("floats", "NOQUANT"), ("bits", "BIN")] {
        let add = |n: i32| {
            let vector = format!("{} {} {} 1", n * n % 23 - 9, n % 7 - 3, n % 11 - 5);
            let name = n % 70;
            format!("VADD {key} REDUCE 3 VALUES 4 {vector} e{name} {precision} M 4 SETATTR [{n}]")
        };
        (0..90).for_each(|n| drop(fresh.run(&add(n))));
        fresh.run(&format!("VREM {key} e5"));
        assert_eq!(stored.run(&format!("VCARD {key}")), ":69");
        assert!(stored.run(&format!("VLINKS {key} e30")).contains(" e"));
        let query = format!("VSIM {key} ELE e1 COUNT 99 WITHSCORES WITHATTRIBS");
        for command in [query.clone(), add(100), query, format!("VEMB {key} e2")] {
            assert_eq!(stored.run(&command), fresh.run(&command), "{command}");
        }
    }
}
