//! Hints, completions and help, built from the server's reply to `COMMAND DOCS`.

use std::collections::BTreeMap;

use ferric_resp::Value;

use crate::client::{items, pairs, text};

/// Commands by upper-case name. The name of a subcommand has two words.
#[derive(Default)]
pub(super) struct Manual(BTreeMap<String, Page>);

struct Page {
    summary: String,
    group: String,
    arguments: Vec<Argument>,
}

struct Argument {
    synopsis: String,
    /// Whether it is a single required positional argument.
    is_plain: bool,
    /// The keywords that show that the argument has been given. Empty if it may be repeated.
    tokens: Vec<String>,
}

impl Manual {
    /// Adds the commands of a reply to `COMMAND DOCS`.
    pub(super) fn add(&mut self, docs: &Value) {
        for (name, page) in pairs(docs) {
            let [summary, group] =
                ["summary", "group"].map(|name| text(field(page, name)).into_owned());
            let arguments = items(field(page, "arguments")).iter().map(argument).collect();
            self.0.insert(
                text(name).to_uppercase().replace('|', " "),
                Page { summary, group, arguments },
            );
            self.add(field(page, "subcommands"));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The synopsis of the arguments that may still follow on `line`.
    pub(super) fn hint(&self, line: &str) -> Option<String> {
        let words = ferric_resp::words(line.as_bytes()).ok()?;
        let words: Vec<String> =
            words.iter().map(|word| String::from_utf8_lossy(word).to_uppercase()).collect();
        let named =
            |length: usize| Some((self.0.get(&words.get(..length)?.join(" "))?, &words[length..]));
        let (page, given) = named(2).or_else(|| named(1))?;
        let done = page.arguments.iter().take(given.len()).take_while(|it| it.is_plain).count();
        let is_open = |it: &&Argument| !it.tokens.iter().any(|token| given[done..].contains(token));
        let rest = synopsis(page.arguments[done..].iter().filter(is_open), " ");
        (!rest.is_empty()).then(|| if line.ends_with(' ') { rest } else { format!(" {rest}") })
    }

    /// The command names with this prefix, in upper case if the prefix is, or else in lower case.
    pub(super) fn completions(&self, begun: &str) -> Vec<String> {
        let upper = begun.to_uppercase();
        let names = self
            .0
            .keys()
            .filter(|name| name.starts_with(&upper) && name.contains(' ') == begun.contains(' '));
        names.map(|name| if begun == upper { name.clone() } else { name.to_lowercase() }).collect()
    }

    /// Help for a command and its subcommands, or for a `@group`. Any other topic lists the groups.
    pub(super) fn help(&self, topic: &str) -> String {
        let (wanted, group) = (format!("{} ", topic.to_uppercase()), topic.strip_prefix('@'));
        let pages = self.0.iter().filter(|(name, page)| {
            format!("{name} ").starts_with(&wanted) || group == Some(&page.group)
        });
        let shown = pages.map(|(name, page)| {
            format!("{name} {}\n    {}\n", synopsis(&page.arguments, " "), page.summary)
        });
        let help: String = shown.collect();
        if !help.is_empty() {
            return help;
        }
        let mut groups: Vec<String> =
            self.0.values().map(|page| format!("@{}", page.group)).collect();
        groups.sort_unstable();
        groups.dedup();
        format!(
            "help COMMAND, or help with one of: {}\nquit or Ctrl-D ends; Ctrl-R searches the history.\n",
            groups.join(" ")
        )
    }
}

fn field<'v>(map: &'v Value, name: &str) -> &'v Value {
    pairs(map)
        .into_iter()
        .find(|(own, _)| text(own) == name)
        .map_or(&Value::Null, |(_, value)| value)
}

fn synopsis<'a>(arguments: impl IntoIterator<Item = &'a Argument>, between: &str) -> String {
    arguments.into_iter().map(|it| &*it.synopsis).collect::<Vec<_>>().join(between)
}

fn argument(docs: &Value) -> Argument {
    let has = |flag: &str| items(field(docs, "flags")).iter().any(|own| text(own) == flag);
    let [name, kind, token] = ["name", "type", "token"].map(|name| text(field(docs, name)));
    let parts: Vec<Argument> = items(field(docs, "arguments")).iter().map(argument).collect();
    let body = match &*kind {
        "oneof" => synopsis(&parts, "|"),
        "block" => synopsis(&parts, " "),
        "pure-token" => String::new(),
        _ => name.to_string(),
    };
    let mut synopsis = format!("{token} {body}").trim().to_owned();
    let mut tokens: Vec<String> = parts.into_iter().flat_map(|part| part.tokens).collect();
    tokens.extend((!token.is_empty()).then(|| token.into_owned()));
    if has("multiple") {
        synopsis =
            format!("{synopsis} [{} ...]", if has("multiple_token") { &synopsis } else { &body });
        tokens.clear();
    }
    if has("optional") {
        synopsis = format!("[{synopsis}]");
    }
    Argument { is_plain: synopsis == name, synopsis, tokens }
}

#[cfg(test)]
mod tests {
    use ferric_server::testing::Fixture;

    use super::*;

    #[test]
    fn hints_completions_and_help_come_from_command_docs() {
        let docs = Fixture::new().run("COMMAND DOCS");
        let mut manual = Manual::default();
        manual.add(&Value::parse(docs.as_bytes()).expect("RESP").expect("all of it").0);
        for (line, hint) in [
            ("get", Some(" key")),
            ("GET k", None),
            ("hset \"a b\" ", Some("field value [field value ...]")),
            (
                "set nx v ex 5 ",
                Some(
                    "[NX|XX|IFEQ ifeq-value|IFNE ifne-value|IFDEQ ifdeq-digest|IFDNE ifdne-digest] \
                     [GET]",
                ),
            ),
            ("config get ", Some("parameter [parameter ...]")),
            ("nosuch ", None),
            ("", None),
        ] {
            assert_eq!(manual.hint(line).as_deref(), hint, "{line}");
        }
        assert_eq!(manual.completions("hgeta"), ["hgetall"]);
        assert_eq!(manual.completions("CONFIG RE"), ["CONFIG RESETSTAT", "CONFIG REWRITE"]);
        assert!(
            manual.help("get").starts_with("GET key\n") && manual.help("get").lines().count() == 2
        );
        assert!(manual.help("@list").contains("LPUSH key") && manual.help("").contains("@list"));
    }
}
