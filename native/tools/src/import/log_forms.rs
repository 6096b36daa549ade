//! Translates commands from the logs of other Redis and Valkey versions into supported commands.

use crate::input::words::Args;

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

fn is_any(word: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| is(word, name))
}

/// The commands that have the same effect as a logged one. `None` if it needs no translation or
/// has none.
pub(super) fn translate(words: &[Vec<u8>]) -> Option<Vec<Args>> {
    match words {
        // The release candidates of Redis 7.0 had the language and the name outside the code.
        [name, load, language, library, options @ .., code]
            if is(name, "FUNCTION") && is(load, "LOAD") && !code.starts_with(b"#!") =>
        {
            let language = language.to_ascii_lowercase();
            let mut command = words[..2].to_vec();
            command.extend(options.iter().find(|option| is(option, "REPLACE")).cloned());
            command.push([b"#!", &language[..], b" name=", library, b"\n", code].concat());
            Some(vec![command])
        }
        _ => None,
    }
}

/// The absolute expiry time that a logged command sets, in Unix milliseconds.
pub(super) fn expiry_ms(words: &[Vec<u8>]) -> Option<i64> {
    let time = |word: &[u8]| str::from_utf8(word).ok()?.parse::<i64>().ok();
    match words {
        [name, _, at, ..] if is_any(name, &["PEXPIREAT", "HPEXPIREAT"]) => time(at),
        [name, _, at, _, options @ ..] if is(name, "RESTORE") => {
            time(at).filter(|at| *at > 0 && options.iter().any(|word| is(word, "ABSTTL")))
        }
        [name, _, rest @ ..] if is_any(name, &["SET", "HSETEX", "MSETEX"]) => {
            rest.windows(2).filter(|pair| is(&pair[0], "PXAT")).find_map(|pair| time(&pair[1]))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Args {
        ferric_resp::words(text.as_bytes()).expect("words")
    }

    #[test]
    fn a_library_of_a_release_candidate_is_translated() {
        let logged = words("FUNCTION LOAD LUA lib REPLACE DESCRIPTION x 'return 1'");
        let expected = words("FUNCTION LOAD REPLACE \"#!lua name=lib\\nreturn 1\"");
        assert_eq!(translate(&logged), Some(vec![expected]));
    }

    #[test]
    fn supported_commands_are_not_translated() {
        for logged in ["SET k v IFEQ old PXAT 5", "FUNCTION LOAD REPLACE '#!lua name=lib'"] {
            assert_eq!(translate(&words(logged)), None, "{logged}");
        }
    }
}
