//! Tests of ACL rules, without a server.

use ferric_commands::table::lookup_full;

use super::denied::Denied;
use super::file::parse;
use super::password::Password;
use super::rules::RuleError;
use super::user::User;
use super::*;

fn user(rules: &str) -> User {
    let mut user = User::new(false);
    for rule in join_selectors(&words(rules)).expect("whole selectors") {
        user.apply(&rule, false).expect("a rule");
    }
    user
}

fn words(text: &str) -> Vec<&[u8]> {
    text.split(' ').map(str::as_bytes).collect()
}

fn described(user: &User) -> String {
    let mut text = Vec::new();
    user.describe(&mut text);
    String::from_utf8(text).expect("text")
}

/// Checks a command line against a user's rules.
fn check(user: &User, command: &str) -> Result<(), Denied> {
    let words = words(command);
    let scope = DatabaseScope { selected: 0, count: 4 };
    user.check(ferric_commands::table::named_by(&words).expect("a command"), &words, scope)
}

#[test]
fn superseded_command_rules_are_dropped() {
    for (rules, kept) in [
        ("", "-@all"),
        ("+get +get", "-@all +get"),
        ("+get -get", "-@all"),
        ("-get", "-@all"),
        ("+@all +client|id", "+@all"),
        ("+@all -client +client|id", "+@all -client +client|id"),
        ("+@all -client|kill", "+@all -client|kill"),
        ("+client|id +client|list +client", "-@all +client"),
        ("+@all -client|kill -client", "+@all -client"),
        ("+config -config|set", "-@all +config -config|set"),
        ("+select|0 +select|1 +select|0", "-@all +select|0 +select|1"),
        ("+select|0 -select", "-@all"),
        ("+select|0 +select", "-@all +select"),
        ("+@read +@READ -@read", "-@all -@read"),
        ("+get +@read", "-@all +@read"),
        ("+@all -@string +incr -debug +debug|digest", "+@all -@string +incr -debug +debug|digest"),
        ("+@all -get nocommands", "-@all"),
        ("allcommands", "+@all"),
        ("+@all -ARSET -GRAPH.QUERY -cluster|flushslot", "+@all"),
        ("db=1 alldbs", "-@all"),
        ("db=1 DB=3,2,3", "db=2,3 -@all"),
        ("resetdbs", "resetdbs -@all"),
    ] {
        let user = user(rules);
        assert_eq!(described(&user), format!("off resetchannels {kept}"), "{rules}");
        // The description parses back to the same user.
        let mut again = User::new(false);
        for rule in words(kept) {
            again.apply(rule, false).expect("a rule");
        }
        assert_eq!(again, user, "{rules}");
    }
}

#[test]
fn a_user_is_described_as_redis_does() {
    let secret = Password::of(b"secret");
    for (rules, text) in [
        ("on nopass ~* &* +@all", "on nopass ~* &* +@all".to_owned()),
        ("on >secret >secret", format!("on #{secret} resetchannels -@all")),
        ("~a %R~b %w~c %RW~d &x", "off ~a %R~b %W~c ~d resetchannels &x -@all".to_owned()),
        ("%R~a %W~a", "off ~a resetchannels -@all".to_owned()),
        ("on ~a reset", "off sanitize-payload resetchannels -@all".to_owned()),
        ("( ~a +get ) (%W~b )", {
            "off resetchannels -@all (~a resetchannels -@all +get) (%W~b resetchannels -@all)"
                .to_owned()
        }),
        ("(~a) clearselectors skip-sanitize-payload", {
            "off skip-sanitize-payload resetchannels -@all".to_owned()
        }),
    ] {
        assert_eq!(described(&user(rules)), text, "{rules}");
    }
}

