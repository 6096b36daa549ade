//! Keeps secrets, keys, values, user names and clients' addresses out of a report.

use ferric_config::{Environment, Setting, Value, has_credentials, table};

use crate::doctor::finding::Finding;

const HIDDEN: &str = "(not shown)";

/// Findings that may name users, keys or other servers' addresses.
const PRIVATE_SUBJECTS: [&str; 3] = ["users", "migration", "followers"];

/// The fields of INFO whose text no client chooses. Of any other field, only numbers are shown, so
/// that a new one is private by default.
const PUBLIC_FIELDS: &[&str] = &[
    "archive_role",
    "disk_limit",
    "durability",
    "ferricstore_cluster_role",
    "ferricstore_commit",
    "io",
    "maxmemory_policy",
    "os",
    "paused_actions",
    "paused_reason",
    "recovery",
    "redis_mode",
    "role",
    "state",
];
const PUBLIC_SUFFIXES: [&str; 5] = ["_human", "_perc", "_state", "_status", "_version"];
/// Words of a field's name that mean that even a number may be a client's.
const PRIVATE_WORDS: [&str; 9] =
    ["absent", "error", "host", "id", "ip", "key", "name", "port", "user"];

/// The settings that are given, one on each line.
pub(super) fn settings(env: &Environment) -> String {
    let is_given = |setting: &&Setting| setting.variables().any(|it| !env.raw(&it).is_empty());
    let mut lines = Vec::new();
    for setting in table::settings().filter(is_given) {
        let value = match env.value(setting) {
            Ok(_) => shown(setting, env.raw(&setting.variable().unwrap_or_default())),
            // It may be a secret in the wrong place.
            Err(_) => "(not valid)",
        };
        lines.push(format!("{} {value}\n", setting.name));
    }
    // Users are parameters too, but have no row in the table.
    for (name, value) in env.parameters() {
        if let Some((name, setting)) = table::parameter(name.as_bytes()) {
            lines.push(format!("{name} {}\n", shown(setting, &value)));
        }
    }
    lines.concat()
}

fn shown<'v>(setting: &Setting, value: &'v str) -> &'v str {
    if setting.is_secret || has_credentials(value) { HIDDEN } else { value }
}

/// The values of the secret settings, also of those that come from files, and the users' names.
pub(super) fn secrets(environments: &[Environment]) -> Vec<String> {
    let mut secrets: Vec<String> = Vec::new();
    for env in environments {
        for setting in table::settings().filter(|setting| setting.is_secret) {
            secrets.extend(setting.variable().map(|variable| env.raw(&variable).to_owned()));
            match env.value(setting) {
                Ok(Value::Pairs(headers)) => secrets.extend(headers.into_iter().map(|it| it.1)),
                Ok(value) => secrets.extend(value.text().map(str::to_owned)),
                Err(_) => {}
            }
        }
        for (name, value) in env.parameters() {
            match table::parameter(name.as_bytes()) {
                Some((_, setting)) => secrets.extend(setting.is_secret.then_some(value)),
                None => secrets.extend(user_secrets(&value).map(str::to_owned)),
            }
        }
    }
    secrets.retain(|secret| !secret.is_empty());
    secrets
}

/// The name and the passwords in the rules of a user.
fn user_secrets(rules: &str) -> impl Iterator<Item = &str> {
    let mut words = rules.split(' ');
    let name = words.next().filter(|name| *name != "default");
    name.into_iter().chain(words.filter_map(|word| word.strip_prefix(['>', '<', '#', '!'])))
}

/// A finding may quote another program's message. If it has a secret, all its text is left out,
/// because a gap in a known sentence would reveal the word. So it is if the secrets are unknown.
pub(super) fn finding(finding: &Finding, secrets: Option<&[String]>) -> String {
    let text = finding.to_string();
    let is_private = PRIVATE_SUBJECTS.contains(&finding.subject)
        || text.split_whitespace().any(has_credentials)
        || text.contains("PRIVATE KEY")
        || secrets.is_none_or(|all| all.iter().any(|secret| text.contains(secret)));
    if is_private { finding.with_text(HIDDEN).to_string() } else { text }
}

/// The text of INFO, with its numbers and its public fields.
pub(super) fn info(text: &str) -> String {
    let is_name = |name: &str| name.bytes().all(|it| it.is_ascii_graphic());
    let line = |line: &str| match line.split_once(':') {
        Some((name, value)) if is_name(name) => Some(format!("{name}:{}\n", field(name, value))),
        None if line.starts_with("# ") => Some(format!("{line}\n")),
        _ => None,
    };
    text.lines().filter_map(line).collect()
}

