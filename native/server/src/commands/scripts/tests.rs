//! Scripts as part of the store: what the comparison with redis-server does not cover.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;
use ferric_test_support::{Deadline, wait_until};

use crate::base::control::Control;
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::testing::{Fixture, encode, local_peer};

impl Fixture {
    /// Runs a script with keys and arguments, and waits until its reply may be sent.
    fn eval(&mut self, script: &str, keys: &[&str], arguments: &[&str]) -> String {
        let count = keys.len().to_string();
        let head = ["EVAL", script, &count];
        let args: Vec<&[u8]> =
            head.iter().chain(keys).chain(arguments).map(|arg| arg.as_bytes()).collect();
        let (out, progress) = self.feed(&encode(&args));
        assert_eq!(progress.next, Next::Read);
        self.wait_until_durable(progress.wait);
        String::from_utf8_lossy(&out).into_owned()
    }
}

#[test]
fn a_script_runs_commands_and_returns() {
    let mut fixture = Fixture::new();
    let script = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])";
    assert_eq!(fixture.eval(script, &["k"], &["v"]), "$1\r\nv\r\n");
    // A script may also use undeclared keys.
    let script = "for i = 1, 20 do redis.call('INCR', 'n' .. i) end return redis.call('DBSIZE')";
    assert_eq!(fixture.eval(script, &[], &[]), ":21\r\n");
    assert_eq!(fixture.eval(script, &[], &[]), ":21\r\n");
    assert_eq!(fixture.run("GET n7"), "$1\r\n2\r\n");
}

#[test]
fn a_script_that_is_run_again_with_more_keys_replies_once() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.eval("return redis.call('DBSIZE')", &["k"], &[]), ":0\r\n");
}

#[test]
fn writes_before_a_script_error_are_kept() {
    let mut fixture = Fixture::new();
    let reply = fixture.eval("redis.call('SET', 'a', 'x') redis.call('INCR', 'a')", &["a"], &[]);
    assert!(reply.starts_with("-ERR value is not an integer or out of range script: "), "{reply}");
    assert!(reply.ends_with(", on @user_script:1.\r\n"), "{reply}");
    assert_eq!(fixture.run("GET a"), "$1\r\nx\r\n");
}

#[test]
fn a_script_is_a_part_of_a_transaction() {
    let mut fixture = Fixture::new();
    fixture.run("MULTI");
    fixture.run("SET a 1");
    let script = "redis.call('SELECT', 3) redis.call('SET', 'b', 2) return redis.call('GET', 'a')";
    assert_eq!(fixture.eval(script, &[], &[]), "+QUEUED\r\n");
    fixture.run("INCR a");
    assert_eq!(fixture.run("EXEC"), "*3\r\n+OK\r\n$-1\r\n:2\r\n");
    assert_eq!(fixture.run("EXISTS b"), ":0\r\n");
}

#[test]
fn scripts_are_known_by_their_digest_until_they_are_flushed() {
    let mut fixture = Fixture::new();
    fixture.eval("return 1", &[], &[]);
    let digest = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    assert_eq!(fixture.run(&format!("EVALSHA {digest} 0")), ":1\r\n");
    assert_eq!(fixture.run(&format!("EVALSHA {} 0", digest.to_uppercase())), ":1\r\n");
    assert_eq!(fixture.run(&format!("SCRIPT EXISTS {digest} nosuch")), "*2\r\n:1\r\n:0\r\n");
    assert_eq!(fixture.run("SCRIPT FLUSH"), "+OK\r\n");
    let unknown = "-NOSCRIPT No matching script. Please use EVAL.\r\n";
    assert_eq!(fixture.run(&format!("EVALSHA {digest} 0")), unknown);
}

/// An endless script is killed from another connection, and has no effect.
#[test]
fn a_killed_script_has_no_effect() {
    let mut fixture = Fixture::new();
    let server = &fixture.server;
    let mut other = server.connect(local_peer(7)).expect("accepted");
    let script =
        b"redis.call('SET', 'a', 1) while true do pcall(function() while true do end end) end";
    let (reply, killed) = thread::scope(|scope| {
        let endless = scope.spawn(|| {
            let mut out = Vec::new();
            server.execute(&mut other, &encode(&[b"EVAL", script, b"1", b"a"]), &mut out, true);
            String::from_utf8_lossy(&out).into_owned()
        });
        let mut killed = Vec::new();
        let deadline = Deadline::start();
        while !killed.starts_with(b"+OK") {
            deadline.check("the script is killed");
            deadline.pause();
            killed.clear();
            let kill = encode(&[b"SCRIPT", b"KILL"]);
            server.execute(&mut fixture.session, &kill, &mut killed, false);
        }
        (endless.join().expect("it ends"), killed)
    });
    assert_eq!(killed, b"+OK\r\n");
    assert!(reply.starts_with("-ERR Script killed by user with SCRIPT KILL"), "{reply}");
    assert_eq!(fixture.run("EXISTS a"), ":0\r\n");
}

