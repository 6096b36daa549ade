//! Small collections that change often.

use ferric_runtime::sim;

use super::store::Store;

const CHANGES: u64 = 100;

/// Commands that create about 900 bytes at `@`, and that change them. `#` is a counter.
const CASES: [(&str, &str); 6] = [
    ("RPUSH k @ a b;RPUSH l @", "RPUSH k #;LMOVE k l RIGHT LEFT;LPOP l"),
    ("HSET k long @", "HSET k short #"),
    ("SADD k @", "SADD k #;SREM k #"),
    ("ZADD k 0 @", "ZINCRBY k # short"),
    ("XADD k 1 f @;XGROUP CREATE k g 0", "XGROUP SETID k g #"),
    ("JSON.SET k $ [0,\"@\"]", "JSON.NUMINCRBY k $[0] #"),
];

fn run_all(store: &mut Store, commands: &str) {
    for command in commands.replace('@', &"x".repeat(900)).split(';') {
        let reply = store.run(command);
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
}

fn store_with(commands: &str) -> Store {
    let mut store = Store::new(0, 1 << 30);
    run_all(&mut store, commands);
    store
}

#[test]
fn a_short_value_that_changes_often_logs_its_changes_and_counts_as_one_record() {
    sim::run(1, || {
        for (create, change) in CASES {
            let changes: Vec<_> =
                (1..=CHANGES).map(|n| change.replace('#', &n.to_string())).collect();
            let changes = changes.join(";");
            // A transaction writes each value once.
            let mut whole = store_with(&format!("{create};MULTI;{changes};EXEC"));
            let mut store = store_with(create);
            let before = store.stats().record_bytes;
            run_all(&mut store, &changes);
            let each = (store.stats().record_bytes - before) / changes.split(';').count() as u64;
            assert!(each < 250, "{change}: {each} bytes");
            assert!(store.stats().data_bytes < whole.stats().data_bytes + 200, "{change}");
            let digest = whole.run("DEBUG DIGEST");
            assert_eq!(store.run("DEBUG DIGEST"), digest, "{change}");
            assert_eq!(store.crashed(0).run("DEBUG DIGEST"), digest, "{change}");
        }
    });
}

#[test]
fn transactions_scripts_and_new_expiries_log_their_changes_too() {
    let short_list = format!("RPUSH k{}", " event-of-15-bytes".repeat(50));
    sim::run(1, || {
        for (create, change) in [
            (&*short_list, "MULTI;LPUSH k event-number-#;LTRIM k 0 49;EXEC"),
            ("HSET k long @", "EVAL redis.call('HSET','k','short',ARGV[1]) 1 k #"),
            ("HSET k long @", "EXPIREAT k 9000000#"),
            ("HSET k long @", "MULTI;HSET k seen #;EXPIREAT k 9000000#;EXEC"),
        ] {
            let changes = (100..100 + CHANGES).map(|n| change.replace('#', &n.to_string()));
            let mut store = store_with(create);
            let before = store.stats().record_bytes;
            changes.for_each(|change| run_all(&mut store, &change));
            let each = (store.stats().record_bytes - before) / CHANGES;
            assert!(each < 250, "{change}: {each} bytes");
            for command in ["DEBUG DIGEST", "EXPIRETIME k"] {
                assert_eq!(store.crashed(0).run(command), store.run(command), "{change}");
            }
        }
    });
}

#[test]
fn a_short_string_never_becomes_an_object() {
    sim::run(1, || {
        let mut store = store_with("SET session @");
        for n in 100..100 + CHANGES {
            // It takes the place of a hash that is about to become one.
            run_all(&mut store, "MULTI;DEL k;HSET k long @;HSET k short 1;SET k @;EXEC");
            run_all(&mut store, &format!("EXPIREAT session 9000000{n}"));
            assert_eq!(store.stats().objects, 0);
        }
    });
}

#[test]
fn a_value_stays_a_record_if_it_is_tiny_or_its_changes_are_few_or_large() {
    sim::run(1, || {
        let mut store = store_with("RPUSH few @;RPUSH few a;RPUSH few b;RPUSH few c");
        store.run(&format!("HSET tiny long {:0200}", 0));
        for n in 0..CHANGES {
            run_all(&mut store, &format!("HSET tiny short {n};HSET large f @{n}"));
        }
        assert_eq!(store.stats().objects, 0);
    });
}

#[test]
fn a_short_value_with_many_deltas_gets_new_bases() {
    sim::run(1, || {
        let mut store = store_with("HSET k long @");
        (0..5 * CHANGES).for_each(|n| _ = store.run(&format!("HSET k short {n}")));
        // A load reads only the deltas since the last base.
        assert!(store.stats().base_rewrites >= 5);
        assert_eq!(store.reopened().number("HSTRLEN k long"), 900);
    });
}
