//! Parses configuration in Redis's syntax: a file, the files that it includes, and command-line
//! arguments.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::text;

/// Largest file that is read, in bytes.
const MAX_FILE_BYTES: u64 = 16 << 20;
/// Maximum nesting depth of `include`.
const MAX_INCLUDE_DEPTH: usize = 16;
/// Maximum number of files in total, since each may include many.
const MAX_FILES: usize = 1_000;

/// A parameter and its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Directive {
    /// In lowercase.
    pub name: String,
    pub values: Vec<String>,
    /// The file and line, or the flag. Used as the prefix of error messages.
    pub location: String,
}

impl Directive {
    /// How a message names it: `--port`, or `redis.conf:7: port`.
    pub(super) fn source(&self) -> String {
        let Directive { name, location, .. } = self;
        if *location == format!("--{name}") {
            location.clone()
        } else {
            format!("{location}: {name}")
        }
    }
}

/// Parses the command line `[FILE | -] [--NAME VALUE…]…`. The file's directives come first.
///
/// # Errors
/// A message that gives the problem and its location.
pub(crate) fn read(arguments: &[String]) -> Result<Vec<Directive>, String> {
    let mut files = Files::default();
    let options = match arguments.split_first() {
        Some((file, options)) if file == "-" => {
            files.add(std::io::stdin().lock(), "standard input", 0)?;
            options
        }
        Some((file, options)) if !file.starts_with('-') => {
            files.open(Path::new(file), 0)?;
            options
        }
        _ => arguments,
    };
    files.directives.extend(parse_options(options)?);
    Ok(files.directives)
}

/// As in Redis, the argument after a name is its value even if it begins with `--`. Further
/// arguments up to the next name are values too.
fn parse_options(words: &[String]) -> Result<Vec<Directive>, String> {
    let mut directives: Vec<Directive> = Vec::new();
    for word in words {
        // The value may be a password.
        let shown = word.split(['=', ' ']).next().unwrap_or_default();
        let wants_value = directives.last().is_some_and(|last| last.values.is_empty());
        match (word.strip_prefix("--"), directives.last_mut()) {
            (Some(option), _) if !wants_value => {
                // "--port 6380" in quotes, and --port=6380.
                let mut parts = split(option).map_err(|why| format!("{shown}: {why}"))?;
                if let Some((name, value)) = parts.first().and_then(|first| first.split_once('=')) {
                    parts.splice(..1, [name.to_owned(), value.to_owned()]);
                }
                let Some((name, values)) = parts.split_first() else { continue };
                let name = name.to_ascii_lowercase();
                let location = format!("--{name}");
                directives.push(Directive { name, values: values.to_vec(), location });
            }
            (_, Some(last)) => last.values.push(word.clone()),
            (_, None) => return Err(format!("{shown}: an option must begin with --")),
        }
    }
    Ok(directives)
}

#[derive(Default)]
struct Files {
    directives: Vec<Directive>,
    count: usize,
}

impl Files {
    fn open(&mut self, path: &Path, depth: usize) -> Result<(), String> {
        let name = path.display();
        let file = File::open(path).map_err(|error| format!("{name}: {error}"))?;
        self.add(file, &name.to_string(), depth)
    }

    fn add(&mut self, file: impl Read, name: &str, depth: usize) -> Result<(), String> {
        self.count += 1;
        if depth > MAX_INCLUDE_DEPTH || self.count > MAX_FILES {
            return Err(format!("{name}: too many files include each other"));
        }
        let mut bytes = Vec::new();
        let read = file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes);
        read.map_err(|error| format!("{name}: {error}"))?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(format!("{name}: the file is larger than {MAX_FILE_BYTES} bytes"));
        }
        let text = text::decode(&bytes).map_err(|why| format!("{name}: {why}"))?;
        for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
            // A comment may be in any encoding.
            if line.trim_ascii_start().starts_with(b"#") {
                continue;
            }
            let location = format!("{name}:{}", index + 1);
            let line = str::from_utf8(line).map_err(|_| {
                format!("{location}: the line is not valid UTF-8; save the file as UTF-8")
            })?;
            let line = line.trim();
            if line.is_empty() {
                continue;
            }
            let mut words = split(line).map_err(|why| {
                let name = line.split([' ', '\t', '"', '\'']).next().unwrap_or_default();
                format!("{location}: {name}: {why}")
            })?;
            let name = words.remove(0).to_ascii_lowercase();
            if name == "include" {
                words.iter().try_for_each(|pattern| self.include(pattern, &location, depth))?;
            } else {
                self.directives.push(Directive { name, values: words, location });
            }
        }
        Ok(())
    }

    /// As in Redis, a glob pattern may match nothing, but a plain file name must exist.
    fn include(&mut self, pattern: &str, location: &str, depth: usize) -> Result<(), String> {
        if !pattern.contains(['*', '?', '[']) {
            return self
                .open(Path::new(pattern), depth + 1)
                .map_err(|why| format!("{location}: {why}"));
        }
        let paths = glob::glob(pattern).map_err(|error| format!("{location}: {error}"))?;
        for path in paths {
            let path = path.map_err(|error| format!("{location}: {error}"))?;
            self.open(&path, depth + 1)?;
        }
        Ok(())
    }
}

