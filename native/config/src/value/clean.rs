//! Removes what editors, shells and files leave around a value.
//!
//! `docker run --env-file` keeps quotes that a shell would remove, Windows editors write `\r\n`,
//! and an unexpanded `${NAME}` arrives as written. In a number or a word none of that can be
//! intended, so it is removed. In a path or a password it could be, so it is refused.

use super::Kind;

const QUOTES: [(char, char); 5] =
    [('"', '"'), ('\'', '\''), ('\u{201c}', '\u{201d}'), ('\u{2018}', '\u{2019}'), ('`', '`')];
/// The last two are a no-break space and a byte order mark.
const BLANKS: [char; 6] = [' ', '\t', '\r', '\n', '\u{a0}', '\u{feff}'];

impl Kind {
    /// Returns the cleaned value, or as an error a phrase that says what the value must be.
    pub(crate) fn clean(self, text: &str) -> Result<&str, String> {
        match self {
            _ if self.is_path() => path(text),
            Kind::Audit if bare(text).starts_with('/') => path(text),
            Kind::Text | Kind::Cookie => verbatim(text),
            _ => Ok(bare(text)),
        }
    }
}

fn bare(mut text: &str) -> &str {
    while let Some(inner) = unquote(text.trim_matches(BLANKS)) {
        text = inner;
    }
    text.trim_matches(BLANKS)
}

fn path(text: &str) -> Result<&str, String> {
    let path = text.trim_matches(BLANKS);
    if unquote(path).is_some() {
        return Err("a path without quotes around it".to_owned());
    }
    // `$NAME` may be part of a file name, but not its beginning.
    let leading = path.strip_prefix('$').and_then(|rest| {
        let len = rest.bytes().take_while(|it| it.is_ascii_alphanumeric() || *it == b'_').count();
        (len > 0 && !rest.as_bytes()[0].is_ascii_digit()).then(|| &path[..=len])
    });
    match leading.or_else(|| placeholder(path)) {
        Some(name) => Err(format!("a path in which {name} has been replaced by its value")),
        None => Ok(path),
    }
}

/// Removes only line ends: a password may end with a space.
fn verbatim(text: &str) -> Result<&str, String> {
    let text = text.trim_end_matches(['\r', '\n']);
    if unquote(text).is_some() {
        Err("written without quotes around it".to_owned())
    } else if placeholder(text) == Some(text) {
        Err("a value, not the name of a variable".to_owned())
    } else {
        Ok(text)
    }
}

fn unquote(text: &str) -> Option<&str> {
    QUOTES.iter().find_map(|(left, right)| text.strip_prefix(*left)?.strip_suffix(*right))
}

/// `${NAME}` of shells and Compose, or `$(NAME)` of Kubernetes.
fn placeholder(text: &str) -> Option<&str> {
    [("${", '}'), ("$(", ')')].into_iter().find_map(|(open, close)| {
        let rest = &text[text.find(open)?..];
        Some(&rest[..=rest.find(close)?])
    })
}
