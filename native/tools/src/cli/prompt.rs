//! The interactive prompt.

use std::borrow::Cow;
use std::path::PathBuf;

use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::{Hint, Hinter};
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use super::hints::Manual;
use super::session::Session;
use crate::Outcome;

/// The maximum number of lines in the history.
const MAX_HISTORY_LINES: usize = 1000;

/// Reads and runs commands until the user quits.
pub(super) fn run(session: &mut Session) -> Outcome<()> {
    let config = Config::builder()
        .max_history_size(MAX_HISTORY_LINES)?
        .completion_type(CompletionType::List);
    let mut editor: Editor<Manual, FileHistory> = Editor::with_config(config.build())?;
    editor.set_helper(Some(Manual::default()));
    // A history that cannot be read or written is no reason to stop.
    let history = history_file();
    let _ = history.as_ref().map(|file| editor.load_history(file));
    let mut may_have_manual = true;
    loop {
        if let Some(manual) =
            editor.helper_mut().filter(|manual| may_have_manual && manual.is_empty())
            && let Ok(docs) = session.connection.ask(&["COMMAND", "DOCS"])
        {
            manual.add(&docs);
        }
        may_have_manual = false;
        let line = match editor.readline(&session.prompt()) {
            Err(ReadlineError::Eof | ReadlineError::Interrupted) => return Ok(()),
            line => line?,
        };
        // Pasted text can contain several lines.
        for line in line.lines().map(str::trim) {
            let Ok(words) = ferric_resp::words(line.as_bytes()) else {
                eprintln!("unbalanced quotes");
                continue;
            };
            let Some(name) = words.first().map(|name| name.to_ascii_lowercase()) else { continue };
            if !ferric_server::has_secrets(&words.iter().map(Vec::as_slice).collect::<Vec<_>>()) {
                editor.add_history_entry(line)?;
                let _ = history.as_ref().map(|file| editor.append_history(file));
            }
            match &*name {
                b"quit" | b"exit" => return Ok(()),
                b"clear" => editor.clear_screen()?,
                b"help" | b"?" => {
                    let topic = line.split_once(' ').map_or("", |(_, topic)| topic.trim());
                    print!(
                        "{}",
                        editor.helper().map(|manual| manual.help(topic)).unwrap_or_default()
                    );
                }
                _ => {
                    if let Err(error) =
                        session.reconnect_if_closed().and_then(|()| Ok(session.run(&words)?))
                    {
                        eprintln!("{error}");
                    }
                }
            }
            may_have_manual = matches!(&*name, b"auth" | b"hello") && !session.is_in_transaction();
        }
    }
}

fn history_file() -> Option<PathBuf> {
    match std::env::var_os("REDISCLI_HISTFILE") {
        Some(file) => (file != "/dev/null").then(|| file.into()),
        None => Some(std::env::home_dir()?.join(".ferricstore_history")),
    }
}

/// A display-only hint: no key inserts it into the line.
pub(super) struct Synopsis(String);

impl Hint for Synopsis {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for Manual {
    type Hint = Synopsis;

    fn hint(&self, line: &str, _: usize, _: &Context<'_>) -> Option<Synopsis> {
        Manual::hint(self, line).map(Synopsis)
    }
}

impl Completer for Manual {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        end: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let begun = line[..end].strip_prefix("help ").unwrap_or(&line[..end]);
        Ok((end - begun.len(), self.completions(begun)))
    }
}

impl Highlighter for Manual {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        format!("\x1b[2m{hint}\x1b[0m").into()
    }
}

impl Validator for Manual {}
impl Helper for Manual {}
