//! `cli`, `bench` and `doctor`, run as users run them. The output of `cli` is compared with
//! redis-cli's.

use std::io::Write;
use std::process::{Command, Stdio};

use ferric_test_support::free_port;

use crate::support::Target;

const TOOL: &str = env!("CARGO_BIN_EXE_ferricstore-tool");

/// Exit status, and all output.
fn run(command: &mut Command, input: impl AsRef<[u8]>) -> (i32, String) {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    child.stdin.take().expect("a pipe").write_all(input.as_ref()).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("an exit status"), text)
}

fn tool(name: &str, server: &Target, words: &str, input: impl AsRef<[u8]>) -> (i32, String) {
    run(
        Command::new(TOOL)
            .args([name, "-p", &server.port.to_string()])
            .args(words.split_whitespace()),
        input,
    )
}

#[test]
fn replies_are_formatted_like_redis_cli() {
    let server = Target::start();
    let commands = r#"FLUSHALL
        SET k "a\x00\a\b\t\n'\"\\ ü"
        GET k
        GET none
        INCR k
        RPUSH l 1 2 3 4 5 6 7 8 9 10 11
        LRANGE l 0 -1
        LRANGE none 0 -1
        HSET h a 1 b 2
        HGETALL h
        HGETALL none
        SADD s 1 2
        SMEMBERS s
        ZADD z 1.5 m
        ZRANGE z 0 -1 WITHSCORES
        XADD x 1-1 f v
        MULTI
        XRANGE x - +
        INCR k
        MGET none k
        EXEC
        SELECT 3
        INFO cluster
    "#;
    for options in ["", "--no-raw", "-3", "-3 --no-raw"] {
        let mut theirs = Command::new("redis-cli");
        theirs.args(["-p", &server.port.to_string()]).args(options.split_whitespace());
        // On a slow machine redis-cli prints how long a command took.
        let is_time = |line: &&str| line.starts_with('(') && line.ends_with("s)\n");
        let expected: String = run(&mut theirs, commands)
            .1
            .split_inclusive('\n')
            .filter(|line| !is_time(line))
            .collect();
        assert_eq!(tool("cli", &server, options, commands), (0, expected), "{options}");
    }
    assert_eq!(tool("cli", &server, "--csv HMGET h a c", "").1, "\"1\",NULL\n");
    assert_eq!(tool("cli", &server, "--json HGETALL h", "").1, "{\"a\":\"1\",\"b\":\"2\"}\n");
}

#[test]
fn cli_works_non_interactively() {
    let server = Target::start();
    let cli = |words: &str, input: &str| tool("cli", &server, words, input);
    assert_eq!(cli("-n 2 -x SET k", "two\nlines"), (0, "OK\n".into()));
    assert_eq!([cli("-n 2 GET k", "").1, cli("GET k", "").1], ["two\nlines\n", "\n"]);
    assert_eq!(cli("-r 3 INCRBY n -1", "").1, "-1\n-2\n-3\n");
    assert_eq!([cli("NOSUCH", "").0, cli("-e NOSUCH", "").0], [0, 1]);
    assert_eq!(cli("--eval /dev/stdin a , b c", "return {#KEYS, ARGV[2]}").1, "1\nc\n");
    assert_eq!(cli("-3", "UNSUBSCRIBE a b\nPING\n").1.lines().last(), Some("PONG"));

    let many: String = (0..20_000).map(|n| format!("SET key:{n} {n}\r\n")).collect();
    let large = format!("*3\r\n$3\r\nSET\r\n$5\r\nlarge\r\n$100000\r\n{}\r\n", "x".repeat(100_000));
    assert_eq!(cli("--pipe", &(many + &large)), (0, "errors: 0, replies: 20001\n".into()));
    assert_eq!(cli("--pipe", "INCR large\n").0, 1);
    let (status, text) = cli("--pipe", "PING\nSET \"a\n");
    assert!(status == 1 && text.contains("replies: 1") && text.contains("line 2"), "{text}");
    assert_eq!(cli("--scan --pattern key:1999?", "").1.lines().count(), 10);
    assert!(cli("--bigkeys", "").1.lines().next().is_some_and(|line| line.ends_with("\"large\"")));
    assert!(cli("--stat -r 1", "").1.contains(" 20003 "));
    assert_eq!(cli("--latency -r 2 -i 0", "").1.matches("p99").count(), 2);
}

