//! The scripts of job queues, which declare many keys and build the names of others, as BullMQ's do.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::slot::shard_of;
use ferric_engine::io::sim::SimIo;
use ferric_runtime::thread;
use ferric_test_support::{rounds, wait_until};

use crate::base::progress::Next;
use crate::state::scripts::Code;
use crate::testing::store::{Store, command, open_with, proceed, text};
use crate::testing::{encode, lift_time_limits, local_peer};

const DECLARED: &str = "id wait events active paused meta delayed prioritized completed failed \
    stalled limiter pc marker";

/// Adds a job. On request it then causes an error, for the test to see, and runs until it is killed.
const ADD_JOB: &str = "local id = redis.call('INCR', KEYS[1])
    redis.call('HSET', ARGV[1] .. id, 'data', 'x')
    redis.call('SET', ARGV[1] .. id .. ':lock', 'token')
    redis.call('LPUSH', KEYS[2], id)
    redis.call('XADD', KEYS[3], '*', 'added', id)
    for i = 4, #KEYS do redis.call('EXISTS', KEYS[i]) end
    if ARGV[2] == 'stay' then redis.pcall('NOSUCH') while true do end end
    return id";

fn ask(store: &Store, input: &[u8]) -> String {
    let mut session = store.server.connect(local_peer(1)).expect("accepted");
    text(&proceed(store, &mut session, input).expect("it does not block"))
}

fn say(store: &Store, line: &str) -> String {
    ask(store, &command(line))
}

fn load(store: &Store, script: &str) -> String {
    ask(store, &encode(&[b"SCRIPT", b"LOAD", script.as_bytes()]))
}

/// Returns its digest. Like BullMQ's, it is too long to be compiled on an event loop.
pub(super) fn load_job_script(store: &Store) -> String {
    load(store, &format!("{ADD_JOB} --{}", "x".repeat(20_000)))
}

fn keys_of(queue: &str) -> Vec<String> {
    DECLARED.split(' ').map(|name| format!("bull:{queue}:{name}")).collect()
}

pub(super) fn job_call(digest: &str, queue: &str, ending: &str) -> String {
    let keys = keys_of(queue);
    format!("EVALSHA {digest} {} {} bull:{queue}: {ending}", keys.len(), keys.join(" "))
}

fn has_to_wait(store: &Store, line: &str) -> bool {
    let mut session = store.server.connect(local_peer(1)).expect("accepted");
    store.server.execute(&mut session, &command(line), &mut Vec::new(), false).next != Next::Read
}

/// Keeps a script of the first queue running while the second one adds jobs.
fn check_side_by_side(shards: u16, [first, second]: [&str; 2]) {
    let store = &open_with(SimIo::new(), |options| options.shards = shards);
    let digest = &load_job_script(store);
    // Otherwise a short run would cause the error too, and then release its keys.
    Code::Script(&store.server.node.scripts.all()[0]).hints().long.store(true, Relaxed);
    thread::scope(|scope| {
        let staying = scope.spawn(|| {
            let mut session = store.server.connect(local_peer(2)).expect("accepted");
            let mut out = Vec::new();
            let call = command(&job_call(digest, first, "stay"));
            store.server.execute(&mut session, &call, &mut out, true);
            out
        });
        wait_until!(store.server.stats().totals().errors == 1);
        for id in 1..=3 {
            assert_eq!(say(store, &job_call(digest, second, "return")), id.to_string());
        }
        assert!(has_to_wait(store, &format!("DEL bull:{first}:marker")));
        assert!(has_to_wait(store, &format!("DEL bull:{first}:1:lock")));
        assert_eq!(say(store, "SCRIPT KILL"), "OK");
        assert!(staying.join().expect("no panic").starts_with(b"-ERR Script killed by user"));
    });
    assert_eq!(say(store, &job_call(digest, first, "return")), "1");
}

#[test]
fn scripts_of_two_queues_with_hash_tags_run_at_the_same_time() {
    for shards in [2, 128] {
        check_side_by_side(shards, ["{a}", "{b}"]);
    }
}

#[test]
fn scripts_of_two_queues_without_hash_tags_run_at_the_same_time() {
    for shards in [2, 8, 32] {
        let queues = ["mail", "video"];
        let [first, second] = queues.map(|queue| -> Vec<u16> {
            keys_of(queue).iter().map(|key| shard_of(key.as_bytes(), shards)).collect()
        });
        assert!(first.iter().any(|shard| second.contains(shard)), "they need a common shard");
        check_side_by_side(shards, queues);
    }
}

