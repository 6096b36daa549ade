//! Tests of the matcher alone. The behavior in scripts is compared with redis-server elsewhere.

use std::time::Duration;

use super::matcher::{Capture, Error, Matcher};
use crate::watch::{Allowance, Stop, Watch};

fn find(text: &str, pattern: &str) -> Result<Option<(usize, usize)>, Error> {
    let watch = Watch::new();
    let found = Matcher::new(text.as_bytes(), pattern.as_bytes(), &watch).find(0, false)?;
    Ok(found.map(|range| (range.start, range.end)))
}

#[test]
fn items_of_patterns() {
    for (text, pattern, found) in [
        ("hello", "l+", Some((2, 4))),
        ("hello", "l-o", Some((2, 5))),
        ("hello", "xl?", None),
        ("a]b", "[]]", Some((1, 2))),
        ("a-b", "[a%-]+", Some((0, 2))),
        ("abc", "[^a-b]", Some((2, 3))),
        ("f(a(b)c)d", "%b()", Some((1, 8))),
        ("THE (quick) fox", "%f[%a]%a+%f[%A]", Some((0, 3))),
        ("xaax", "(a)%1", Some((1, 3))),
        ("price: $5", "%$%d$", Some((7, 9))),
        ("", "", Some((0, 0))),
        ("aaa", "a*a", Some((0, 3))),
        ("ab", "a.?$", Some((0, 2))),
    ] {
        assert_eq!(find(text, pattern), Ok(found), "{text} {pattern}");
    }
}

#[test]
fn malformed_patterns() {
    for pattern in ["[", "[a", "[^]", "%", "(()", "a)", "%1", "%b", "%bx", "%f", "%fa", "[%", "[%]"]
    {
        let found = find("aaa((", pattern);
        let is_unfinished = pattern == "(()" && found.is_ok();
        assert!(matches!(found, Err(Error::Pattern(_))) || is_unfinished, "{pattern}: {found:?}");
    }
    assert!(find(&"a".repeat(1_000), &"a?".repeat(1_000)).is_err());
    assert!(find("a", &"()".repeat(33)).is_err());
}

#[test]
fn backtracking_discards_captures() {
    let watch = Watch::new();
    let mut matcher = Matcher::new(b"aab", b"(a*(.)%w(%s*))()", &watch);
    assert_eq!(matcher.find(0, false), Ok(Some(0..3)));
    let text = Capture::Text;
    let expected = [text(0, 3), text(1, 2), text(3, 3), Capture::Position(3)];
    assert_eq!(matcher.captures(), expected);
}

/// A pattern whose matching takes exponential time ends with the script's allowance.
#[test]
fn a_pattern_that_takes_for_ever_is_ended() {
    let watch = Watch::new();
    watch.begin(&Allowance { time: Duration::ZERO, memory: 0, work: None });
    let (text, pattern) = ("a".repeat(60), "a*".repeat(30) + "b");
    let found = Matcher::new(text.as_bytes(), pattern.as_bytes(), &watch).find(0, false);
    assert_eq!(found, Err(Error::Stop(Stop::Long)));
}