#[test]
#[ignore = "slow"]
fn a_slow_script_is_killed_before_the_writes_of_others_exhaust_the_memory() {
    let fixture = Fixture::with(ServerOptions::default(), |options| {
        options.free_memory = Some(Arc::new(|| 22 << 20));
    });
    let server = &fixture.server;
    let mut writer = server.connect(local_peer(6)).expect("accepted");
    let mut other = server.connect(local_peer(7)).expect("accepted");
    let reply = Mutex::new(Vec::new());
    thread::scope(|scope| {
        scope.spawn(|| {
            let (eval, mut out) = (encode(&[b"EVAL", b"while true do end", b"0"]), Vec::new());
            server.execute(&mut other, &eval, &mut out, true);
            *reply.lock() = out;
        });
        wait_until!({
            let value: Vec<u8> = (0..50_000).map(|_| fastrand::u8(..)).collect();
            let set = encode(&[b"SET", &value[..8], &value]);
            let progress = server.execute(&mut writer, &set, &mut Vec::new(), true);
            fixture.wait_until_durable(progress.wait);
            server.dismiss(0);
            !reply.lock().is_empty()
        });
    });
    let reply = String::from_utf8_lossy(&reply.lock()).into_owned();
    assert!(reply.starts_with("-OOM script killed"), "{reply}");
}

#[test]
#[ignore = "slow"]
fn an_exec_that_a_busy_script_refuses_ends_its_transaction() {
    let mut fixture = Fixture::new();
    fixture.run("CONFIG SET busy-reply-threshold 1");
    let Fixture { server, session, .. } = &mut fixture;
    let server = &*server;
    let mut other = server.connect(local_peer(7)).expect("accepted");
    let script = b"redis.call('SET', 'a', 1) while true do end";
    let mut run = |input: &[u8]| {
        let mut out = Vec::new();
        server.execute(session, input, &mut out, true);
        while out.is_empty() {
            server.execute(session, b"", &mut out, true);
        }
        String::from_utf8_lossy(&out).into_owned()
    };
    let replies = thread::scope(|scope| {
        let eval = encode(&[b"EVAL", script, b"1", b"a"]);
        scope.spawn(move || server.execute(&mut other, &eval, &mut Vec::new(), true).next);
        wait_until!(run(b"DEL a\r\n").starts_with("-BUSY"));
        ["MULTI", "INCR a", "EXEC", "SCRIPT KILL"].map(|it| run(format!("{it}\r\n").as_bytes()))
    });
    assert!(replies[2].starts_with("-EXECABORT Transaction discarded because of: BUSY"));
    assert_eq!((&*replies[3], &*fixture.run("INCR a")), ("+OK\r\n", ":1\r\n"));
}

/// A script that exceeds a normal scheduler's time is rerun on a thread that may block.
#[test]
fn a_long_script_leaves_the_normal_scheduler() {
    let mut fixture = Fixture::new();
    let script = b"redis.call('INCR', 'n') for i = 1, 1e6 do end return redis.call('GET', 'n')";
    let input = encode(&[b"EVAL", script, b"0"]);
    let mut out = Vec::new();
    let progress = fixture.server.execute(&mut fixture.session, &input, &mut out, false);
    assert_eq!((progress.next, out.as_slice()), (Next::Long, &b""[..]));
    fixture.server.execute(&mut fixture.session, b"", &mut out, true);
    assert_eq!(out, b"$1\r\n1\r\n");
}

#[test]
fn errors_that_a_script_returns_are_counted_once() {
    let mut fixture = Fixture::new();
    fixture.run("SET text x");
    assert_eq!(
        fixture.eval("return redis.error_reply('MINE is this')", &[], &[]),
        "-MINE is this\r\n"
    );
    fixture.eval("return redis.pcall('INCR', 'text')", &[], &[]);
    let errors = fixture.run("INFO errorstats");
    for counted in ["errorstat_MINE:count=1\r\n", "errorstat_ERR:count=1\r\n"] {
        assert!(errors.contains(counted), "{errors}");
    }
    assert!(fixture.run("INFO commandstats").contains("rejected_calls=0,failed_calls=2"));
}

