//! Values keep their form on a standby, and reading them there changes nothing.

use ferric_engine::io::{Io, OpenMode};

use super::*;
use crate::features::replication::Replication;

fn numbers(count: usize) -> String {
    (0..count).map(|n| format!(" {n:030}")).collect()
}

#[track_caller]
fn assert_equal(source: &Rig, standby: &Rig) {
    let digest = source.run("DEBUG DIGEST");
    assert!(!digest.starts_with('-'), "{digest}");
    assert_eq!(standby.run("DEBUG DIGEST"), digest);
}

#[test]
fn sparse_bitmaps_stay_small_in_the_snapshot_and_in_the_stream() {
    let set = |key| format!("SETBIT {key} 80000000 1; SETBIT {key} 7 1");
    let (source, standby, _) = pair(&set("a"), "PING");
    pass(&source, &standby, &format!("{}; COPY a c; SETBIT a 160000000 1", set("b")));
    assert_eq!(
        standby.run("MULTI, GETBIT a 7, GETBIT b 7, GETBIT c 80000000, EXEC"),
        "*3\r\n:1\r\n:1\r\n:1\r\n"
    );
    let bytes = standby.server.engine().stats().data_bytes;
    assert!(bytes < 100_000, "{bytes}");
}

#[test]
fn debug_reload_keeps_a_sparse_bitmap_small() {
    let (source, standby, _) = pair("SETBIT a 80000000 1; SETBIT a 7 1", "PING");
    pass(&source, &standby, "DEBUG RELOAD");
    for rig in [source, standby] {
        assert_eq!(rig.run("GETBIT a 7"), ":1\r\n");
        assert!(rig.server.engine().stats().data_bytes < 100_000);
    }
}

#[test]
fn a_large_stream_keeps_a_pending_entry_that_was_trimmed() {
    let adds: String = (1..=40).map(|id| format!("XADD x {id}{}; ", numbers(10))).collect();
    let (source, standby, _) = pair(
        &format!(
            "CONFIG SET page-size 512 stream-node-max-entries 2; {adds}XGROUP CREATE x g 0; \
             XREADGROUP GROUP g c COUNT 1 STREAMS x >; XTRIM x MAXLEN 30"
        ),
        "PING",
    );
    pass(&source, &standby, "XDEL x 20; COPY x y");
    for read in ["XPENDING x g", "XPENDING y g", "XRANGE x - +", "XRANGE y - +"] {
        assert_eq!(standby.run(read), source.run(read));
    }
}

#[test]
fn a_series_keeps_its_rules_and_takes_changes_of_samples_in_its_own_pages() {
    let samples = |times: std::ops::Range<u32>| -> String {
        times.map(|time| format!(" raw {} {}", 2 * time, time * time % 997)).collect()
    };
    let (source, standby, _) = pair(
        &format!(
            "CONFIG SET page-size 128; TS.CREATE raw LABELS k v; TS.CREATE mean; \
             TS.CREATERULE raw mean AGGREGATION twa 70; TS.MADD{}",
            samples(0..600)
        ),
        "CONFIG SET page-size 300",
    );
    pass(&source, &standby, &format!("TS.MADD{}", samples(600..1400)));
    standby.server.engine().tidy_pages();
    pass(
        &source,
        &standby,
        "TS.ADD raw 1301 5; TS.DEL raw 50 1250; RENAME raw new; EXPIRE new 900",
    );
    pass(&source, &standby, "TS.DEL new 1400 +; TS.ALTER new RETENTION 1390 LABELS k w");
    assert_equal(&source, &standby);
    for read in ["TS.GET mean LATEST", "TS.MGET FILTER k=w"] {
        assert_eq!(standby.run(read), source.run(read));
    }
}