/// Splits a line into words. Double quotes support escapes, single quotes only `\'`. After a name
/// and a value, a word that begins with `#` starts a comment, except in a `user` directive, where
/// it is a password hash.
fn split(line: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let is_comment = first == '#' && words.len() >= 2;
        if is_comment
            && !words.first().is_some_and(|name: &String| name.eq_ignore_ascii_case("user"))
        {
            break;
        }
        let end = rest.find(|it: char| it.is_whitespace() || it == '"' || it == '\'');
        let (start, after) = rest.split_at(end.unwrap_or(rest.len()));
        let (word, after) = match after.chars().next() {
            Some(quote @ ('"' | '\'')) => {
                let (more, after) = quoted(&after[1..], quote)?;
                (format!("{start}{more}"), after)
            }
            _ => (start.to_owned(), after),
        };
        if !after.is_empty() && !after.starts_with(char::is_whitespace) {
            return Err("a closing quote must be followed by a space".to_owned());
        }
        words.push(word);
        rest = after.trim_start();
    }
    Ok(words)
}

/// Returns the unescaped text before the closing quote, and the remainder after it.
fn quoted(text: &str, quote: char) -> Result<(String, &str), String> {
    let mut word = Vec::new();
    let mut chars = text.char_indices();
    while let Some((index, letter)) = chars.next() {
        if letter == quote {
            let word =
                String::from_utf8(word).map_err(|_| "a value is not valid UTF-8".to_owned())?;
            return Ok((word, &text[index + 1..]));
        }
        let escaped = if letter == '\\' { text[index + 1..].chars().next() } else { None };
        match escaped {
            Some('x') if quote == '"' => {
                let digits = text.get(index + 2..index + 4);
                match digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
                    Some(byte) => {
                        word.push(byte);
                        chars.nth(2);
                    }
                    None => {
                        word.push(b'x');
                        chars.next();
                    }
                }
            }
            Some(next) if quote == '"' || next == quote => {
                let meant = match (quote, next) {
                    ('"', 'n') => '\n',
                    ('"', 'r') => '\r',
                    ('"', 't') => '\t',
                    ('"', 'b') => '\u{8}',
                    ('"', 'a') => '\u{7}',
                    _ => next,
                };
                word.extend_from_slice(meant.encode_utf8(&mut [0; 4]).as_bytes());
                chars.next();
            }
            _ => word.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Err("a quote is not closed".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        split(line).expect("right")
    }

    #[test]
    fn lines_are_split_as_redis_does() {
        assert_eq!(words(r#"requirepass "a \"b\" \x41\n" "#), ["requirepass", "a \"b\" A\n"]);
        assert_eq!(words(r"requirepass 'it\'s \n'"), ["requirepass", r"it's \n"]);
        assert_eq!(words("save \"\""), ["save", ""]);
        assert_eq!(words("user a on >\"b c\""), ["user", "a", "on", ">b c"]);
        assert_eq!(words("requirepass #1"), ["requirepass", "#1"]);
        assert_eq!(words("port 7000 # ours"), ["port", "7000"]);
        assert_eq!(words("user a on #1f ~*"), ["user", "a", "on", "#1f", "~*"]);
        for wrong in ["port \"7000", "port '7000'0", "port '"] {
            assert!(split(wrong).is_err(), "{wrong}");
        }
    }

    fn options(words: &[&str]) -> Vec<(String, Vec<String>)> {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        let parsed = read(&words).expect("right").into_iter();
        parsed.map(|directive| (directive.name, directive.values)).collect()
    }

    #[test]
    fn options_are_read_as_redis_does() {
        let expected = |name: &str, values: &[&str]| {
            (name.to_owned(), values.iter().map(|value| (*value).to_owned()).collect::<Vec<_>>())
        };
        assert_eq!(
            options(&["--Port", "7000", "--bind", "127.0.0.1", "::1", "--save", "", "--hz=20"]),
            [
                expected("port", &["7000"]),
                expected("bind", &["127.0.0.1", "::1"]),
                expected("save", &[""]),
                expected("hz", &["20"]),
            ]
        );
        assert_eq!(
            options(&["--requirepass", "--x", "--port 7"])[0],
            expected("requirepass", &["--x"])
        );
        assert_eq!(options(&["--port 7"]), [expected("port", &["7"])]);
        assert!(read(&["-p".to_owned(), "7".to_owned()]).is_err());
    }

    #[test]
    fn included_files_are_read_in_order_with_locations() {
        let dir = std::env::temp_dir().join(format!("ferricstore-settings-{}", std::process::id()));
        std::fs::create_dir_all(dir.join("more")).expect("a folder");
        let write =
            |name: &str, text: String| std::fs::write(dir.join(name), text).expect("written");
        let more = dir.join("more/*.conf");
        write(
            "redis.conf",
            format!("\u{feff}# ours\r\n\r\ninclude {}\r\nport 7000", more.display()),
        );
        std::fs::write(dir.join("more/a.conf"), b"# Gr\xfc\xdfe\nPORT 7001\n").expect("written");
        write("more/b.conf", "timeout 5\n".to_owned());
        write("loop.conf", format!("include {}\n", dir.join("loop.conf").display()));
        let start = |name: &str| read(&[dir.join(name).display().to_string()]);
        let read = start("redis.conf").expect("right");
        let names: Vec<_> = read.iter().map(|it| (&*it.name, &*it.values[0])).collect();
        assert_eq!(names, [("port", "7001"), ("timeout", "5"), ("port", "7000")]);
        assert!(read[2].location.ends_with("redis.conf:4"));
        assert!(start("loop.conf").expect_err("refused").contains("include each other"));
        assert!(start("none.conf").expect_err("refused").contains("none.conf: No such file"));
        std::fs::remove_dir_all(&dir).expect("removed");
    }
}
