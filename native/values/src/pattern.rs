//! Matching of option names, and of glob patterns as KEYS, SCAN and CONFIG GET accept them.

/// Whether `word` is the option `name`, in any case. Redis compares C strings, so what follows a
/// NUL byte in the word does not count.
#[inline]
pub fn is_option(word: &[u8], name: &str) -> bool {
    let name = name.as_bytes();
    match word.get(name.len()) {
        None => word.eq_ignore_ascii_case(name),
        Some(0) => word[..name.len()].eq_ignore_ascii_case(name),
        Some(_) => false,
    }
}

/// Stars (runs of stars count as one) that may precede the rest of a pattern; patterns with more
/// match nothing, as in Redis.
const MAX_STARS: usize = 1000;
/// Only attempts that are longer than this can add up to what the watchdog takes for a hang.
const LONG_ATTEMPT_BYTES: usize = 32;

/// Whether all of `text` matches the glob `pattern`: `*`, `?`, `[a-z]`, `[^a-z]`, and backslash
/// escapes. An unclosed class ends with the pattern. Only the empty pattern matches the empty text.
///
/// The number of steps is at most the product of the two lengths. Every element but the star
/// consumes exactly one character, so the earliest match of the elements between two stars is never
/// worse than a later one, and only the last star needs backtracking.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    Matcher { fold_case: false, is_utf8: false }.matches(pattern, text)
}

/// [`matches()`] ignoring ASCII case, except for escaped characters in a class.
pub fn matches_ignoring_case(pattern: &[u8], text: &[u8]) -> bool {
    Matcher { fold_case: true, is_utf8: false }.matches(pattern, text)
}

/// [`matches()`] in which `?` is one character, if the text is UTF-8.
pub fn matches_characters(pattern: &[u8], text: &[u8]) -> bool {
    let is_utf8 = !text.is_ascii() && str::from_utf8(text).is_ok();
    Matcher { fold_case: false, is_utf8 }.matches(pattern, text)
}

struct Matcher {
    fold_case: bool,
    is_utf8: bool,
}

impl Matcher {
    // Inlined, so that each caller gets a copy without the options that it does not use.
    #[inline(always)]
    fn matches(&self, pattern: &[u8], text: &[u8]) -> bool {
        // Most patterns begin with literal bytes.
        let is_literal = |byte: u8| !matches!(byte, b'*' | b'?' | b'[' | b'\\');
        let mut p = pattern.iter().zip(text).take_while(|(a, b)| a == b && is_literal(**a)).count();
        let mut t = p;
        // Where the pattern continues after the last star, and from where in the text it was tried.
        let mut retry: Option<(usize, usize)> = None;
        let mut stars = 0;
        while t < text.len() {
            if pattern.get(p) == Some(&b'*') {
                p += pattern[p..].iter().take_while(|&&byte| byte == b'*').count();
                if p == pattern.len() {
                    return true;
                }
                stars += 1;
                if stars > MAX_STARS {
                    return false;
                }
                retry = Some((p, t));
                continue;
            }
            match self.element(&pattern[p..], text[t]) {
                Some(_) if self.is_utf8 && pattern[p] == b'?' => {
                    p += 1;
                    t += 1 + text[t + 1..].iter().take_while(|&&byte| byte & 0xc0 == 0x80).count();
                }
                Some(length) => (p, t) = (p + length, t + 1),
                None => match &mut retry {
                    Some((after, from)) => {
                        if t - *from > LONG_ATTEMPT_BYTES {
                            ferric_runtime::watchdog::progress();
                        }
                        *from += 1;
                        // A literal after the star can match only where the text has it.
                        let next = pattern[*after];
                        if is_literal(next) {
                            let rest = text[*from..].iter();
                            *from += rest.take_while(|&&byte| !self.equal(next, byte)).count();
                        }
                        (p, t) = (*after, *from);
                    }
                    None => return false,
                },
            }
        }
        // An empty text skips the loop above.
        let rest = if text.is_empty() { pattern } else { skip_stars(&pattern[p..]) };
        rest.is_empty()
    }

    /// Length of the pattern's first element if it matches `byte`.
    #[inline(always)]
    fn element(&self, pattern: &[u8], byte: u8) -> Option<usize> {
        match *pattern {
            [] => None,
            [b'?', ..] => Some(1),
            [b'[', ref class @ ..] => {
                let (matched, length) = self.class(class, byte);
                matched.then_some(1 + length)
            }
            [b'\\', escaped, ..] => self.equal(escaped, byte).then_some(2),
            [literal, ..] => self.equal(literal, byte).then_some(1),
        }
    }

    /// Whether `byte` is in the class whose text follows `[`, and the length of that text with its
    /// bracket.
    fn class(&self, class: &[u8], byte: u8) -> (bool, usize) {
        let negated = class.first() == Some(&b'^');
        let mut at = usize::from(negated);
        let mut found = false;
        let length = loop {
            match class[at..] {
                [b'\\', escaped, ..] => {
                    found |= escaped == byte;
                    at += 2;
                }
                [b']', ..] => break at + 1,
                [] => break at,
                [from, b'-', to, ..] => {
                    found |= self.in_range(from, to, byte);
                    at += 3;
                }
                [literal, ..] => {
                    found |= self.equal(literal, byte);
                    at += 1;
                }
            }
        };
        (found != negated, length)
    }