#[test]
fn a_worker_compiles_a_long_script_for_the_interpreter_of_each_event_loop() {
    let store = &open_with(SimIo::new(), |_| {});
    let call = command(&job_call(&load_job_script(store), "{a}", "return"));
    let scripts = &store.server.node.scripts;
    let script = &scripts.all()[0];
    // A lock timeout would end a run before it has an interpreter.
    lift_time_limits(&store.server);
    let event_loop = || {
        let mut session = store.server.connect(local_peer(2)).expect("accepted");
        let mut execute =
            |input, long| store.server.execute(&mut session, input, &mut Vec::new(), long).next;
        // On a busy machine, the last run may have been slow.
        Code::Script(script).hints().long.store(false, Relaxed);
        if execute(&call, false) == Next::Long {
            thread::scope(|scope| _ = scope.spawn(|| execute(&[], true)));
        }
        scripts.pool.take_for(Code::Script(script), false, &mut None).is_ok_and(|it| it.is_some())
    };
    // Nested, because a thread that has ended would pass its interpreter on.
    assert!(event_loop() && on_new_thread(|| event_loop() && on_new_thread(event_loop)));
}

fn on_new_thread<T: Send>(run: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| scope.spawn(run).join().expect("no panic"))
}

#[test]
fn threads_that_have_ended_do_not_each_leave_an_interpreter() {
    let store = &open_with(SimIo::new(), |_| {});
    let call = job_call(&load_job_script(store), "{a}", "return");
    let scripts = &store.server.node.scripts;
    lift_time_limits(&store.server);
    let memory_after = |job: u32| {
        // Only a short run gives its thread an interpreter, and the last run may have been slow.
        Code::Script(&scripts.all()[0]).hints().long.store(false, Relaxed);
        assert_eq!(on_new_thread(|| say(store, &call)), job.to_string());
        scripts.statistics().2
    };
    let memory: Vec<usize> = (1..=64).map(memory_after).collect();
    // The margin is for garbage, and for numbers that other tests' threads take meanwhile.
    assert!(memory[63] < 16 * memory[0], "{memory:?}");
}

/// Real threads move units between accounts in every way and order, while others add them up.
#[test]
#[ignore = "slow"]
fn concurrent_scripts_and_transactions_stay_atomic() {
    const ACCOUNTS: &str = "k0 k1 k2 k3 k4 k5";
    let store = &open_with(SimIo::new(), |options| options.shards = 8);
    let transfer = load(
        store,
        "local function add(key, n) redis.call('SET', key, (redis.call('GET', key) or 0) + n) end
        add(ARGV[1], -1)
        for i = 1, tonumber(ARGV[3]) do redis.call('EXISTS', 'other' .. i) end
        add(ARGV[2], 1) add('count', 1) return 0",
    );
    let sum = load(
        store,
        "local sum = 0 for i = 5, 0, -1 do sum = sum + (redis.call('GET', 'k' .. i) or 0) end
        return sum",
    );
    let transfers = AtomicU64::new(0);
    let step = |random: &mut fastrand::Rng| {
        let [from, to] = [(); 2].map(|()| format!("k{}", random.u8(..6)));
        let line = match random.u8(..12) {
            0 => {
                let input = format!("MULTI\r\nDECR {from}\r\nINCR {to}\r\nEXEC\r\n");
                return assert_eq!(ask(store, input.as_bytes()), "OK");
            }
            1 => format!("MGET {ACCOUNTS}"),
            2 | 3 => format!("EVALSHA {sum} 0"),
            4 => format!("EVALSHA {transfer} 0 {from} {to} 70"),
            5..8 => format!("EVALSHA {transfer} 2 {from} {to} {from} {to} 0"),
            _ => format!("EVALSHA {transfer} 0 {from} {to} 1"),
        };
        transfers.fetch_add(line.contains(&transfer).into(), Relaxed);
        let reply = say(store, &line).replace("nil", "0");
        let total: i64 = reply.split(' ').map(|it| it.parse::<i64>().expect(&reply)).sum();
        assert_eq!(total, 0, "{line}");
    };
    thread::scope(|scope| {
        for mut random in (0..4).map(fastrand::Rng::with_seed) {
            scope.spawn(move || (0..rounds(400)).for_each(|_| step(&mut random)));
        }
    });
    assert_eq!(say(store, "GET count"), transfers.into_inner().to_string());
}

#[test]
fn a_script_over_many_shards_reads_its_own_changes_of_a_document() {
    let store = &open_with(SimIo::new(), |options| options.shards = 8);
    say(store, &format!("JSON.SET a $ {{\"n\":0,\"text\":\"{}\"}}", "x".repeat(5000)));
    let script = "for i = 1, 10 do redis.call('JSON.NUMINCRBY', 'a', '.n', 1) end
        return redis.call('JSON.GET', 'a', '.n')";
    assert_eq!(say(store, &format!("EVALSHA {} 3 a b c", load(store, script))), "10");
    assert_eq!(say(store, "JSON.GET a .n"), "10");
}
