use super::*;
use crate::settings::Settings;
use crate::tests::environment;
use crate::value::Value;

/// Reads lines as flags; `""` is an empty value.
fn overrides(lines: &[&str], env: &Environment) -> Result<Overrides, String> {
    let lines: Vec<String> = lines.iter().map(|line| format!("--{line}")).collect();
    let words = lines.iter().flat_map(|line| line.split(' ')).map(|word| word.replace("\"\"", ""));
    let check = |_: &str, value: &str| {
        if value.ends_with("wrong") || value == "absent" { Err("no".into()) } else { Ok(()) }
    };
    read(&words.collect::<Vec<_>>(), env, &check)
}

fn load(lines: &[&str], variables: &[(&str, &str)]) -> Result<Settings, String> {
    let mut env = environment(variables);
    env.apply(&overrides(lines, &env)?);
    Settings::load(&env)
}

fn shown(lines: &[&str], name: &str) -> String {
    let settings = load(lines, &[("DISABLED_COMMANDS", "\"keys\""), ("TLS_PORT", "7")]);
    table::get(name).kind.show(settings.expect("valid").get(name))
}

#[test]
fn directives_set_their_settings() {
    for (lines, name, expected) in [
        (&["port 7000", "port 7001"][..], "port", "7001"),
        (&["bind 127.0.0.1 -192.0.2.1"], "bind", "127.0.0.1"),
        (&["appendfsync always"], "durability", "quorum"),
        (&["appendfsync everysec"], "durability", "async"),
        (&["health-port 7002"], "health-port", "7002"),
        (&["health_port 7002"], "health-port", "7002"),
        (&["loglevel warning"], "log-level", "warning"),
        (&["tls-port 0"], "tls-port", ""),
        (&["cluster-port 0"], "cluster-port", "6381"),
        (&["databases 40"], "databases", "40"),
        (&["databases 4"], "databases", "16"),
        (&["rename-command FLUSHALL \"\""], "disabled-commands", "keys FLUSHALL"),
        (&["rename-command absent \"\""], "disabled-commands", "keys"),
        (&["enable-debug-command no"], "disabled-commands", "keys debug"),
        (&["aclfile users.acl", "dir /none"], "acl-file", "/none/users.acl"),
    ] {
        assert_eq!(shown(lines, name), expected, "{lines:?}");
    }
}

#[test]
fn every_setting_is_a_flag() {
    for setting in table::settings() {
        let value = if setting.default.is_empty() { "1" } else { setting.default };
        let value = if setting.name == "databases" { "20" } else { value };
        let given = overrides(&[&format!("{} {value}", setting.name)], &Environment::default());
        assert!(given.expect(setting.name).variables.values().any(|it| !it.is_empty()));
    }
}

#[test]
fn parameters_reach_the_server_in_the_syntax_of_config_set() {
    let lines = [
        "requirepass 'a'",
        "maxmemory 1.5gb",
        "protected-mode off",
        "lua-time-limit 1e3",
        "save 1 1",
        "save \"\"",
        "save 900 1",
        "save 60 5",
        "user b on +@all",
    ];
    let parameters = load(&lines, &[("MAX_DATA", "1gb"), ("BIND", "*")]).expect("valid").parameters;
    let parameters: Vec<_> = parameters.iter().map(|(name, it)| format!("{name} {it}")).collect();
    let expected = [
        "bind 0.0.0.0",
        "maxmemory-policy noeviction",
        "maxmemory-samples 5",
        "busy-reply-threshold 1000",
        "maxmemory 1610612736",
        "protected-mode no",
        "requirepass 'a'",
        "save 900 1 60 5",
        "user b on +@all",
    ];
    assert!(expected.iter().all(|line| parameters.iter().any(|it| it == line)), "{parameters:?}");
    assert_eq!(parameters.iter().filter(|it| it.starts_with("maxmemory ")).count(), 1);
}

#[test]
fn a_flag_replaces_a_secret_file_and_an_empty_password_replaces_nothing() {
    let settings = load(&["password b"], &[("PASSWORD_FILE", "/none")]).expect("valid");
    assert_eq!(settings.get("password"), &Value::Text("b".into()));
    let error = load(&["password-file /none"], &[("PASSWORD", "a")]).err().expect("refused");
    assert!(error.contains("that --password-file names: No such file"), "{error}");
    let settings = load(&["requirepass \"\""], &[("PASSWORD", "a")]).expect("valid");
    assert!(settings.parameters.iter().all(|(name, _)| name != "requirepass"));
}

#[test]
fn ignored_directives_are_reported() {
    let notes = |lines| overrides(lines, &Environment::default()).expect("valid").notes;
    let ignored = notes(&["pidfile /run/a", "repl-timeout 5", "hz 10", "appendonly no"]);
    assert!(matches!(&ignored[..], [note] if note.ends_with(": pidfile, repl-timeout")));
    assert_eq!(notes(&["dir /a", "data-dir /b"]), ["--data-dir is ignored, because dir is set"]);
}

#[test]
fn errors_name_the_directive() {
    for (line, why) in [
        ("replicaof 10.0.0.1 6379", "use the command REPLICAOF"),
        ("cluster-enabled yes", "not supported"),
        ("rename-command CONFIG secret", "cannot be renamed"),
        ("tls-ca-cert-dir /etc/ssl", "tls-ca-cert-file"),
        ("requirepas a", "spelling"),
        ("maxmemory lots", "must be a number of bytes"),
        ("appendfsync often", "always, everysec or no"),
        ("protected-mode maybe", "true or false"),
        ("durability often", "quorum or async"),
        ("databases many", "a whole number"),
        ("save wrong", "\"wrong\": no"),
        ("user wrong", ": no"),
        ("rename-command wrong \"\"", ": no"),
        ("tls-auth-clients-user CN", "send AUTH"),
        ("port", "missing"),
    ] {
        let error = load(&[line], &[]).err().expect(line);
        let flag = format!("--{}", line.split(' ').next().expect("a name"));
        assert!(error.contains(why) && error.starts_with(&flag), "{error}");
    }
    assert!(load(&["replicaof no one", "min-replicas-to-write 0"], &[]).is_ok());
}

#[test]
fn valkeys_directives_are_read() {
    let lines = [
        "primaryauth secret",
        "dual-channel-replication-enabled yes",
        "log-format json",
        "bio-cpulist 1,3",
        "tls-auth-clients-user off",
        "tls-ciphers \"\"",
        "search.reader-threads 4",
        "repl-backlog-size 1kb",
    ];
    let parameters = load(&lines, &[]).expect("valid").parameters;
    for (name, value) in [("masterauth", "secret"), ("repl-backlog-size", "1024")] {
        assert!(parameters.contains(&(name.into(), value.into())), "{name}");
    }
}

#[test]
fn snapshots_stay_in_the_directory_of_redis_when_the_store_is_below_it() {
    let dir = std::env::temp_dir().join(format!("ferricstore-rdb-dir-{}", std::process::id()));
    std::fs::create_dir_all(dir.join("appendonlydir")).expect("a folder");
    let line = format!("dir {}", dir.display());
    assert_eq!(shown(&[&line], "rdb-dir"), dir.display().to_string());
    assert_eq!(shown(&[&line, "rdb-dir /other"], "rdb-dir"), "/other");
    std::fs::remove_dir_all(&dir).expect("removed");
}
