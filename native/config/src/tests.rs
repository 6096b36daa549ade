//! The table's consistency, secret files and misspelled variables. The spellings of values are
//! tested from the variable to the application's settings in test/ferricstore/config.

use std::collections::HashSet;

use crate::{Access, Environment, Kind, PREFIX, Settings, Value, table};

pub(crate) fn environment(variables: &[(&str, &str)]) -> Environment {
    Environment::new(variables.iter().map(|(name, it)| (format!("{PREFIX}{name}"), it.to_string())))
}

#[test]
fn every_name_belongs_to_one_setting() {
    let mut seen = HashSet::new();
    for setting in table::settings().chain(table::CONSTANTS) {
        let flags = setting.parameter_names().chain([setting.name]).map(str::to_owned);
        let names: HashSet<String> = flags.chain(setting.variables()).collect();
        names.into_iter().for_each(|name| assert!(seen.insert(name.clone()), "{name}"));
    }
}

#[test]
fn every_row_has_a_valid_default_and_a_description() {
    for setting in table::settings() {
        assert!(setting.description.ends_with('.'), "{}", setting.name);
        if !setting.default.is_empty() {
            let value = setting.kind.parse(setting.default).expect(setting.name);
            if setting.access == Access::Mutable {
                let shown = setting.kind.show(&value);
                setting.parameter_kind.parse_redis(shown.as_bytes()).expect(setting.name);
            }
        }
    }
}

#[test]
fn every_secret_can_be_read_from_a_file() {
    let path = std::env::temp_dir().join(format!("ferricstore-secret-{}", std::process::id()));
    let read = |name: &str, content: &[u8]| {
        std::fs::write(&path, content).expect("written");
        let variable = table::get(name).file_variable().expect("a secret");
        Environment::new([(variable, path.display().to_string())]).value(table::get(name))
    };
    for secret in table::settings().filter(|setting| setting.is_secret) {
        assert_eq!(read(secret.name, b"a=b\n"), secret.kind.parse("a=b"), "{}", secret.name);
    }
    for content in [&b" a b "[..], b" a b \r\n", b"\xef\xbb\xbf a b \n\n"] {
        assert_eq!(read("password", content), Ok(Value::Text(" a b ".into())));
    }
    for (content, why) in [
        (&b""[..], "is empty"),
        (b" \n", "is empty"),
        (b"hunter\n2\n", "more than one line"),
        (b"hunter\xff", "UTF-8"),
        (b"\"hunter\"", "without quotes"),
        (&[b'x'; 70_000], "larger than"),
    ] {
        let error = read("password", content).expect_err(why);
        assert!(error.contains(why) && error.contains("FERRICSTORE_PASSWORD_FILE"), "{error}");
        assert!(!error.contains("hunter"), "{error}");
    }
    std::fs::remove_file(&path).expect("removed");
}

#[test]
fn a_tilde_is_the_users_home_unless_a_store_exists_beside_the_cookie() {
    let cookie = std::env::temp_dir().join(format!("ferricstore-home-{}", std::process::id()));
    std::fs::create_dir_all(cookie.join("data")).expect("created");
    let home = cookie.display().to_string();
    let variables =
        [("HOME", &*home), ("RELEASE_USER_HOME", "/home/a"), ("FERRICSTORE_DATA_DIR", "~/data")];
    let env = Environment::new(variables.map(|(name, value)| (name.into(), value.into())));
    let data_dir = || env.value(table::get("data-dir"));
    assert_eq!(data_dir(), Ok(Value::Text("/home/a/data".into())));
    std::fs::write(cookie.join("data/STORE"), "").expect("written");
    assert_eq!(data_dir(), Ok(Value::Text(format!("{home}/data"))));
    std::fs::remove_dir_all(&cookie).expect("removed");
}

#[test]
fn a_secret_in_place_of_its_file_is_not_shown() {
    for setting in table::settings().filter(|setting| setting.is_secret) {
        let variable = setting.file_variable().expect("a secret");
        for secret in ["hunter2", "/hunter2==", "'hunter2'", "{\n\"key\": \"hunter2\"\n}"] {
            let env = Environment::new([(variable.clone(), secret.into())]);
            let error = env.value(setting).expect_err("no such file");
            assert!(error.contains(&variable) && !error.contains("hunter"), "{error}");
        }
    }
}

#[test]
fn a_secret_file_is_never_ignored() {
    let error = |variables| Settings::load(&environment(variables)).err().expect("refused");
    assert!(error(&[("PASSWORD_FILE", "/none")]).contains("No such file"));
    assert!(error(&[("PASSWORD_FILE", " ")]).contains("FERRICSTORE_PASSWORD_FILE"));
    assert!(error(&[("PASSWORD_FILE", "/none"), ("PASSWORD", "a")]).contains("both set"));
}

#[test]
fn misspelled_password_variables_are_recognized() {
    let is_suspect = |name: &str, value: &str| {
        Environment::new([(name.to_owned(), value.to_owned())]).misspelled_password().is_some()
    };
    for name in ["PASWORD", "PASSWD", "REQUIREPASS", "AUTH", "PASSWORD_PATH", "ACLFILE"] {
        assert!(is_suspect(&format!("{PREFIX}{name}"), "x"), "{name}");
    }
    assert!(is_suspect("FERRIC_PASSWORD", "x") && is_suspect("ferricstore_password", "x"));
    for name in ["PASSWORD_FILE", "TLS_AUTH_CLIENTS", "AUTH_SERVICE_HOST", "SHARDS"] {
        assert!(!is_suspect(&format!("{PREFIX}{name}"), "x"), "{name}");
    }
    assert!(!is_suspect("FERRICSTORE_PASWORD", "") && !is_suspect("DATABASE_PASSWORD", "x"));
}