fn field(name: &str, value: &str) -> String {
    let is_public = PUBLIC_FIELDS.contains(&name)
        || PUBLIC_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
    if is_public || value.is_empty() || is_figure(name, value) {
        return value.to_owned();
    }
    // Such as `calls=3,usec=9`. A field with any other text may have commas in a client's part.
    let has_pairs =
        ["cmdstat_", "db", "slave", "served_replica"].iter().any(|it| name.starts_with(it));
    let is_shown = |pair: &&str| pair.split_once('=').is_some_and(|it| is_figure(it.0, it.1));
    let pairs: Vec<&str> = value.split(',').filter(|_| has_pairs).filter(is_shown).collect();
    if pairs.is_empty() { HIDDEN.to_owned() } else { pairs.join(",") }
}

fn is_figure(name: &str, value: &str) -> bool {
    let is_private = |word| PRIVATE_WORDS.contains(&word);
    let mut words = name.split('_');
    let is_number = value.bytes().all(|it| it.is_ascii_digit() || b"-.".contains(&it));
    is_number
        && value.parse::<f64>().is_ok()
        && !words.next().is_some_and(is_private)
        && !words.next_back().is_some_and(|word| is_private(word) && !name.starts_with("used_cpu"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(variables: &[(&str, &str)]) -> Environment {
        let variable = |(name, it): &(&str, &str)| (format!("FERRICSTORE_{name}"), (*it).into());
        Environment::new(variables.iter().map(variable))
    }

    #[test]
    fn no_secret_of_the_table_is_shown_as_a_variable_or_as_a_parameter() {
        for setting in table::settings().filter(|setting| setting.is_secret) {
            let variable = setting.variable().expect("a variable");
            let parameter = format!("{} a=hunter2", setting.parameter.unwrap_or("user"));
            let env = Environment::new([
                (variable, "a=hunter2".into()),
                ("FERRICSTORE_PARAMETERS".into(), parameter),
            ]);
            let text = settings(&env);
            assert!(text.starts_with(setting.name) && !text.contains("hunter2"), "{text}");
        }
    }

    #[test]
    fn credentials_in_urls_wrong_values_and_users_are_not_shown() {
        let env = environment(&[
            ("PORT", "7000"),
            ("S3_ENDPOINT", "https://alice:hunter2@host"),
            ("AZURE_ENDPOINT", "https://host/?sig=hunter2"),
            ("THREADS", "hunter2"),
            ("PASWORD", "hunter2"),
            ("PARAMETERS", "user alice on >hunter2\ntimeout 5"),
        ]);
        let text = settings(&env);
        assert!(text.contains("port 7000\n") && text.contains("timeout 5\n"), "{text}");
        assert!(!text.contains("hunter2") && !text.contains("alice"), "{text}");
        assert_eq!(secrets(&[env]), ["alice", "hunter2"]);
    }

    #[test]
    fn a_finding_that_may_be_private_keeps_only_its_subject_and_severity() {
        let secrets = ["hunter2".to_owned()];
        let shown = |subject, text: &str| {
            finding(&Finding::new(subject, text).problem("Mend it."), Some(&secrets))
        };
        assert!(shown("archive", "no answer").contains("no answer"));
        for text in ["the key hunter2 is unknown", "cannot reach http://a:b@host/"] {
            assert_eq!(shown("archive", text), "PROBLEM  archive         (not shown)\n");
        }
        assert!(!shown("followers", "ip=10.0.0.9").contains("10.0.0.9"));
    }

    #[test]
    fn info_keeps_figures_and_states_but_no_text_of_clients() {
        let text = "# Replication\r\nrole:master\r\nused_cpu_user:1.5\r\nmaster_host:10.0.0.9\r\n\
                    slave0:ip=10.0.0.9,port=7001,offset=12\r\nabsent_replicas:4711\r\n\
                    migration_error:the key a,b=4711\r\nnew_field:text\r\nnew_count:3\r\n";
        let expected = "# Replication\nrole:master\nused_cpu_user:1.5\nmaster_host:(not shown)\n\
                        slave0:offset=12\nabsent_replicas:(not shown)\n\
                        migration_error:(not shown)\nnew_field:(not shown)\nnew_count:3\n";
        assert_eq!(info(text), expected);
    }
}
