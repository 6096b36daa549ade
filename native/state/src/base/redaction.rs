//! Arguments that are hidden from the slow log and MONITOR: passwords and user names. The audit
//! log starts from the same list, and shows those that it knows to be no secret.

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, WRAPPED_AT, named_by, wrapped};
use ferric_values::pattern::is_option;

/// The replacement for a secret argument.
pub(crate) const HIDDEN: &[u8] = b"(redacted)";

/// Parameters whose values are secret.
const SECRET_PARAMETERS: [&str; 7] = [
    "requirepass",
    "masterauth",
    "masteruser",
    "primaryauth",
    "primaryuser",
    "tls-key-file-pass",
    "tls-client-key-file-pass",
];

/// The positions of a command's secret arguments.
pub(crate) fn secrets(entry: &CommandEntry, args: Args<'_>) -> Vec<usize> {
    if let Some((inner, args)) = wrapped(entry, args) {
        return secrets(inner, args).into_iter().map(|at| at + WRAPPED_AT).collect();
    }
    match entry.full_name.as_str() {
        "auth" => (1..args.len()).collect(),
        "hello" => after_auth(args),
        "acl|setuser" | "acl|deluser" | "acl|getuser" | "ferricstore.token|revoke" => {
            (2..args.len()).collect()
        }
        "ferricstore.token|check" => (2..args.len()).collect(),
        "ferricstore.follow|start" => (4..args.len()).collect(),
        "ferricstore.follow|switch" => (6..args.len()).collect(),
        "migrate" => after_options(args),
        "acl|dryrun" if args.len() > 3 => {
            let asked = named_by(&args[3..]).map(|entry| secrets(entry, &args[3..]));
            asked.into_iter().flatten().map(|at| at + 3).collect()
        }
        "config|set" => (3..args.len()).step_by(2).filter(|&at| is_secret(args[at - 1])).collect(),
        _ => Vec::new(),
    }
}

/// Whether a command, valid or not, has arguments that must not be logged.
pub fn has_secrets(args: Args<'_>) -> bool {
    named_by(args).is_some_and(|entry| !secrets(entry, args).is_empty())
}

fn is_secret(parameter: &[u8]) -> bool {
    SECRET_PARAMETERS.iter().any(|name| is_option(parameter, name))
}

/// The positions of MIGRATE's user and password.
fn after_options(args: Args<'_>) -> Vec<usize> {
    let (mut secrets, mut at) = (Vec::new(), 6);
    while let Some(arg) = args.get(at).filter(|arg| !is_option(arg, "keys")) {
        let count = match arg {
            arg if is_option(arg, "auth") => 1,
            arg if is_option(arg, "auth2") => 2,
            _ => 0,
        };
        secrets.extend((at + 1..=at + count).filter(|&at| at < args.len()));
        at += 1 + count;
    }
    secrets
}

/// The positions of HELLO's user and password.
fn after_auth(args: Args<'_>) -> Vec<usize> {
    let option = args.iter().skip(2).position(|arg| is_option(arg, "auth"));
    option.map_or_else(Vec::new, |at| (at + 3..args.len().min(at + 5)).collect())
}

#[cfg(test)]
mod tests {
    use ferric_commands::table::named_by;

    use super::secrets;

    #[test]
    fn passwords_are_found_where_they_are_given() {
        for (command, expected) in [
            ("MIGRATE h 1 k 0 5 COPY AUTH word", &[8][..]),
            ("MIGRATE h 1 k 0 5 AUTH2 me word KEYS auth k", &[7, 8]),
            ("MIGRATE h 1 k 0 5 AUTH", &[]),
            ("ACL DRYRUN bob HELLO 3 AUTH me word", &[6, 7]),
            ("FERRICSTORE.TOKEN REVOKE word", &[2]),
            ("FERRICSTORE.FOLLOW START h 1 PASSWORD word", &[4, 5]),
            ("ONCE id 60 AUTH me word", &[4, 5]),
            ("HELLO 3 AUTH me word", &[3, 4]),
            ("CONFIG SET maxclients 5 requirepass word", &[5]),
        ] {
            let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
            let entry = named_by(&args).expect("a command");
            assert_eq!(secrets(entry, &args), expected, "{command}");
        }
    }
}
