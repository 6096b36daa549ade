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
            "acl|setuser" if is_valid || at == 2 && is_plain_name(arg) => return rule(arg),
            // After a failure, only what has the form of a name or a number is known to be harmless.
            "migrate" if !is_valid => at > 2 || !is_plain_name(arg),
            "replicaof" | "slaveof" | "ferricstore.follow|start" | "ferricstore.follow|switch"
                if !is_valid =>
            {
                is_listed || !(at == first && is_plain_name(arg) || parse_i64(arg).is_some())
            }
            "acl|deluser" | "acl|getuser" => !is_valid && !is_plain_name(arg),
            "acl|dryrun" if !is_valid => at > 2 || !is_plain_name(arg),
            "ferricstore.token|revoke" => !is_id(arg),
            "ferricstore.follow|start" if is_valid => {
                ["password", "key"].iter().any(|option| is_option(args[at - 1], option))
            }
            "config|set" => match ferric_config::table::parameter(args[at - at % 2]) {
                Some((_, setting)) => is_listed || setting.is_secret && at % 2 == 1,
                None => is_listed || !is_valid,
            },
            "sentinel" => !is_valid && at > 2,
            // The first line names the library. Its code may contain anything.
            "function|load" => return quoted(arg.split(|it| *it == b'\n').next().unwrap_or(arg)),
            "function|restore" if at == 2 => return format!("({} bytes)", arg.len()),
            _ => is_listed,
        };
        if is_secret { HIDDEN.into() } else { quoted(arg) }
    };
    let text = joined((first..args.len()).map(show));
    let has_secrets = !secrets.is_empty() || text.contains(HIDDEN);
    (text, has_secrets || args.iter().any(|arg| is_token(arg)))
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
