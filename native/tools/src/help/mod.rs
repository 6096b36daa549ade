//! `--help` of `bin/ferricstore` and of each of its commands. It needs neither a server nor valid
//! settings.

mod cluster;
mod server;

use std::fmt::Write;

use ferric_config::reference;

use crate::start::STARTING;
use crate::{arguments, bench, cli, doctor, export, health, import, restore, switchover, verify};

/// A command's name, its line in a list of commands, and its help.
type Topic = (&'static str, &'static str, &'static str);

const SERVER: &[Topic] = &[
    ("start", "run the server in the foreground", server::START),
    ("daemon", "run the server in the background", server::DAEMON),
    ("stop", "stop the running server", server::STOP),
    ("restart", "restart the running server", server::RESTART),
    ("pid", "print the process ID of the running server", server::PID),
    ("health", "check whether the running server is ready", health::HELP),
    ("doctor", "check this machine and the settings", doctor::HELP),
    ("cluster", "show or change the cluster of the running server", cluster::HELP),
    ("version", "print the version and the commit", server::VERSION),
];

const CLIENTS: &[Topic] = &[
    ("cli", "run commands, like redis-cli", cli::HELP),
    ("import", "load data from a Redis file, or follow a running Redis", import::HELP),
    ("export", "write an RDB file for Redis or Valkey", export::HELP),
    ("verify", "compare two servers key by key", verify::HELP),
    ("switchover", "move the writes to a standby or a Redis replica", switchover::HELP),
    ("bench", "benchmark a server, or compare two", bench::HELP),
];

const DIRECTORIES: &[Topic] = &[
    ("check", "verify all files and report damage", arguments::CHECK),
    ("salvage", "copy all intact data to a new store", arguments::SALVAGE),
    ("stat", "summarize the files of a store", arguments::STAT),
    ("restore", "make a data directory from an archive", restore::HELP),
];

const ELIXIR: &[Topic] = &[
    ("remote", "open a shell in the running server", server::REMOTE),
    ("rpc", "evaluate an expression in the running server", server::RPC),
    ("eval", "evaluate an expression without a server", server::EVAL),
    ("start_iex", "like start, with a shell", server::START_IEX),
    ("daemon_iex", "like daemon, with a shell", server::DAEMON_IEX),
];

const SECTIONS: [(&str, &[Topic]); 4] = [
    ("The server", SERVER),
    ("Clients", CLIENTS),
    ("Data directories", DIRECTORIES),
    ("Elixir", ELIXIR),
];

/// The text to print if a command line, which begins with the command, asks for help.
pub(crate) fn requested(words: &[String]) -> Option<String> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        [] | ["" | "help" | "--help" | "-h"] | ["help", "help" | "--help" | "-h"] => {
            Some(overview())
        }
        ["help" | "--help" | "-h", name, ref rest @ ..] => describe(name, rest),
        [name, ref rest @ ..] if asks_for_help(name, rest) => describe(name, rest),
        _ => None,
    }
}

fn asks_for_help(name: &str, arguments: &[&str]) -> bool {
    // These parse `--help` themselves, because it can also be a value or part of a Redis command.
    // Their `-h` names a host, and `help` a file.
    if find(CLIENTS, name).or(find(DIRECTORIES, name)).is_some() {
        return matches!(arguments, ["--help" | "-h"]);
    }
    arguments.contains(&"--help")
        || matches!(arguments, ["help" | "-h", ..])
        || !STARTING.contains(&name) && arguments.contains(&"-h")
}

fn describe(name: &str, arguments: &[&str]) -> Option<String> {
    let text = SECTIONS.iter().find_map(|(_, topics)| find(topics, name))?;
    Some(match name {
        _ if STARTING.contains(&name) => {
            format!("{text}{}{}", server::SETTINGS, reference::options())
        }
        "stop" | "restart" | "pid" | "remote" | "rpc" => format!("{text}{}", server::SELECTION),
        "cluster" => match arguments.iter().find_map(|word| find(cluster::COMMANDS, word)) {
            Some(text) if text.contains("--timeout") => {
                format!("{text}{}{}", cluster::TIMEOUT, cluster::SELECTION)
            }
            Some(text) => format!("{text}{}", cluster::SELECTION),
            None => format!("{text}{}{}", list(cluster::COMMANDS), cluster::SELECTION),
        },
        _ => text.to_owned(),
    })
}

fn find(topics: &[Topic], name: &str) -> Option<&'static str> {
    topics.iter().find(|topic| topic.0 == name).map(|topic| topic.2)
}

fn overview() -> String {
    let sections = SECTIONS.map(|(title, topics)| format!("{title}:\n{}", list(topics))).join("\n");
    format!(
        "Usage: ferricstore COMMAND [ARGUMENT...]\n\n{sections}\nCommands of `cluster`:\n{}\n\
         Run `ferricstore COMMAND --help` or `ferricstore cluster COMMAND --help` for details.\n",
        list(cluster::COMMANDS)
    )
}

fn list(topics: &[Topic]) -> String {
    topics.iter().fold(String::new(), |mut lines, (name, summary, _)| {
        let _ = writeln!(lines, "    {name:<17}{summary}");
        lines
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn help(line: &str) -> Option<String> {
        requested(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn every_command_is_listed_and_has_its_own_help() {
        let commands = SECTIONS.iter().flat_map(|(_, topics)| *topics).map(|topic| ("", topic.0));
        let of_cluster = cluster::COMMANDS.iter().map(|topic| ("cluster ", topic.0));
        for (parent, name) in commands.chain(of_cluster) {
            assert!(help("--help").unwrap().contains(&format!("\n    {name} ")), "{name}");
            let command = format!("{parent}{name}");
            let text = help(&format!("{command} --help")).unwrap();
            let rest = text.strip_prefix(&command).unwrap_or_default();
            assert!(rest.starts_with([' ', '\n']), "{command}: {text}");
            assert_eq!(help(&format!("{command} -h")).as_ref(), Some(&text));
            assert_eq!(help(&format!("help {command}")).as_ref(), Some(&text));
        }
    }

    #[test]
    fn help_after_other_arguments_runs_nothing() {
        for (line, start) in [
            ("stop --port 7000 --help", "stop "),
            ("restart --port 7000 -h", "restart "),
            ("start redis.conf --help", "start "),
            ("rpc System.halt() --help", "rpc "),
            ("cluster --port 7000 remove a@b -h", "cluster remove "),
            ("cluster unknown --help", "cluster COMMAND"),
        ] {
            assert!(help(line).is_some_and(|text| text.starts_with(start)), "{line}");
        }
    }

    #[test]
    fn values_that_look_like_a_request_for_help_are_left_alone() {
        for line in ["cli -h host", "cli SET k --help", "check help", "start --requirepass -h"] {
            assert_eq!(help(line), None, "{line}");
        }
    }
}
