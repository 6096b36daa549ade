//! A transaction costs what its commands touch, whatever the size of the value.

use crate::meter::{self, allocated};
use crate::store::Store;

/// Bytes of log for a few short records, with the padding of their frame.
const MAX_LOGGED_BYTES: u64 = 16 << 10;

/// Runs commands that are separated by `; ` in a transaction; returns the reply to `EXEC`.
fn transaction(store: &mut Store, commands: &str) -> String {
    store.run("MULTI");
    commands.split("; ").for_each(|command| assert_eq!(store.run(command), "+QUEUED"));
    store.run("EXEC")
}

/// Runs `head` with `count` copies of `element`, in which `#` stands for its number.
fn add(store: &mut Store, head: &str, element: &str, count: usize) {
    for from in (1..=count).step_by(500) {
        let numbers = from..=count.min(from + 499);
        let elements: Vec<String> = numbers.map(|n| element.replace('#', &n.to_string())).collect();
        let head = head.replace('#', &elements.len().to_string());
        let reply = store.run(&format!("{head} {}", elements.join(" ")));
        assert!(!reply.starts_with('-'), "{head}: {reply}");
    }
}

/// Runs `command` this many times, with `#` standing for the number.
fn repeat(store: &mut Store, command: &str, count: usize) {
    for n in 1..=count {
        let reply = store.run(&command.replace('#', &n.to_string()));
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
}

/// Checks that `commands` allocate about as much if `build` is given 40 as if it is given 1.
fn assert_flat(commands: &str, build: impl Fn(&mut Store, usize)) {
    let _shared = meter::shared();
    // The hash seed decides how full the nodes are that a change copies, and is random otherwise.
    ferric_values::seed::derive_from(1);
    let [small, large] = [1, 40].map(|scale| {
        let mut store = Store::new();
        build(&mut store, scale);
        let mut costs: Vec<usize> = (1..=15)
            .map(|n| {
                let commands = commands.replace('#', &n.to_string());
                let mut reply = String::new();
                let bytes = allocated(|| reply = transaction(&mut store, &commands));
                assert!(reply.starts_with('*') && !reply.contains("ERR"), "{reply}");
                bytes
            })
            .collect();
        // Some transactions also split a node, or write a new base.
        costs.sort_unstable();
        costs[costs.len() / 2]
    });
    assert!(large < small + small / 2, "{commands}: {small} and {large} bytes");
}

#[test]
#[ignore = "slow"]
fn changes_of_collections_allocate_the_same_at_any_size() {
    assert_flat("ZINCRBY k 5 m#; ZREVRANK k m#", |store, scale| {
        add(store, "ZADD k", "# m#", 1000 * scale);
    });
    assert_flat("SADD k new#; SCARD k", |store, scale| add(store, "SADD k", "m#", 1000 * scale));
    assert_flat("HSET k f# w; HEXPIRE k 5000 FIELDS 1 f#", |store, scale| {
        add(store, "HSETEX k EX 1000 FIELDS #", "f# v", 1000 * scale);
    });
    assert_flat("RPUSH k #; LPOP k; LLEN k", |store, scale| {
        add(store, "RPUSH k", "element:#", 1000 * scale);
    });
}

#[test]
#[ignore = "slow"]
fn changes_of_streams_allocate_the_same_with_any_number_of_groups_and_consumers() {
    let creations =
        ["XGROUP CREATECONSUMER k g c#", "XGROUP CREATE k g# 0", "XADD k IDMP p# i * f v"];
    for creation in creations {
        assert_flat("XACK k g #-1; XDEL k #-1; XADD k IDMP p1 n# * f v; XLEN k", |store, scale| {
            repeat(store, "XADD k #-1 field value", 200);
            store.run("XGROUP CREATE k g 0");
            store.run("XREADGROUP GROUP g c1 STREAMS k >");
            repeat(store, creation, 50 * scale);
        });
    }
}

#[test]
fn changes_of_sketches_allocate_the_same_at_any_size() {
    for (create, (head, element), commands) in [
        ("BF.RESERVE k 0.01 #00000", ("BF.MADD k", "m#"), "BF.ADD k #; BF.EXISTS k #"),
        ("CF.RESERVE k #00000", ("CF.INSERT k ITEMS", "m#"), "CF.ADD k #; CF.COUNT k #"),
        ("CMS.INITBYDIM k #0000 4", ("CMS.INCRBY k", "m# 1"), "CMS.INCRBY k # 1; CMS.QUERY k #"),
        ("TOPK.RESERVE k 5 #0000 4 0.9", ("TOPK.ADD k", "m#"), "TOPK.ADD k #; TOPK.QUERY k #"),
    ] {
        assert_flat(commands, |store, scale| {
            store.run(&create.replace('#', &scale.to_string()));
            add(store, head, element, 500);
        });
    }
    assert_flat("TDIGEST.ADD k #; TDIGEST.ADD k #", |store, scale| {
        store.run("TDIGEST.CREATE k COMPRESSION 10000");
        add(store, "TDIGEST.ADD k", "#", 200 * scale);
    });
}

#[test]
fn renaming_copying_and_moving_do_not_write_the_value() {
    let _shared = meter::shared();
    let mut store = Store::new();
    store.fill("ZADD", "a", 500, 400);
    // Each leaves the value under the name `a`, with this many members.
    for (commands, members) in [
        ("RENAME a b; EXPIRE b 1000; RENAME b a", 500),
        ("ZADD a 1 x; RENAME a b; ZADD b 2 y; COPY b a; ZADD a 3 z; ZCARD a", 503),
        ("ZREM b x; RENAME a t; RENAME b a; RENAME t b", 501),
        ("MOVE a 1; RENAME b a; ZADD b 1 new", 503),
    ] {
        let logged = store.logged(|store| {
            let bytes = allocated(|| assert!(!transaction(store, commands).contains("ERR")));
            assert!(bytes < 128 << 10, "{commands}: {bytes}");
        });
        assert!(logged < MAX_LOGGED_BYTES, "{commands}: {logged}");
        assert_eq!(store.run("ZCARD a"), format!(":{members}"), "{commands}");
        let digest = store.run("DEBUG DIGEST");
        assert_eq!(store.crashed().run("DEBUG DIGEST"), digest, "{commands}");
    }
}
