//! The inputs of an import: files, the standard input, and members of tar archives, compressed or
//! not. The format is detected from the content.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Cursor, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{Failure, folder, manifest};
use crate::input::{self, Input};

/// The number of leading bytes that identify a format: the size of a tar header.
const HEAD_BYTES: usize = 512;

/// The offset and the bytes of the tar magic.
const TAR_MAGIC: (usize, &[u8]) = (257, b"ustar");

/// One input of an import.
pub(super) struct Source {
    origin: Origin,
    /// The size in bytes, if it is known in advance.
    pub len: u64,
    /// A manifest names it, so it is part of a log.
    pub in_manifest: bool,
}

enum Origin {
    File(PathBuf),
    Stdin,
    /// A member of an archive: its name, and its offset in the decompressed archive. The archive is
    /// read from its beginning for each member.
    Member(PathBuf, String, u64),
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.origin {
            Origin::File(path) => write!(f, "{}", path.display()),
            Origin::Stdin => write!(f, "the standard input"),
            Origin::Member(path, name, _) => write!(f, "{}, {name}", path.display()),
        }
    }
}

/// The sources for the path that the user gave, in reading order, and notes about the choice.
pub(super) fn find(path: &Path) -> Result<(Vec<Source>, Vec<String>), Failure> {
    if path == Path::new("-") {
        if io::stdin().is_terminal() {
            return Err(Failure::Refused(
                "the standard input is a terminal: give a file or a pipe".into(),
            ));
        }
        return Ok((
            vec![Source { origin: Origin::Stdin, len: 0, in_manifest: false }],
            Vec::new(),
        ));
    }
    let named =
        |error: &dyn std::fmt::Display| Failure::Refused(format!("{}: {error}", path.display()));
    let metadata = std::fs::metadata(path).map_err(|error| named(&error))?;
    if metadata.is_dir() {
        let names = folder::list(path)?;
        let member = |name: &str| file(path.join(name));
        let settings = own_settings(&names, &member)?;
        let settings = settings.unwrap_or_else(|| folder::Settings::of_system(path));
        return chosen(&names, &settings, &member).map_err(|error| named(&error));
    }
    if path.to_string_lossy().ends_with(".manifest") {
        let directory = path.parent().unwrap_or(Path::new(""));
        let text = text(&file(path.to_owned()))?;
        let files = manifest::files(&text).map_err(|error| named(&error))?;
        let part = |name| Source { in_manifest: true, ..file(directory.join(name)) };
        return Ok((files.iter().map(part).collect(), Vec::new()));
    }
    // A pipe cannot be read twice, so only a regular file is checked for being a tar.
    let whole = file(path.to_owned());
    if metadata.is_file() && is_tar(&whole.unpacked(&Arc::default())?.1) {
        let members = members(&whole).map_err(|error| named(&error))?;
        let names: Vec<String> = members.keys().cloned().collect();
        let member = |name: &str| {
            let (start, len) = members.get(name).copied().unwrap_or_default();
            let origin = Origin::Member(path.to_owned(), name.into(), start);
            Source { origin, len, in_manifest: false }
        };
        let settings = own_settings(&names, &member)?.unwrap_or_default();
        return chosen(&names, &settings, &member).map_err(|error| named(&error));
    }
    Ok((vec![file(path.to_owned())], Vec::new()))
}

/// The settings in the configuration files among `names`, if there are any.
fn own_settings(
    names: &[String],
    source: &dyn Fn(&str) -> Source,
) -> Result<Option<folder::Settings>, Failure> {
    let mut found: Option<(&str, folder::Settings)> = None;
    for name in names.iter().filter(|name| folder::is_configuration(name)) {
        let settings = folder::Settings::parse(&text(&source(name))?);
        if let Some((other, _)) = found.as_ref().filter(|(_, first)| !first.agrees_with(&settings))
        {
            return Err(Failure::Refused(format!(
                "{other} and {name} disagree about which file to load: name the file to import"
            )));
        }
        found = Some((name, settings));
    }
    Ok(found.map(|(_, settings)| settings))
}