#[test]
fn wrong_rules_are_refused() {
    use RuleError::*;
    for (rules, error) in [
        ("nosuch", Syntax),
        (")", Syntax),
        ("%~a", Syntax),
        ("%R", Syntax),
        ("db=", Syntax),
        ("db=1,", Syntax),
        ("db=-1", DatabaseOutOfRange),
        ("-flushal", UnknownCommand),
        ("+graph.query", UnknownCommand),
        ("%RR~a", Syntax),
        ("%X~a", Syntax),
        ("+nosuch", UnknownCommand),
        ("+@nosuch", UnknownCommand),
        ("-config|nosuch", UnknownCommand),
        ("+config|nosuch", UnknownCommand),
        ("+get|a|b", UnknownCommand),
        ("-select|0", UnknownCommand),
        ("+select|", Syntax),
        ("+config|get|appendonly", ArgumentOfSubcommand),
        ("~* ~a", AfterAllKeys),
        ("&* &a", AfterAllChannels),
        ("(&* &a)", AfterAllChannels),
        ("(+get ~a))", Syntax),
        ("<nosuch", NoSuchPassword),
        ("#1234", NotADigest),
        ("!1234", NotADigest),
    ] {
        let mut user = User::new(false);
        let rules = join_selectors(&words(rules)).expect("whole selectors");
        let outcome = rules.iter().map(|rule| user.apply(rule, false)).last();
        assert_eq!(outcome, Some(Err(error)), "{rules:?}");
    }
    assert_eq!(join_selectors(&words("(~a +get")), Err(&b"(~a"[..]));
}

#[test]
fn selectors_are_separate() {
    let user = user("+mget ~key (+mget ~key ~other) (+copy %R~r* %W~w*)");
    for (command, outcome) in [
        ("MGET key", Ok(())),
        ("MGET key other", Ok(())),
        ("MGET other third", Err(Denied::Key(2))),
        ("MGET key other third", Err(Denied::Key(3))),
        ("GET key", Err(Denied::Command)),
        ("COPY r w", Ok(())),
        ("COPY w r", Err(Denied::Key(1))),
        ("COPY r r", Err(Denied::Key(2))),
        ("AUTH any", Ok(())),
    ] {
        assert_eq!(check(&user, command), outcome, "{command}");
    }
}

#[test]
fn an_option_that_is_repeated_names_each_of_its_keys() {
    let user = user("+@all %R~from ~to ~store");
    for (options, outcome) in [
        ("STORE to", Ok(())),
        ("STORE store COUNT 5", Ok(())),
        ("STORE other", Err(Denied::Key(7))),
        ("STORE to STORE other", Err(Denied::Key(9))),
        ("STORE to storedist other", Err(Denied::Key(9))),
    ] {
        assert_eq!(
            check(&user, &format!("GEORADIUS from 1 1 10 km {options}")),
            outcome,
            "{options}"
        );
    }
}

#[test]
fn channels_are_matched_and_patterns_are_compared() {
    let user = user("+@all &a* &b");
    for (command, outcome) in [
        ("PUBLISH abc x", Ok(())),
        ("SPUBLISH b x", Ok(())),
        ("PUBLISH bc x", Err(Denied::Channel(1))),
        ("SUBSCRIBE a1 c a2", Err(Denied::Channel(2))),
        ("UNSUBSCRIBE c", Ok(())),
        ("PSUBSCRIBE a*", Ok(())),
        ("PSUBSCRIBE ab*", Err(Denied::Channel(1))),
        ("PUNSUBSCRIBE ab*", Ok(())),
    ] {
        assert_eq!(check(&user, command), outcome, "{command}");
    }
}

#[test]
fn a_command_may_be_allowed_with_one_argument() {
    let user = user("+select|0 +@connection -select +select|1 ~*");
    assert_eq!(check(&user, "SELECT 1"), Ok(()));
    assert_eq!(check(&user, "SELECT 0"), Err(Denied::Command));
}

#[test]
fn every_category_of_the_table_is_known() {
    for entry in ferric_commands::table::entries() {
        for category in entry.command.categories {
            assert!(CATEGORIES.contains(category), "{category} of {}", entry.full_name);
        }
    }
    assert!(lookup_full(b"acl|setuser").is_some());
}