#[test]
fn values_arrive_as_pages_and_outlast_their_collection_and_a_restart() {
    let elements = numbers(400);
    let (source, standby, _) = pair("CONFIG SET page-size 512", "PING");
    for add in ["RPUSH l", "HSET h", "SADD s", "ZADD z"] {
        pass(&source, &standby, &format!("{add}{elements}; {add} 1 2"));
    }
    source.server.engine().tidy_pages();
    pass(&source, &standby, "COPY l l2; COPY h h2; COPY s s2; COPY z z2; DEL s");
    let engine = standby.server.engine();
    let is_paged = standby.server.with_access(|access| {
        let key =
            access.key(0, ferric_commands::slot::shard_of(b"l2", standby.server.shards()), b"l2");
        Ok(access.acquire(&key)?.peek(&key)?.map(|it| ferric_values::registry::is_paged(it.meta)))
    });
    assert_eq!(is_paged, Ok(Some(true)));
    standby.run(RESYNC);
    pass(&source, &standby, "LPOP l2 100; HSET h2 1 3; SPOP s2 100; ZPOPMIN z2 50; DEL l h z");
    engine.tidy_pages();
    assert_equal(&source, &standby.restarted());
}

#[test]
fn renames_among_other_writes_of_a_transaction_give_the_same_data() {
    let (source, standby, _) = pair("CONFIG SET page-size 512", "PING");
    let list = numbers(60);
    for commands in [
        "RENAME a t, RENAME b a, RENAME t b",
        "RENAME b c, RENAME a b, RPUSH a new, PEXPIREAT c 99999999999999",
        "RPUSH a x, RENAME a c",
        "RENAME a c, RPUSH c x",
        "RENAMENX a b, COPY a c",
        "RENAME a c, COPY c a, COPY c d",
        "RENAME a c, RENAME c a",
        "RPUSH b x, RENAME a b",
        "MOVE a 1, RENAME b c, SWAPDB 0 1",
        "MOVE a 1, FLUSHDB",
    ] {
        succeed(&source, &format!("SELECT 1, FLUSHDB; FLUSHDB; RPUSH a{list}; RPUSH b b{list}"));
        pass(&source, &standby, "RPUSH a 1; RPUSH b 2");
        pass(&source, &standby, &format!("MULTI, {commands}, EXEC"));
        assert_equal(&source, &standby);
    }
}

#[test]
fn reading_a_standby_writes_nothing_and_a_count_keeps_growing() {
    let writes = format!(
        "PFADD p{}; TDIGEST.CREATE t; TDIGEST.ADD t 3 1 2; HSET h a 1 b 2; XADD x 1 a b",
        numbers(4000)
    );
    let (source, standby, address) = pair(&writes, "PING");
    pass(&source, &standby, "PFADD p one two three");
    // A stopped standby stores no marks.
    let other = Rig::new();
    address.lead_to(&other);
    standby.until_stopped();
    wait_until!(Replication::of(&standby.server).source.view.lock().connection.is_none());
    let written = standby.server.engine().written();
    succeed(
        &standby,
        "PFCOUNT p; EVAL return(redis.call('PFCOUNT','p')) 0; TDIGEST.QUANTILE t 0.5",
    );
    succeed(&standby, "TDIGEST.CDF t 1; TDIGEST.INFO t; HGETALL h; XREAD STREAMS x 0; TOUCH p");
    assert_eq!(standby.server.engine().written(), written);
    address.lead_to(&source);
    standby.run(RESUME);
    pass(&source, &standby, &format!("PFADD p{}", numbers(6000)));
    assert_eq!(standby.run("PFCOUNT p"), source.run("PFCOUNT p"));
}

