//! The ACL file (`aclfile`): one line per user, in the format of ACL LIST.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_config::text;
use ferric_engine::io::{Io, OpenMode};

use super::rules::{RuleError, is_word, join_selectors};
use super::user::User;

/// Maximum file size in bytes, enough for a few hundred thousand users.
const MAX_LEN: u64 = 64 << 20;

/// The location of the ACL file.
pub struct File {
    io: Arc<dyn Io>,
    path: PathBuf,
}

impl File {
    pub fn new(io: Arc<dyn Io>, path: PathBuf) -> File {
        File { io, path }
    }

    /// The file system that holds the file.
    pub fn io(&self) -> &Arc<dyn Io> {
        &self.io
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file exists. Also true if that cannot be determined.
    pub fn exists(&self) -> bool {
        let file = self.io.open(&self.path, OpenMode::Read);
        !file.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    }

    /// Reads the whole file.
    pub fn read(&self) -> Result<Vec<u8>> {
        let file = self.io.open(&self.path, OpenMode::Read)?;
        let len = file.len()?;
        if len > MAX_LEN {
            return Err(ErrorKind::FileTooLarge.into());
        }
        let mut text = vec![0; len as usize];
        file.read_exact_at(&mut text, 0)?;
        Ok(text)
    }

    /// Like `read`, but `None` if there is no such file.
    pub fn read_if_present(&self) -> Result<Option<Vec<u8>>> {
        match self.read() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => text.map(Some),
        }
    }

    /// Replaces the contents atomically. They are durable when this returns.
    pub fn write(&self, text: &[u8]) -> Result<()> {
        let mut unfinished = self.path.clone().into_os_string();
        unfinished.push(".new");
        let unfinished = Path::new(&unfinished);
        match self.io.remove(unfinished) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let file = self.io.open(unfinished, OpenMode::Create)?;
        // Hand-written lines may have passwords.
        match self.io.copy_permissions(&self.path, unfinished) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        file.write_durable(text, 0)?;
        self.io.rename(unfinished, &self.path)?;
        self.io.sync_dir(self.path.parent().unwrap_or(Path::new("/")))
    }
}

/// A no-break space, which looks like a space and separates nothing.
const NO_BREAK_SPACE: &[u8] = "\u{a0}".as_bytes();

/// Parses the users of a file in any supported encoding. `open` is as for [`User::apply`]. Lines
/// that begin with `#` are comments.
///
/// # Errors
/// All errors in the file, on one line.
pub(super) fn parse(
    path: &Path,
    text: &[u8],
    open: bool,
) -> std::result::Result<BTreeMap<Box<[u8]>, User>, String> {
    let text = text::decode(text).map_err(|why| format!("{}: {why}. ", path.display()))?;
    let (mut users, mut errors) = (BTreeMap::new(), String::new());
    for (index, line) in text.split(|&byte| byte == b'\n').enumerate() {
        if text::is_blank_or_comment(line) {
            continue;
        }
        let location = format!("{}:{}", path.display(), index + 1);
        match parse_user(&words_of(line), open) {
            Err(what) => errors.push_str(&format!("{location}: {what}. ")),
            Ok((name, _)) if users.contains_key(name) => {
                let name = String::from_utf8_lossy(name);
                errors.push_str(&format!(
                    "WARNING: Duplicate user '{name}' found on line {} of {}. ",
                    index + 1,
                    path.display()
                ));
            }
            Ok((name, user)) => {
                users.insert(name.into(), user);
            }
        }
    }
    if errors.is_empty() { Ok(users) } else { Err(errors) }
}

fn words_of(line: &[u8]) -> Vec<&[u8]> {
    line.split(|byte| matches!(byte, b' ' | b'\t')).filter(|word| !word.is_empty()).collect()
}

/// `user <name> <rule> …`
fn parse_user<'a>(words: &[&'a [u8]], open: bool) -> std::result::Result<(&'a [u8], User), String> {
    let has_no_break = |word: &&[u8]| memchr::memmem::find(word, NO_BREAK_SPACE).is_some();
    let no_break = "there is a no-break space in place of a space";
    let [b"user", name, ref rules @ ..] = *words else {
        let missing = "should start with user keyword followed by the username";
        return Err(if words.iter().any(has_no_break) { no_break } else { missing }.to_owned());
    };
    if !is_word(name) {
        return Err("the username contains invalid characters".to_owned());
    }
    // ACL SAVE can write such names too, but always with an `on` or `off` rule.
    let has_on_or_off = rules.iter().any(|rule| matches!(*rule, b"on" | b"off"));
    if !has_on_or_off && has_no_break(&name) {
        return Err(no_break.to_owned());
    }
    let rules = join_selectors(rules)
        .map_err(|_| "Unmatched parenthesis in selector definition".to_owned())?;
    let mut user = User::new(open);
    for (at, rule) in rules.iter().enumerate() {
        // A client would send the password in UTF-8.
        if rule.starts_with(b">") && str::from_utf8(rule).is_err() {
            return Err("a password is not in UTF-8: save the file in that encoding".to_owned());
        }
        user.apply(rule, open).map_err(|error| {
            if error != RuleError::UnknownCommand && may_be_secret(&rules, at) {
                return format!("Error in rule {}, which may be a password: {error}", at + 1);
            }
            format!("Error in applying operation '{}': {error}", String::from_utf8_lossy(rule))
        })?;
    }
    Ok((name, user))
}

/// Whether an invalid rule must stay out of the log: it has a password, or may be one that lacks its
/// `>`, or the rest of one that has a space.
fn may_be_secret(rules: &[Vec<u8>], at: usize) -> bool {
    let is_password = |word: &[u8]| matches!(word, [b'>' | b'<' | b'#' | b'!' | b'$', ..]);
    match &rules[at][..] {
        [b'(', selector @ ..] => words_of(selector).into_iter().any(is_password),
        [b'+' | b'-' | b'~' | b'%' | b'&', ..] | [b'd', b'b', b'=', ..] => false,
        rule => {
            is_password(rule)
                || rule.contains(&b'>')
                || rules[..at].last().is_some_and(|before| before.starts_with(b">"))
                || !rules.iter().any(|other| is_password(other) || other == b"nopass")
        }
    }
}