#[test]
fn an_acl_file_with_any_error_is_rejected() {
    let parse = |text: &str| parse("u.acl".as_ref(), text.as_bytes(), false);
    let users = parse("\nuser a on +get\r\n  user b (~x +get ) \n").expect("a good file");
    assert_eq!(users.len(), 2);
    assert_eq!(
        described(&users[&b"b"[..]]),
        "off resetchannels -@all (~x resetchannels -@all +get)"
    );
    for (text, error) in [
        ("users a", "u.acl:1: should start with user keyword followed by the username. "),
        ("user", "u.acl:1: should start with user keyword followed by the username. "),
        ("user a\nuser a on", "WARNING: Duplicate user 'a' found on line 2 of u.acl. "),
        ("user a +x >y", {
            "u.acl:1: Error in applying operation '+x': Unknown command or category name in ACL. "
        }),
        ("user a (+get", "u.acl:1: Unmatched parenthesis in selector definition. "),
        ("user a ?secret", "u.acl:1: Error in rule 1, which may be a password: Syntax error. "),
        ("user a >my secret", "u.acl:1: Error in rule 2, which may be a password: Syntax error. "),
        (
            "user a (~a >secret)",
            "u.acl:1: Error in rule 1, which may be a password: Syntax error. ",
        ),
        ("user a >x ~* alldb", "u.acl:1: Error in applying operation 'alldb': Syntax error. "),
        ("user a >x db=one", "u.acl:1: Error in applying operation 'db=one': Syntax error. "),
        ("# x\nx\nuser a +x", {
            "u.acl:2: should start with user keyword followed by the username. u.acl:3: Error in \
             applying operation '+x': Unknown command or category name in ACL. "
        }),
    ] {
        assert_eq!(parse(text), Err(error.to_owned()), "{text}");
    }
}

#[test]
fn every_database_of_a_call_is_checked() {
    let denied = |at| Err(Denied::Database(at));
    for (rules, command, outcome) in [
        ("db=1", "SELECT 1", Ok(())),
        ("db=1", "SELECT 2", denied(1)),
        ("db=1", "MOVE k 1", denied(0)),
        ("db=0", "MOVE k 1", denied(2)),
        ("db=1", "COPY a b DB 1", denied(0)),
        ("db=0", "COPY db 1", Ok(())),
        ("db=0", "COPY a b DB 0 REPLACE db 1", denied(7)),
        ("db=1,2", "SWAPDB 1 2", Ok(())),
        ("db=1,2", "SWAPDB 1 0", denied(2)),
        ("db=0,1,2,3", "FLUSHALL", Ok(())),
        ("db=0 (+@all ~* db=1)", "MOVE k 1", denied(2)),
        ("db=1 (+get ~* db=0)", "GET k", Ok(())),
        ("resetdbs", "SPUBLISH channel x", Ok(())),
    ] {
        let user = user(&format!("+@all ~* &* {rules}"));
        assert_eq!(check(&user, command), outcome, "{rules}: {command}");
    }
}

#[test]
fn commands_on_the_whole_store_need_all_databases() {
    let user = user("+@all ~* db=0,1,2");
    let commands = "FLUSHALL,SYNC,PSYNC ? -1,MONITOR,DEBUG DIGEST,REPLICAOF NO ONE,\
        FERRICSTORE.EXPORT redis,FERRICSTORE.BACKUP to,FERRICSTORE.HOTKEYS,FERRICSTORE.ONCE FLUSH";
    for command in commands.split(',') {
        assert_eq!(check(&user, command), Err(Denied::Database(0)), "{command}");
    }
}

#[test]
fn every_data_and_search_command_needs_the_selected_database() {
    let user = user("+@all ~* db=1");
    for entry in ferric_commands::table::entries().iter().filter(|it| it.is_callable()) {
        let uses_data = entry.command.handler.is_some() || entry.command.group == "search";
        if uses_data && !["help", "pfselftest"].contains(&entry.command.name) {
            let command = entry.full_name.replace('|', " ");
            assert_eq!(check(&user, &command), Err(Denied::Database(0)), "{command}");
        }
    }
}