#[test]
#[ignore = "slow"]
fn a_standby_follows_again_after_an_outage_of_its_sources_cloud_tier() {
    use ferric_engine::{CloudOptions, CloudTier};

    const SEGMENT_BYTES: u64 = 64 << 10;
    let disk = SimIo::new();
    let bucket = Arc::new(ferric_bucket::SimulatedBucket::new(1));
    let cloud = CloudOptions::new(bucket.clone(), Arc::new(disk.clone()), "store");
    let timeout = std::time::Duration::from_millis(200);
    let mut options = Options::new("store", Arc::new(disk.clone()));
    options.segment_size = SEGMENT_BYTES;
    options.cloud =
        Some(CloudTier::new(CloudOptions { local_limit: 16 * SEGMENT_BYTES, timeout, ..cloud }));
    let source = Rig::open_with(options, disk, TcpListener::bind("127.0.0.1:0").expect("a port"));
    let standby = Rig::new();
    Address::of(&standby, &source);
    standby.follow("REPLICAOF", "");
    pass(&source, &standby, "PING");
    pass(&source, &standby, &format!("RPUSH l pivot{}", numbers(200)));
    let mut random = fastrand::Rng::with_seed(1);
    let mut keys = 0;
    let stats = || source.server.engine().stats().cloud.expect("a tier");
    wait_for("the list's record is in the bucket", || {
        keys += 1;
        let value = String::from_iter((0..30_000).map(|_| random.alphanumeric()));
        pass(&source, &standby, &format!("SET k{keys} {value}; LLEN l"));
        (stats().remote_bytes > 32 * SEGMENT_BYTES).then_some(())
    });
    bucket.set_outage(true);
    succeed(&source, "LINSERT l BEFORE pivot urgent");
    // Once for the list's earlier state, once for its new one, and once again.
    let before = stats().failed_reads;
    wait_until!(stats().failed_reads >= before + 3);
    assert_ne!(standby.run("LINDEX l 0"), source.run("LINDEX l 0"));
    bucket.set_outage(false);
    pass(&source, &standby, "PING");
    assert_eq!(standby.run("LINDEX l 0"), "$6\r\nurgent\r\n");
}

#[test]
fn a_full_copy_replaces_a_corrupt_page() {
    let list = format!("CONFIG SET page-size 512; RPUSH l{0} needle{0}; RPUSH l x", numbers(200));
    let (source, standby, _) = pair(&list, "PING");
    // Only records in sealed segments are read from the disk after a restart.
    let filler = format!("SET filler {}", "x".repeat(400_000));
    (0..4).for_each(|_| pass(&source, &standby, &filler));
    standby.server.engine().close().expect("it closes");
    let disk = standby.disk.snapshot();
    for path in disk.file_names() {
        let file = disk.open(&path, OpenMode::Read).expect("a file");
        let mut bytes = vec![0; file.len().expect("a length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("its contents");
        for offset in memchr::memmem::find_iter(&bytes, b"needle") {
            disk.corrupt(&path, offset as u64, 1).expect("a file");
        }
    }
    let standby = Rig::open(disk, standby.listener);
    assert!(standby.run("LINDEX l 200").starts_with('-'));
    standby.run(RESYNC);
    pass(&source, &standby, "PING");
    assert_eq!(standby.run("LINDEX l 200"), "$6\r\nneedle\r\n");
    assert_eq!(standby.server.engine().stats().damaged_keys, 0);
    standby.server.engine().tidy_pages();
    assert_equal(&source, &standby.restarted());
}

#[test]
fn a_sparse_filter_stays_small_on_a_standby() {
    let items = Vec::from_iter((0..50).map(|n| n.to_string())).join(" ");
    let (source, standby, _) =
        pair(&format!("BF.RESERVE used 0.01 4000000; BF.MADD used {items}"), "PING");
    pass(&source, &standby, "BF.RESERVE b 0.01 500000000; BF.ADD b x; CF.RESERVE c 1000000");
    pass(&source, &standby, "CF.ADD c x; CMS.INITBYDIM m 100000 4; CMS.INCRBY m x 1");
    for key in ["used", "b", "c", "m"] {
        let [original, copy] = [&source, &standby].map(|rig| -> u64 {
            rig.run(&format!("MEMORY USAGE {key}"))[1..].trim().parse().expect("a size")
        });
        assert!(copy < original + (64 << 10), "{key}: {copy} bytes for {original}");
    }
}

#[test]
fn a_short_vector_set_is_sent_without_the_matrix_of_reduce() {
    // A vector has 4 KiB, and the matrix 256 KiB.
    let add = |n: u32| format!("VADD v REDUCE 64 FP32 {n:04096} e{n}");
    let (source, standby, _) = pair("PING", "PING");
    let before = standby.until(|_| true).offset;
    (1..3).for_each(|n| pass(&source, &standby, &add(n)));
    for change in ["VSETATTR v e1 {}", "VREM v e2", "COPY v copy", "PING"] {
        pass(&source, &standby, change);
    }
    let sent_bytes = standby.until(|_| true).offset - before;
    assert!(sent_bytes < 64 << 10, "{sent_bytes}");
    assert_equal(&source, &standby);
}