fn chosen(
    names: &[String],
    settings: &folder::Settings,
    source: &dyn Fn(&str) -> Source,
) -> Result<(Vec<Source>, Vec<String>), String> {
    let (choice, note) = folder::choose(names, settings)?;
    let in_manifest = matches!(choice, folder::Choice::Manifest(_));
    let files = match choice {
        folder::Choice::Files(files) => files,
        folder::Choice::Manifest(name) => {
            let text = text(&source(&name)).map_err(|error| error.to_string())?;
            let below =
                name.rsplit_once('/').map_or(String::new(), |(folder, _)| format!("{folder}/"));
            manifest::files(&text)?.into_iter().map(|file| below.clone() + &file).collect()
        }
    };
    let mut notes = vec![format!("imported {}", files.join(", "))];
    notes.extend(note);
    Ok((files.iter().map(|name| Source { in_manifest, ..source(name) }).collect(), notes))
}

fn file(path: PathBuf) -> Source {
    let len = std::fs::metadata(&path).map_or(0, |metadata| metadata.len());
    Source { origin: Origin::File(path), len, in_manifest: false }
}

/// Reads a short text file.
fn text(source: &Source) -> Result<String, Failure> {
    let text = input::read_text(source.raw(&Arc::default())?);
    let text = text.map_err(|error| source.failure(&error))?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

impl Source {
    fn failure(&self, error: &dyn std::fmt::Display) -> Failure {
        Failure::Refused(format!("{self}: {error}"))
    }

    /// The bytes as they are stored; `read` counts them.
    fn raw(&self, read: &Arc<AtomicU64>) -> Result<Input, Failure> {
        let input: Input = match &self.origin {
            Origin::Stdin => Box::new(io::stdin()),
            Origin::File(path) => Box::new(File::open(path).map_err(|error| self.failure(&error))?),
            Origin::Member(path, _, start) => {
                let (mut archive, _) = file(path.clone()).unpacked(&Arc::default())?;
                let skipped = io::copy(&mut (&mut archive).take(*start), &mut io::sink());
                skipped.map_err(|error| self.failure(&error))?;
                Box::new(archive.take(self.len))
            }
        };
        Ok(Box::new(Counted { input, read: read.clone() }))
    }

    /// The decompressed content, and its first bytes.
    fn unpacked(&self, read: &Arc<AtomicU64>) -> Result<(Input, Vec<u8>), Failure> {
        unpack(self.raw(read)?).map_err(|error| self.failure(&error))
    }

    /// Like `unpacked`, but refuses a tar archive.
    pub(super) fn open(&self, read: &Arc<AtomicU64>) -> Result<(Input, Vec<u8>), Failure> {
        let (input, head) = self.unpacked(read)?;
        if is_tar(&head) {
            let text = "a tar archive cannot be read from a pipe: give its path";
            return Err(self.failure(&text));
        }
        Ok((input, head))
    }
}

/// The decoded content, and its first bytes.
fn unpack(input: Input) -> io::Result<(Input, Vec<u8>)> {
    let (mut input, mut head) = (input::decode(input)?, Vec::new());
    (&mut input).take(HEAD_BYTES as u64).read_to_end(&mut head)?;
    Ok((Box::new(Cursor::new(head.clone()).chain(input)), head))
}

fn is_tar(head: &[u8]) -> bool {
    head.get(TAR_MAGIC.0..).is_some_and(|rest| rest.starts_with(TAR_MAGIC.1))
}

/// The members of an archive: where each begins, and how long it is.
fn members(archive: &Source) -> Result<BTreeMap<String, (u64, u64)>, Box<dyn std::error::Error>> {
    let (input, _) = archive.unpacked(&Arc::default())?;
    let mut members = BTreeMap::new();
    for member in tar::Archive::new(input).entries()? {
        let member = member?;
        if member.header().entry_type().is_file() {
            let name = member.path()?.to_string_lossy().trim_start_matches("./").to_owned();
            members.insert(name, (member.raw_file_position(), member.size()));
        }
    }
    Ok(members)
}

/// An input that counts the bytes that are read from it.
struct Counted {
    input: Input,
    read: Arc<AtomicU64>,
}

impl Read for Counted {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(out)?;
        self.read.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}