#[test]
fn a_script_gets_sets_in_order() {
    let mut fixture = Fixture::new();
    fixture.run("SADD set b ab a c aa");
    let sorted = "*5\r\n$1\r\na\r\n$2\r\naa\r\n$2\r\nab\r\n$1\r\nb\r\n$1\r\nc\r\n";
    assert_eq!(
        fixture.eval("return redis.call('SORT', KEYS[1], 'BY', '_')", &["set"], &[]),
        sorted
    );
}

#[test]
fn a_pause_of_writes_lets_scripts_that_only_read_pass() {
    let mut fixture = Fixture::new();
    let no_writes = |body: &str| format!("#!lua flags=no-writes\n{body}");
    let library = "#!lua name=l\nredis.register_function{function_name='f', flags={'no-writes'}, \
                   callback=function() return 2 end}";
    fixture.feed(&encode(&[b"FUNCTION", b"LOAD", library.as_bytes()]));
    fixture.run("CLIENT PAUSE 100000 WRITE");
    assert_eq!(fixture.eval(&no_writes("return 1"), &[], &[]), ":1\r\n");
    assert_eq!(fixture.run("FCALL f 0"), ":2\r\n");
    fixture.run("MULTI");
    fixture.eval(&no_writes("return 3"), &[], &[]);
    assert_eq!(fixture.run("EXEC"), "*1\r\n:3\r\n");
    let (out, progress) = fixture.feed(&encode(&[b"EVAL", b"return 1", b"0"]));
    assert!(out.is_empty() && matches!(progress.next, Next::Control(Control::Block(_))));
}

#[test]
fn upstashs_locking_hint_is_accepted() {
    let script = "#!lua flags=allow-key-locking\nreturn redis.call('INCR', 'hits')";
    assert_eq!(Fixture::new().eval(script, &[], &[]), ":1\r\n");
}

#[test]
fn a_big_number_is_one_line() {
    let mut fixture = Fixture::new();
    let reply = fixture.eval("return {big_number = '12\\r\\n3'}", &[], &[]);
    assert_eq!(reply, "$5\r\n12  3\r\n");
}

#[test]
fn a_script_does_not_fill_the_log() {
    let log = crate::testing::CapturedLog::start();
    let mut fixture = Fixture::asynchronous();
    fixture.eval(
        "for i = 1, 1200 do redis.log(redis.LOG_WARNING, string.rep('x', 2e4)) end",
        &[],
        &[],
    );
    let lines = log.lines_with("script: xxxx");
    assert_eq!(lines.len(), 999);
    assert!(lines.iter().all(|line| line.len() <= "script: ".len() + (16 << 10)));
    assert_eq!(log.lines_with("script: too many lines").len(), 1);
}

/// After a crash, either all of a script's writes are present or none.
#[test]
fn a_crash_leaves_all_or_nothing() {
    let mut fixture = Fixture::new();
    fixture.run("MSET a 0 b 0");
    let images: Arc<Mutex<Vec<SimIo>>> = Arc::default();
    let hook = Arc::clone(&images);
    fixture.disk.on_call(Box::new(move |disk, call| {
        hook.lock().extend(disk.crash_images(call, 20));
    }));
    fixture.eval("redis.call('INCR', 'a') redis.call('INCR', 'b')", &["a", "b"], &[]);
    fixture.disk.on_call(Box::new(|_, _| {}));
    let mut images = std::mem::take(&mut *images.lock());
    images.extend(fixture.disk.crash_images(0, 20));
    let mut seen = [false; 2];
    for image in images {
        let found = Fixture::over(image, ServerOptions::default()).run("MGET a b");
        let done = found == "*2\r\n$1\r\n1\r\n$1\r\n1\r\n";
        assert!(done || found == "*2\r\n$1\r\n0\r\n$1\r\n0\r\n", "{found}");
        seen[usize::from(done)] = true;
    }
    assert_eq!(seen, [true; 2]);
}

#[test]
fn a_script_meant_for_the_debugger_is_not_run() {
    let script = "EVAL redis.call('INCR','n') 0";
    for (user, mode, way_out) in [
        ("default", "YES", "SCRIPT DEBUG NO"),
        ("default", "SYNC", "RESET"),
        ("denied", "YES", "RESET"),
    ] {
        let mut fixture = crate::testing::Fixture::new();
        fixture.run("ACL SETUSER denied on nopass ~* +@all -script");
        fixture.run(&format!("AUTH {user} any"));
        assert!(fixture.run(&format!("SCRIPT DEBUG {mode}")).starts_with('-'));
        assert!(fixture.run(script).starts_with("-ERR the script was not run"));
        assert_eq!(fixture.run("EXISTS n"), ":0\r\n");
        fixture.run(way_out);
        fixture.run(script);
        assert_eq!(fixture.run("EXISTS n"), ":1\r\n");
    }
}
