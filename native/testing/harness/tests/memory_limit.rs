//! The [memory mix](ferric_harness::memory_mix) on cold data of ten budgets, with an allocator that
//! counts. `FERRIC_TEST_ROUNDS` multiplies the budget, the data and the clients, and adds random
//! steps over many keys.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicIsize, Ordering::Relaxed};
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use ferric_engine::Durability;
use ferric_engine::account::{Account, Purpose};
use ferric_engine::io::{Backend, open_backend};
use ferric_harness::memory_mix::{Command, Failure, Mix, errors_in};
use ferric_net::{Host, Network, Options};
use ferric_resp::Value;
use ferric_server::clock::steady_ms;
use ferric_server::testing::{encode, local_peer};
use ferric_server::{Next, Server, ServerOptions, Session};
use ferric_test_support::{Receive, TempDir, first_seed, rounds};

const MIB: u64 = 1 << 20;
/// Of the promised 128 MiB beyond the budget. The rest is for the Erlang VM.
const BEYOND_BUDGET: u64 = 64 * MIB;

static LIVE: AtomicIsize = AtomicIsize::new(0);
static PEAK: AtomicIsize = AtomicIsize::new(0);
/// Set once several clients send large commands side by side.
static SHARED_ACCOUNT: OnceLock<Arc<Account>> = OnceLock::new();

thread_local!(static IS_CLIENT: Cell<bool> = const { Cell::new(false) });

/// Counts the heap of the server's threads.
struct Meter;

fn count(bytes: isize) {
    if !IS_CLIENT.get() {
        let live = LIVE.fetch_add(bytes, Relaxed) + bytes;
        if live > PEAK.load(Relaxed) {
            PEAK.fetch_max(live - unread_beyond_limit() as isize, Relaxed);
        }
    }
}

/// Commands wait only a second for other clients to read, and then those replies may exceed the
/// budget: see docs/operations/memory.md. `scripts/check memory-limit` covers them in a container.
fn unread_beyond_limit() -> u64 {
    let Some(account) = SHARED_ACCOUNT.get() else { return 0 };
    let allocated = account.work_bytes().saturating_sub(account.bytes(Purpose::Reserved));
    account.bytes(Purpose::Clients).saturating_sub(account.limit().saturating_sub(allocated))
}

// SAFETY: every call is passed on unchanged to the system's allocator.
unsafe impl GlobalAlloc for Meter {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        // SAFETY: the caller upholds the same contract that `System` requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size as isize - layout.size() as isize);
        // SAFETY: as in `alloc`.
        unsafe { System.realloc(at, layout, size) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        // SAFETY: as in `alloc`.
        unsafe { System.dealloc(at, layout) }
    }
}

#[global_allocator]
static METER: Meter = Meter;

struct NoHost;

impl Host for NoHost {
    fn shut_down(&self) {}

    fn failed(&self) {
        panic!("a thread has failed");
    }

    fn after_commands(&self) {}
}

/// Does the application's housekeeping, which charges idle interpreters and frees spare buffers,
/// until the result is dropped.
fn start_housekeeping(server: &Arc<Server>) -> mpsc::Sender<()> {
    let (server, (stop, stopped)) = (Arc::clone(server), mpsc::channel());
    std::thread::spawn(move || {
        while stopped.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
            server.dismiss(steady_ms());
        }
    });
    stop
}

fn as_client<R>(is_client: bool, run: impl FnOnce() -> R) -> R {
    let before = IS_CLIENT.replace(is_client);
    let result = run();
    IS_CLIENT.set(before);
    result
}

/// Runs a command as the HTTP API does, and adds the errors in its reply.
fn call(server: &Server, session: &mut Session, args: &[&[u8]], errors: &mut Vec<String>) {
    let mut out = Vec::new();
    let mut is_long = false;
    loop {
        let progress = server.call(session, args, &mut out, is_long);
        is_long = progress.next == Next::Long;
        let (sender, woken) = mpsc::channel();
        let wake = move || _ = sender.send(());
        let waits = match progress.next {
            Next::Read => break,
            Next::Cold => {
                server.engine().fetch(progress.missing, Box::new(wake));
                true
            }
            Next::Busy => server.engine().wait_for_space(Box::new(move |_| wake())).is_none(),
            Next::Waiting => session.wait_for_job(Box::new(wake)).is_none(),
            _ => false,
        };
        if waits {
            woken.receive("what the command waits for");
        }
    }
    let reply = || Value::parse(&out).expect("RESP").expect("a reply").0;
    as_client(true, || errors.extend(errors_in(&reply())));
}

fn http(server: &Server, commands: &[Command], is_atomic: bool) -> Vec<String> {
    let mut session = server.connect(local_peer(1)).expect("accepted");
    session.set_http(256 << 20);
    let mut errors = Vec::new();
    let mut run = |args: &[&[u8]]| call(server, &mut session, args, &mut errors);
    is_atomic.then(|| run(&[b"MULTI"]));
    commands.iter().for_each(|it| run(&it.iter().map(Vec::as_slice).collect::<Vec<_>>()));
    is_atomic.then(|| run(&[b"EXEC"]));
    errors
}

