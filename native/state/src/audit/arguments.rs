//! A command's arguments as the audit log shows them: all but the secrets.

use ferric_commands::Args;
use ferric_commands::table::CommandEntry;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::acl::tokens::{id_of_key, is_id, is_token, key_of};
use crate::base::redaction::secrets;

/// Maximum bytes shown of one argument, name or error.
const MAX_WORD_BYTES: usize = 1 << 10;
/// After this much text, a command's further arguments are only counted.
const MAX_SHOWN_BYTES: usize = 32 << 10;

const HIDDEN: &str = "(redacted)";
/// The commands whose first argument is a host.
const HOST_FIRST: [&str; 4] = ["migrate", "replicaof", "slaveof", "ferricstore.follow|start"];

/// Printable text in quotes, followed by an ellipsis if it is cut.
pub(super) fn quoted(word: &[u8]) -> String {
    let rest = if word.len() > MAX_WORD_BYTES { "…" } else { "" };
    format!("\"{}\"{rest}", word[..word.len().min(MAX_WORD_BYTES)].escape_ascii())
}

/// The arguments after a command's name, and whether any may be secret. Unless the call `is_valid`,
/// a secret may stand in the wrong place, so more is hidden.
pub(super) fn of_command(entry: &CommandEntry, args: Args<'_>, is_valid: bool) -> (String, bool) {
    let name = entry.full_name.as_str();
    let (secrets, first) = (secrets(entry, args), 1 + usize::from(name.contains('|')));
    let show = |at: usize| {
        let arg = args[at];
        let is_listed = secrets.binary_search(&at).is_ok();
        let is_secret = match name {
            _ if is_token(arg) => return quoted(id_of_key(&key_of(arg)).as_bytes()),
            // The first line names the library. Its code may contain anything.
            "function|load" => return quoted(arg.split(|it| *it == b'\n').next().unwrap_or(arg)),
            "function|restore" if at == 2 => return format!("({} bytes)", arg.len()),
            _ if has_login(arg) || follows_login_word(name, &args[..at]) => true,
            "config|set" => match ferric_config::table::parameter(args[at - at % 2]) {
                Some((_, setting)) => at % 2 == 1 && (is_listed || setting.is_secret || !is_valid),
                None => is_listed || !is_valid,
            },
            _ if !is_valid && may_carry_secret(name) => {
                let is_host = at == first && HOST_FIRST.contains(&name) && is_plain_name(arg);
                is_listed || !(is_host || is_short_number(arg))
            }
            // A rule that has lost its space becomes part of the name.
            "acl|setuser" if at == 2 => arg.iter().any(|byte| b"><#".contains(byte)),
            "acl|setuser" => return rule(arg),
            "acl|deluser" | "acl|getuser" => false,
            "ferricstore.token|revoke" => !is_id(arg),
            "ferricstore.follow|start" => is_option(args[at - 1], "key"),
            _ => is_listed,
        };
        if is_secret { HIDDEN.into() } else { quoted(arg) }
    };
    let text = joined((first..args.len()).map(show));
    let has_secrets = !secrets.is_empty() || text.contains(HIDDEN);
    (text, has_secrets || args.iter().any(|arg| is_token(arg)))
}

/// Whether a command takes a secret, or is easily confused with one that does.
fn may_carry_secret(name: &str) -> bool {
    let container = name.split('|').next().unwrap_or(name);
    let others = ["acl", "failover", "ferricstore.follow", "ferricstore.token", "sentinel"];
    HOST_FIRST.contains(&name) || others.contains(&container) || name == "client|kill"
}

/// Whether an argument has a URL with a user or password.
fn has_login(arg: &[u8]) -> bool {
    memchr::memmem::find(arg, b"://").is_some_and(|at| arg[at..].contains(&b'@'))
}

/// Whether the next argument may be part of a login. `MIGRATE` takes one after `KEYS` for key names,
/// and succeeds.
fn follows_login_word(name: &str, earlier: Args<'_>) -> bool {
    let is_at = |distance, words: &[&str]| {
        earlier
            .iter()
            .nth_back(distance)
            .is_some_and(|it| words.iter().any(|word| is_option(it, word)))
    };
    match name {
        "migrate" | "acl|dryrun" => is_at(0, &["auth", "auth2"]) || is_at(1, &["auth", "auth2"]),
        _ => name.starts_with("ferricstore.follow") && is_at(0, &["password"]),
    }
}

/// A port or a database.
fn is_short_number(arg: &[u8]) -> bool {
    parse_i64(arg).is_some_and(|number| u16::try_from(number).is_ok())
}

/// Whether an argument looks like the name of a host or user, and not like a URL or an ACL rule.
fn is_plain_name(arg: &[u8]) -> bool {
    arg.iter().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(byte))
}

/// A user's name, and its rules as `ACL LIST` has them.
pub(super) fn of_user(name: &[u8], rules: &[u8]) -> String {
    let rules: Vec<_> = rules.split(|byte| *byte == b' ').filter(|it| !it.is_empty()).collect();
    format!(" {}{}", quoted(name), joined(rules.into_iter().map(rule)))
}

/// Of a password or its hash, shows only whether it is added or removed.
fn rule(rule: &[u8]) -> String {
    match rule {
        [b'>' | b'#' | b'$', ..] => format!(">{HIDDEN}"),
        [b'<' | b'!', ..] => format!("<{HIDDEN}"),
        _ => quoted(rule),
    }
}

fn joined(mut words: impl ExactSizeIterator<Item = String>) -> String {
    let mut text = String::new();
    while text.len() < MAX_SHOWN_BYTES
        && let Some(word) = words.next()
    {
        text.extend([" ", &word]);
    }
    match words.len() {
        0 => text,
        rest => format!("{text} … ({rest} more)"),
    }
}
