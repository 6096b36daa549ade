//! Versions of values, for copies of them that are kept outside the store.

use std::time::Duration;

use ferric_commands::slot::{shard_of, slot_of};

use crate::base::clock::wall_clock_us;
use crate::node::groups::may_have_read;
use crate::node::server::Server;

/// How long a version lookup waits for the key's shard lock. A slow lookup is useless.
const LOCK_TIMEOUT: Duration = Duration::from_micros(20);

/// A number that identifies the key's current value; see [`ferric_engine::Access::version`].
pub fn version_of(server: &Server, database: u16, name: &[u8]) -> Option<u64> {
    server.is_sole_leader().then(|| local_version_of(server, database, name))?
}

/// Like `version_of`, on a node that may be behind. The version is current if the key still has
/// it after a [read barrier](ferric_engine::Engine::read_barrier).
pub fn unconfirmed_version_of(server: &Server, database: u16, name: &[u8]) -> Option<u64> {
    if !server.forwards() || server.is_sole_leader() {
        return None;
    }
    // A read index lacks the writes that were acknowledged before they were committed.
    let can_confirm =
        server.serves() || server.engine().follows() && !server.config().is_async_in(database);
    can_confirm.then(|| local_version_of(server, database, name))?
}

fn local_version_of(server: &Server, database: u16, name: &[u8]) -> Option<u64> {
    let engine = server.engine();
    if database >= engine.reserved_space() {
        return None;
    }
    let mut access = engine.enter(wall_clock_us() / 1000);
    access.set_lock_timeout(LOCK_TIMEOUT);
    // A shard's number has 16 bits.
    let key = access.key(database, shard_of(name, engine.shards() as u16), name);
    // A follower has no version for a key that the leader may have shown as expired.
    let read = engine.follows().then(|| access.begin_follower_read());
    let version = access.version(&key);
    // A reopened log may have another value at the same address.
    let is_valid = read.is_none_or(|read| access.end_follower_read(read));
    // Another group may have changed a key that only awaits the trim here.
    let is_valid = is_valid
        && (!server.is_clustered() || may_have_read(server, &mut access, Some(slot_of(name))));
    version.filter(|_| is_valid).map(|version| version ^ server.generation())
}

#[cfg(test)]
mod tests {
    use super::version_of;
    use ferric_runtime::random::HashMap;

    use crate::testing::Fixture;

    /// A key's contents and expiry in database `db`, as a client reads them.
    fn seen(fixture: &mut Fixture, db: u16, key: &str) -> String {
        fixture.run(&format!("SELECT {db}"));
        let read = match fixture.run(&format!("TYPE {key}")).trim_end() {
            "+string" => "GET {}",
            "+hash" => "HGETALL {}",
            "+list" => "LRANGE {} 0 -1",
            "+zset" => "ZRANGE {} 0 -1 WITHSCORES",
            _ => "EXISTS {}",
        };
        fixture.run(&read.replace("{}", key)) + &fixture.run(&format!("PEXPIRETIME {key}"))
    }

    #[test]
    #[ignore = "slow"]
    fn a_version_always_identifies_one_value() {
        let seed = ferric_test_support::first_seed();
        let (mut fixture, mut random) = (Fixture::new(), fastrand::Rng::with_seed(seed));
        let large = "x".repeat(5_000);
        let (mut known, mut kept) = (HashMap::<_, _>::default(), 0);
        for step in 0..4_000 {
            let (db, key, other) = (random.u16(..2), random.u8(..4), random.u8(..4));
            fixture.run(&format!("SELECT {db}"));
            fixture.run(&match random.u8(..26) {
                0..4 => format!("SET k{key} {step}"),
                4 => format!("SET k{key} {large}{step}"),
                5 => format!("APPEND k{key} {step}"),
                6..10 => format!("HSET k{key} f{other} {step}"),
                10 => format!("HDEL k{key} f{other}"),
                11..13 => format!("RPUSH k{key} {step}"),
                13 => format!("LPOP k{key}"),
                14 => format!("ZADD k{key} {step} m{other}"),
                15 => format!("ZINCRBY k{key} 1 m{other}"),
                16..18 => format!("DEL k{key}"),
                18 => format!("RENAME k{key} k{other}"),
                19 => format!("COPY k{key} k{other} REPLACE"),
                20 => "SWAPDB 0 1".to_owned(),
                21 if step % 7 == 0 => "FLUSHDB".to_owned(),
                21 => format!("MOVE k{key} {}", 1 - db),
                22 => format!("PEXPIRE k{key} 100000"),
                23 => format!("PERSIST k{key}"),
                _ => "PING".to_owned(),
            });
            for (db, key) in (0..2).flat_map(|db| (0..4).map(move |key| (db, key))) {
                let name = format!("k{key}");
                let before = version_of(&fixture.server, db, name.as_bytes());
                let value = seen(&mut fixture, db, &name);
                let after = version_of(&fixture.server, db, name.as_bytes());
                let Some(version) = before.filter(|_| before == after) else { continue };
                let first = known.entry((db, key, version)).or_insert_with(|| value.clone());
                assert_eq!(*first, value, "seed {seed}, step {step}, {name} of {db}");
                kept += 1;
            }
        }
        // Otherwise the test would have checked nothing.
        assert!(kept > 4 * known.len(), "{kept} times one of {} versions", known.len());
    }

    #[test]
    fn a_missing_key_has_no_version() {
        let mut fixture = Fixture::new();
        fixture.run("SET k v PX 400000");
        assert!(version_of(&fixture.server, 0, b"k").is_some());
        for (db, key) in [(0, &b"other"[..]), (1, b"k"), (16, b"k"), (u16::MAX, b"k")] {
            assert_eq!(version_of(&fixture.server, db, key), None);
        }
        fixture.run("PEXPIRE k 40");
        crate::testing::outlive_ttl(40);
        assert_eq!(version_of(&fixture.server, 0, b"k"), None);
    }
}