    /// Ranges are of C's signed characters, in either direction.
    fn in_range(&self, from: u8, to: u8, byte: u8) -> bool {
        let (low, high) = if from as i8 > to as i8 { (to, from) } else { (from, to) };
        let [low, high, byte] = [low, high, byte].map(|byte| self.fold(byte) as i8);
        (low..=high).contains(&byte)
    }

    fn equal(&self, a: u8, b: u8) -> bool {
        self.fold(a) == self.fold(b)
    }

    fn fold(&self, byte: u8) -> u8 {
        if self.fold_case { byte.to_ascii_lowercase() } else { byte }
    }
}

fn skip_stars(pattern: &[u8]) -> &[u8] {
    &pattern[pattern.iter().take_while(|&&byte| byte == b'*').count()..]
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;

    use super::*;

    /// The same semantics by backtracking, which takes exponential time.
    fn matches_slowly(pattern: &[u8], text: &[u8]) -> bool {
        let Some((&byte, rest)) = text.split_first() else {
            return skip_stars(pattern).is_empty();
        };
        if pattern.first() == Some(&b'*') {
            return matches_slowly(&pattern[1..], text) || matches_slowly(pattern, rest);
        }
        (Matcher { fold_case: false, is_utf8: false })
            .element(pattern, byte)
            .is_some_and(|length| matches_slowly(&pattern[length..], rest))
    }

    proptest! {
        #[test]
        fn agrees_with_backtracking(pattern in "[ab*?\\[\\]^\\-\\\\]{0,10}", text in "[ab\\-]{1,10}") {
            let (pattern, text) = (pattern.as_bytes(), text.as_bytes());
            prop_assert_eq!(matches(pattern, text), matches_slowly(pattern, text));
        }

        #[test]
        fn any_bytes_are_fine(pattern: Vec<u8>, text: Vec<u8>) {
            matches(&pattern, &text);
            matches_ignoring_case(&pattern, &text);
        }
    }

    #[test]
    fn options() {
        assert!(is_option(b"nx", "NX"));
        assert!(is_option(b"Nx\0junk", "NX"));
        assert!(!is_option(b"nxx", "NX"));
        assert!(!is_option(b"n", "NX"));
        assert!(!is_option(b"n\0", "NX"));
        assert!(!is_option(b"", "NX"));
    }

    #[test]
    fn globs() {
        for (pattern, text, expected) in [
            ("", "", true),
            ("*", "", false),
            ("*", "a", true),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*llo", "hllo", true),
            ("h*llo", "heeeello", true),
            ("h[ae]llo", "hallo", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hbllo", true),
            ("h[a-]llo", "h-llo", false),
            ("h[a-]llo", "h_l", false),
            ("h[a-]llo", "h_", true),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("a\\", "a\\", true),
            ("[", "a", false),
            ("[^", "a", true),
            ("[^", "^", true),
            ("[a", "a", true),
            ("[]a", "a", false),
            ("[\\]]", "]", true),
            ("[\\", "\\", true),
            ("[a-", "-", true),
            ("a*b*c", "abcbc", true),
            ("a*b*c", "abcb", false),
            ("a**", "a", true),
            ("*a", "", false),
            ("a?", "a", false),
            ("HELLO", "hello", false),
        ] {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn ignoring_case() {
        for (pattern, text, expected) in [
            ("HeL*", "hello", true),
            ("[A-C]", "b", true),
            ("[ABC]", "b", true),
            ("[\\A]", "a", false),
            ("\\A", "a", true),
        ] {
            let found = matches_ignoring_case(pattern.as_bytes(), text.as_bytes());
            assert_eq!(found, expected, "{pattern} {text}");
        }
    }

    #[test]
    fn ranges_are_signed() {
        assert!(matches(b"[\xf0-\x05]", b"\x00"));
        assert!(!matches(b"[\x05-\xf0]", b"\x7f"));
        assert!(matches(b"[\x80-\xff]", b"\x90"));
    }

    /// A matcher that backtracks over every star would never finish.
    #[test]
    fn patterns_with_many_stars_terminate() {
        let text = vec![b'a'; 2000];
        assert!(!matches(&b"*a".repeat(900), &[&text[..], b"b"].concat()));
        assert!(!matches(&[b"*", &text[..1000], b"b"].concat(), &text));
    }

    #[test]
    fn too_many_stars_match_nothing() {
        let text = vec![b'x'; 3000];
        assert!(matches(&b"x*".repeat(1001), &text));
        assert!(!matches(&[&b"x*".repeat(1001)[..], b"x"].concat(), &text));
        assert!(!matches(&b"x*".repeat(1002), &text));
    }
}