#[test]
fn options_of_redis_cli() {
    let server = Target::start();
    let cli = |words: &str, input: &str| tool("cli", &server, words, input);
    assert_eq!(cli("-t 60 -X TAG RPUSH l TAG b", "\u{feff}a").1, "2\n");
    assert_eq!(cli("-d , -D ; LRANGE l 0 -1", "").1, "\u{feff}a,b;");
    assert!(cli("--version", "").1.starts_with("ferricstore-cli "));
    assert_eq!(cli("--latency -i 0", "").1.lines().count(), 1);
    assert_eq!(cli("--latency -i 0 --csv", "").1.split(',').count(), 4);
    assert!(cli("--latency -i 0 --json", "").1.starts_with("{\"min\":"));
    for (words, cause) in [("-X TAG GET k", "no argument"), ("-t -1", "-t takes"), ("-n x", "-n")] {
        let (status, text) = cli(words, "");
        assert!(status == 1 && text.contains(cause), "{words}: {text}");
    }
    let (status, text) = cli("--pipe --pipe-timeout 0.01", "BLPOP never 0\n");
    assert!(status == 1 && text.contains("no reply for 10ms"), "{text}");
    cli("CONFIG SET requirepass word", "");
    assert_eq!(cli("--askpass", "word\r\nPING\n"), (0, "PONG\n".into()));
}

#[test]
fn a_pipe_ends_whatever_its_commands_do_to_replies() {
    let server = Target::start();
    for (commands, replies) in [
        ("CLIENT REPLY OFF\nINCR n\nCLIENT REPLY ON\n", 1),
        ("PING\nCLIENT REPLY OFF\nINCR n\n", 1),
        ("CLIENT REPLY SKIP\nPING\nINCR n\nCLIENT REPLY SKIP\n", 1),
        ("SUBSCRIBE a b\n", 2),
    ] {
        let summary = format!("errors: 0, replies: {replies}\n");
        assert_eq!(tool("cli", &server, "--pipe", commands), (0, summary), "{commands}");
    }
    assert_eq!(tool("cli", &server, "GET n", "").1, "3\n");
}

#[test]
fn commands_are_read_however_they_were_saved() {
    let server = Target::start();
    let text = "\u{feff}SELECT 1\r\nAPPEND name é\r\n";
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [text.as_bytes(), &wide, &zstd::encode_all(&wide[..], 0).expect("packed")] {
        for mode in ["", "--pipe"] {
            assert_eq!(tool("cli", &server, mode, saved).0, 0);
            assert_eq!(tool("cli", &server, "-n 1 GETDEL name", "").1, "é\n");
        }
    }
}

#[test]
fn both_clients_speak_tls() {
    let server = Target::start();
    let [certificate, key] = ["tls.crt", "tls.key"].map(|name| server.redis.folder().join(name));
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test \
                   -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
    let mut openssl = Command::new("openssl");
    openssl.args(request.split(' ')).arg("-out").arg(&certificate).arg("-keyout").arg(&key);
    assert_eq!(run(&mut openssl, "").0, 0);
    let (certificate, key) = (certificate.display(), key.display());
    let port = free_port().expect("a free port");
    server.redis.run(&format!(
        "CONFIG SET tls-cert-file {certificate} tls-key-file {key} tls-auth-clients no \
         tls-port {port}"
    ));
    // Far more than the sockets' buffers hold, in both directions at once.
    let commands = format!("GETSET k {}\n", "x".repeat(100_000)).repeat(100);
    for words in [&["import", "-"][..], &["cli", "--pipe"]] {
        let tls = format!("-u rediss://127.0.0.1:{port} --cacert {certificate}");
        let (status, text) = run(Command::new(TOOL).args(words).args(tls.split(' ')), &commands);
        assert!(status == 0 && text.contains(" 100"), "{text}");
    }
}

#[test]
fn the_local_password_is_not_sent_to_other_servers() {
    let server = Target::start();
    tool("cli", &server, "CONFIG SET requirepass word", "");
    let port = server.port.to_string();
    let own = [("FERRICSTORE_PORT", &*port), ("FERRICSTORE_PASSWORD", "word\n")];
    assert_eq!(run(Command::new(TOOL).args(["cli", "PING"]).envs(own), "").1, "PONG\n");
    assert!(
        run(Command::new(TOOL).args(["cli", "-p", &port, "PING"]).envs(own), "")
            .1
            .starts_with("NOAUTH")
    );
    let (status, text) = tool("cli", &server, "-a wrong PING", "");
    assert!(status == 1 && text.contains("WRONGPASS"), "{text}");
}