#[test]
fn the_variable_for_a_prebuilt_library_is_not_unknown() {
    let environment = environment(&[("LIBRARY", "a.so"), ("LIBRARIES", "a.so")]);
    assert_eq!(environment.unknown_variables().collect::<Vec<_>>(), ["FERRICSTORE_LIBRARIES"]);
}

#[test]
fn the_peer_port_is_opened_on_every_bound_address() {
    let node = [("NODE_NAME", "a"), ("CLUSTER_NODES", "a@127.0.0.2:7000,b@127.0.0.3")];
    let load = |more| Settings::load(&environment(&[node[0], node[1], more]));
    let cluster = load(("BIND", "127.0.0.1,127.0.0.2")).expect("valid").cluster.expect("a cluster");
    let listen: Vec<String> = cluster.listen.iter().map(ToString::to_string).collect();
    assert_eq!(listen, ["127.0.0.1:7000", "127.0.0.2:7000"]);
    assert!(load(("PORT", "7000")).err().expect("refused").contains("peer traffic"));
}

#[test]
fn the_default_cookie_keeps_the_peer_port_on_loopback() {
    let listen = |nodes, bind| {
        let given = [("NODE_NAME", "a"), ("CLUSTER_NODES", nodes), ("BIND", bind)];
        let cluster = Settings::load(&environment(&given)).ok()?.cluster?;
        Some(cluster.listen.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))
    };
    let local = "a@127.0.0.2,b@127.0.0.3";
    assert_eq!(listen(local, "0.0.0.0,::").as_deref(), Some("127.0.0.2:6381"));
    assert_eq!(listen(local, "10.0.0.1,127.0.0.2").as_deref(), Some("127.0.0.2:6381"));
    assert_eq!(
        listen("a@localhost,b@localhost:7000", "0.0.0.0").as_deref(),
        Some("127.0.0.1:6381")
    );
    assert_eq!(listen("a@127.example.com,b@127.0.0.3", "0.0.0.0"), None);
}

#[test]
fn a_short_cookie_is_warned_about_unless_the_peer_port_is_on_loopback() {
    let warnings = |cookie, bind| {
        let nodes = ("CLUSTER_NODES", "a@127.0.0.2,b@127.0.0.3");
        let given = [("NODE_NAME", "a"), nodes, ("COOKIE", cookie), ("BIND", bind)];
        Settings::load(&environment(&given)).expect("valid").warnings.join("\n")
    };
    assert!(warnings("secret", "0.0.0.0").contains("COOKIE is shorter than 20 characters"));
    assert_eq!(warnings("secret", "127.0.0.2"), "");
    assert_eq!(warnings("01234567890123456789", "0.0.0.0"), "");
}

#[test]
fn a_previous_cookie_is_warned_about_and_is_public_only_on_loopback() {
    let load = |previous, nodes| {
        let cookies = [("COOKIE", "01234567890123456789"), ("PREVIOUS_COOKIE", previous)];
        let others = [("NODE_NAME", "a"), ("CLUSTER_NODES", nodes), ("BIND", "0.0.0.0")];
        Settings::load(&environment(&[&cookies[..], &others].concat()))
    };
    let warnings = load("crumbs", "a@one,b@two").expect("valid").warnings.concat();
    assert!(warnings.contains("PREVIOUS_COOKIE is set") && !warnings.contains("crumbs"));
    let error = load("ferricstore", "a@one,b@two").err().expect("refused");
    assert!(error.starts_with("FERRICSTORE_PREVIOUS_COOKIE is"), "{error}");
    let local = load("ferricstore", "a@127.0.0.2").expect("valid").cluster.expect("a cluster");
    assert_eq!(local.listen, [([127, 0, 0, 2], 6381).into()]);
}

#[test]
fn ratios_headers_and_urls() {
    for text in ["0.05", ".05", "5 %", "5e-2"] {
        assert_eq!(Kind::Ratio.parse(text), Ok(Value::Ratio(0.05)), "{text}");
    }
    let headers = vec![("a".into(), "Basic b==".into()), ("c".into(), "d".into())];
    assert_eq!(Kind::Headers.parse("a=Basic%20b==, c = d"), Ok(Value::Pairs(headers)));
    assert_eq!(
        Kind::Url.parse("HTTP://[::1]:4318/a"),
        Ok(Value::Text("http://[::1]:4318/a".into()))
    );
    for (kind, texts) in [
        (Kind::Ratio, &["2", "-1", "all", "nan"][..]),
        (Kind::Headers, &["a", "a=b%0Ac"]),
        (Kind::Url, &["collector:4318", "ftp://a", "http://", "http://a:b", "http://a/ b"]),
    ] {
        texts.iter().for_each(|text| assert!(kind.parse(text).is_err(), "{text}"));
    }
}

#[test]
fn an_error_shows_no_credentials_of_a_setting_that_is_not_a_secret() {
    for variable in [
        ("OTLP_ENDPOINT", "grpc://user:hush@collector"),
        ("OTLP_ENDPOINT", "user:hush@collector"),
        ("OTLP_ENDPOINT", "grpc://collector?key=hush"),
        ("PORT", "redis://:hush@store:6379"),
    ] {
        let error = Settings::load(&environment(&[variable])).err().expect("refused");
        assert!(error.contains(variable.0) && !error.contains("hush"), "{error}");
    }
}

#[test]
fn an_error_shows_no_value_of_a_malformed_flag() {
    for flag in ["--requirepass=it's-hush", "--requirepass \"hush", "-requirepass=hush"] {
        let read = crate::conf::read(&[flag.to_owned()], &Environment::default(), &|_, _| Ok(()));
        let error = read.map(drop).expect_err("refused");
        assert!(error.contains("requirepass") && !error.contains("hush"), "{error}");
    }
}
