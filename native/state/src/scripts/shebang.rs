//! Parses the shebang (`#!`) line of a script or a library: its engine and its options.

use ferric_resp::words;

/// The flags that a script declares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// The script has no shebang, so its permissions depend on the command that runs it, as before
    /// flags existed.
    pub compatible: bool,
    /// The script only reads.
    pub no_writes: bool,
    /// The script may add data when other commands are refused; see [`ferric_commands::eviction`].
    pub allow_oom: bool,
}

impl Flags {
    /// Adds a flag by its name; returns false for an unknown name. The flags for replicas and
    /// clusters are accepted and ignored, and so is Upstash's locking hint `allow-key-locking`.
    pub fn add(&mut self, name: &[u8]) -> bool {
        self.no_writes |= name == b"no-writes";
        self.allow_oom |= name == b"allow-oom";
        let names: [&[u8]; 6] = [
            b"no-writes",
            b"allow-oom",
            b"allow-stale",
            b"no-cluster",
            b"allow-cross-slot-keys",
            b"allow-key-locking",
        ];
        names.contains(&name)
    }
}

/// The flags of a script for EVAL, and the length of its shebang line, or 0.
///
/// # Errors
/// The error line for an invalid shebang.
pub fn parse(source: &[u8]) -> Result<(Flags, usize), Vec<u8>> {
    if !source.starts_with(b"#!") {
        return Ok((Flags { compatible: true, ..Flags::default() }, 0));
    }
    let end =
        memchr::memchr(b'\n', source).ok_or_else(|| b"ERR Invalid script shebang".to_vec())?;
    let mut words = source[..end].split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let engine = words.next().unwrap_or_default();
    if !engine.eq_ignore_ascii_case(b"#!lua") {
        return Err([b"ERR Unexpected engine in script shebang: ", engine].concat());
    }
    let mut flags = Flags::default();
    for word in words {
        let Some(names) = word.strip_prefix(b"flags=") else {
            return Err([b"ERR Unknown lua shebang option: ", word].concat());
        };
        for name in names.split(|&byte| byte == b',').filter(|_| !names.is_empty()) {
            if !flags.add(name) {
                return Err([b"ERR Unexpected flag in script shebang: ", name].concat());
            }
        }
    }
    Ok((flags, end))
}

/// The name of a function library, and the length of its shebang line.
///
/// # Errors
/// The error line for an invalid shebang.
pub fn library(source: &[u8]) -> Result<(Vec<u8>, usize), Vec<u8>> {
    let Some(text) = source.strip_prefix(b"#!") else {
        return Err(b"ERR Missing library metadata".to_vec());
    };
    let invalid = || b"ERR Invalid library metadata".to_vec();
    let end = memchr::memchr(b'\n', text).ok_or_else(invalid)?;
    // Include the `#!`, so that an empty engine name still yields a first word.
    let line = words(&source[..end + 2]).map_err(|_| invalid())?;
    let [engine, options @ ..] = line.as_slice() else { return Err(invalid()) };
    let mut name = None;
    for option in options {
        let Some(value) = name_in(option) else {
            return Err([b"ERR Invalid metadata value given: ", option.as_slice()].concat());
        };
        if name.replace(value.to_vec()).is_some() {
            let text = "ERR Invalid metadata value, name argument was given multiple times";
            return Err(text.as_bytes().to_vec());
        }
    }
    let name = name.ok_or_else(|| b"ERR Library name was not given".to_vec())?;
    if name.is_empty() || !name.iter().all(|&byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        let text = "ERR Library names can only contain letters, numbers, or underscores(_) and must \
                    be at least one character long";
        return Err(text.as_bytes().to_vec());
    }
    let engine = &engine[2..];
    if !engine.eq_ignore_ascii_case(b"lua") {
        return Err([b"ERR Engine '", engine, b"' not found"].concat());
    }
    Ok((name, end + 2))
}

/// The value of an option `name=…`.
fn name_in(option: &[u8]) -> Option<&[u8]> {
    let (head, value) = option.split_at_checked(5)?;
    head.eq_ignore_ascii_case(b"name=").then_some(value)
}