#[test]
fn a_local_server_with_only_tls_is_named_as_the_cause() {
    let own = [("FERRICSTORE_PORT", "0"), ("FERRICSTORE_TLS_PORT", "6379")];
    let (status, text) = run(Command::new(TOOL).args(["cli", "PING"]).envs(own), "");
    assert!(status != 0 && text.contains("only TLS"), "{text}");
}

#[test]
fn bench_sends_what_it_counts_to_both_servers() {
    let (one, other) = (Target::start(), Target::start());
    let words = format!("--against {} -n 1000 -c 5 -P 10 --runs 2 --then PING INCR n", other.port);
    let (status, text) = tool("bench", &one, &words, "");
    assert!(
        status == 0 && text.contains("times the throughput of") && text.contains("% #"),
        "{text}"
    );
    assert_eq!([&one, &other].map(|server| tool("cli", server, "GET n", "").1), ["2000\n"; 2]);
    for (words, cause) in [
        ("LPUSH n x", "WRONGTYPE"),
        ("-c 0", "-c takes"),
        ("-t nosuch", "unknown test"),
        ("-P 4000000000", "4 GiB"),
    ] {
        let (status, text) = tool("bench", &one, words, "");
        assert!(status == 1 && text.contains(cause), "{words}: {text}");
    }
}

#[test]
fn doctor_reports_settings_that_lose_or_expose_data() {
    let doctor = |variables: &[(&str, &str)]| {
        let variables =
            variables.iter().map(|(name, value)| (format!("FERRICSTORE_{name}"), value));
        run(
            Command::new(TOOL)
                .arg("doctor")
                .env("FERRICSTORE_DATA_DIR", "/dev/shm/none/yet")
                .envs(variables),
            "",
        )
    };
    let open = ("PROTECTED_MODE", "False");
    for (variables, line) in [
        (&[][..], "PROBLEM  file system     tmpfs"),
        (&[("DATA_DIR", "/proc/data")], "PROBLEM  data directory"),
        (&[], "advice   protected mode"),
        (&[open], "PROBLEM  protected mode"),
        (&[open, ("PASSWORD", "word")], "ok       protected mode"),
        (&[open, ("PARAMETERS", "user default off")], "ok       protected mode"),
        (&[open, ("BIND", "127.0.0.1, -::1")], "ok       protected mode"),
        (&[("DURABILITY", "asink")], "PROBLEM  settings        FERRICSTORE_DURABILITY is"),
        (&[("ACL_FILE", "/none/users.acl")], "PROBLEM  settings        Error loading ACLs"),
        (&[("ACL_FILE", "/dev/null")], "advice   users           the ACL file /dev/null is empty"),
        (&[("AUDIT", "/none/audit")], "PROBLEM  settings        audit:"),
        (&[("UNIX_SOCKET", "/s"), ("UNIX_SOCKET_GROUP", "no such")], "no such is not a group"),
        (&[("BIND", "192.0.2.1")], "PROBLEM  settings        bind: cannot listen"),
        (&[("PASWORD", "word")], "PROBLEM  settings        FERRICSTORE_PASWORD is"),
        (&[("SHARDS", "2")], "advice   settings        FERRICSTORE_SHARDS is"),
    ] {
        let (status, text) = doctor(variables);
        assert!(status == 1 && text.contains(line), "{variables:?}: {text}");
    }
}

#[test]
fn the_doctor_applies_arguments_on_top_of_an_environment_file() {
    let file = "FERRICSTORE_DATA_DIR=/dev/shm/none/yet\nFERRICSTORE_PROTECTED_MODE=\"false\"\n";
    for (arguments, line) in [
        (&[][..], "PROBLEM  protected mode"),
        (&["--requirepass", "word"], "ok       protected mode"),
        (&["--maxmemory", "lots"], "PROBLEM  settings        --maxmemory is"),
    ] {
        let mut doctor = Command::new(TOOL);
        let (_, text) =
            run(doctor.args(["doctor", "--env-file", "/dev/stdin"]).args(arguments), file);
        assert!(text.contains(line), "{arguments:?}: {text}");
    }
}
