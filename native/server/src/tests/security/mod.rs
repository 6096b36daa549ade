//! Security tests for every command. They are generated from the command table, so a new command is
//! covered automatically.

mod hostile;
mod permissions;
mod published;

use ferric_commands::table::{Begin, CommandEntry, Find, entries};

/// A plausible call of a command: the minimum number of arguments, with `key` at each key position.
fn call_of(entry: &CommandEntry) -> Vec<Vec<u8>> {
    let mut args: Vec<Vec<u8>> = entry.full_name.split('|').map(|name| name.into()).collect();
    let mut end = entry.command.arity.unsigned_abs() as usize;
    args.resize(args.len().max(end), b"1".to_vec());
    let mut put = |at: usize, arg: &str| {
        args.resize(args.len().max(at + 1), b"1".to_vec());
        args[at] = arg.into();
    };
    for spec in entry.command.keys {
        let first = match spec.begin {
            Begin::Index(at) => at as usize,
            Begin::Keyword(arg, _) => {
                put(end, arg);
                end + 1
            }
            Begin::Unknown => continue,
        };
        let key = match spec.find {
            Find::KeyNum { num, first: key, .. } => {
                put(first + num as usize, "1");
                first + key as usize
            }
            Find::Range { .. } | Find::Unknown => first,
        };
        put(key, "key");
        end = end.max(key + 1);
        if let Find::Range { limit: 2.., .. } = spec.find {
            // Half of the remaining arguments are keys, and the other half belong to them.
            put(end, "1");
            end += 1;
        }
    }
    args
}

/// All commands that can be called, with such a call.
fn calls() -> impl Iterator<Item = (&'static CommandEntry, Vec<Vec<u8>>)> {
    let callable = entries().iter().filter(|entry| entry.is_callable());
    callable.map(|entry| (entry, call_of(entry)))
}