/// Sends a command on many connections at once, and returns the first line of each reply.
fn send_at_once(port: u16, clients: usize, args: &[&[u8]]) -> Vec<String> {
    let request = encode(args);
    let send = |mut socket: TcpStream| {
        IS_CLIENT.set(true);
        socket.set_read_timeout(Some(Duration::from_secs(300)))?;
        socket.write_all(&request)?;
        BufReader::new(socket).lines().next().expect("a reply")
    };
    let connect = |_| TcpStream::connect(("127.0.0.1", port)).expect("accepted");
    let sockets: Vec<_> = (0..clients).map(connect).collect();
    std::thread::scope(|scope| {
        let all: Vec<_> = sockets.into_iter().map(|it| scope.spawn(move || send(it))).collect();
        all.into_iter().map(|it| it.join().expect("no panic").expect("connected")).collect()
    })
}

/// Commands that would each take several budgets, alone or together.
fn run_large_commands(port: u16, check: &dyn Fn(&str)) {
    let scale = rounds(1) as usize;
    let run = |name: &str, clients, args: &[&[u8]], start: &str| {
        for reply in send_at_once(port, clients, args) {
            assert!(reply.starts_with(start) || reply.starts_with("-OOM other"), "{name}: {reply}");
        }
        check(name);
    };
    let value = vec![b'v'; 2 * MIB as usize];
    run("many uploads", 80 * scale, &[b"SET", b"big", &value], "+OK");
    let long = [&[&b"RPUSH"[..], b"new"][..], &vec![&value[..]; 50 * scale]].concat();
    run("one long command", 1, &long, "-OOM");
    let nested = format!("[{}0]", "[[[[[[[[0]]]]]]]],".repeat(220_000 * scale));
    run("JSON of tiny arrays", 1, &[b"JSON.SET", b"new", b"$", nested.as_bytes()], "-OOM");
    for encoder in ["cjson.encode", "cmsgpack.pack"] {
        let script = format!(
            "local v, t = redis.call('GET', 'big'), {{}} \
             for i = 1, 200 do t[i] = v end return #{encoder}(t)"
        );
        run(encoder, 1, &[b"EVAL", script.as_bytes(), b"1", b"big"], "-OOM");
    }
    let fill = b"for i = 1, 400 do redis.call('SADD', KEYS[1], \
        KEYS[1] .. i .. ('0123456789'):rep(1000)) end return 1";
    let sets: [&[u8]; 5] = [b"s1", b"s2", b"s3", b"s4", b"s5"];
    sets.iter().for_each(|set| run("a set", 1, &[b"EVAL", fill, b"1", set], ":1"));
    run("a union", 1, &[&[&b"ZUNIONSTORE"[..], b"new", b"5"][..], &sets].concat(), ":2000");
    run("many dumps", 8, &[b"DUMP", b"s1"], "$");
}

#[test]
#[ignore = "slow"]
fn every_kind_of_work_stays_within_the_promised_memory() -> Result<(), Failure> {
    let budget = rounds(16) * MIB;
    let directory = TempDir::new();
    let mut options = ferric_engine::Options::new(directory.path(), open_backend(Backend::Posix)?);
    options.max_memory = budget;
    options.shards = 2;
    options.durability = Durability::Async { interval: Duration::from_secs(1) };
    let server = Arc::new(ferric_server::open(options, ServerOptions::default())?);
    let options = Options { threads: 2, send_timeout: Duration::from_secs(60) };
    let network = Network::start(Arc::clone(&server), Arc::new(NoHost), options)?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    listener.set_nonblocking(true)?;
    network.listen(listener.into())?;
    let _housekeeping = start_housekeeping(&server);

    let seed = first_seed();
    let http = |all: &[Command], is_atomic| Ok(as_client(false, || http(&server, all, is_atomic)));
    let connect = |number| Mix::new(port, &http, 10 * budget as usize, seed.wrapping_add(number));
    let check = |phase: &str| {
        let peak = PEAK.swap(0, Relaxed) as u64;
        // Segments and the read cache are mapped, so the allocator does not see them.
        let stats = server.engine().stats();
        let mapped = stats.buffer_bytes + stats.mapped_bytes + stats.cache_bytes;
        println!("{phase}: a peak of {} MiB, then {} MiB mapped", peak / MIB, mapped / MIB);
        assert!(peak.max(mapped) <= budget + BEYOND_BUDGET, "{phase} took too much memory");
    };
    let mut first = as_client(true, || connect(0))?;
    as_client(true, || first.load())?;
    check("loading");
    as_client(true, || first.run_largest())?;
    check("the largest steps");
    assert!((1..first.steps).contains(&first.refused), "{} were refused", first.refused);
    as_client(true, || run_large_commands(port, &check));
    let wide_percent = 10 * (rounds(1) - 1);
    if wide_percent > 0 {
        SHARED_ACCOUNT.get_or_init(|| Arc::clone(server.engine().account()));
    }
    let run = |number| as_client(true, || connect(number)?.round(wide_percent, || true));
    std::thread::scope(|scope| {
        let clients: Vec<_> = (1..=rounds(1)).map(|n| scope.spawn(move || run(n))).collect();
        clients.into_iter().try_for_each(|client| client.join().expect("no panic"))
    })?;
    check("the mix");
    assert_eq!(server.engine().account().work_bytes(), 0);
    network.stop(Duration::ZERO);
    Ok(())
}
