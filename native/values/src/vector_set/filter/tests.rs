//! The expected results are replies of Redis 8.8.

use super::*;

const FILM: &str = r#"{"year": 1984, "rating": 7.5, "genre": "action", "code": "12", "note": "",
    "tags": [1, "x", true, [2]], "gaps": [null], "none": [], "sequel": null, "seen": true,
    "owned": false, "cast": {"year": 1}, "a-b": 5, "": 1}"#;

fn matches(filter: &str, attributes: &str) -> bool {
    let parsed = Filter::parse(filter.as_bytes()).unwrap_or_else(|e| panic!("{filter}: {e}"));
    parsed.matches(attributes.as_bytes())
}

#[track_caller]
fn check(expected: bool, filters: &[&str]) {
    for filter in filters {
        assert_eq!(matches(filter, FILM), expected, "{filter}");
    }
}

#[test]
fn documented_filters_select_by_fields() {
    check(
        true,
        &[
            ".year >= 1980 and .year < 1990",
            ".genre == 'action' && .rating > 7",
            r#".genre in ["drama", "action"]"#,
            "(.year - 1980) ** 2 <= 16 and .rating / 2 > 3",
            ".year % 100 == 84 || .owned",
            ".seen and !.owned",
            "'x' in .tags and 'act' in .genre",
        ],
    );
    check(false, &[".year != 1984", "not .seen", "2 in .tags", "1 in .none", "'z' in .genre"]);
}

#[test]
fn operators_bind_as_in_redis() {
    check(
        true,
        &[
            "1 or 0 and 0",
            "1 + 2 * 3 == 7",
            "8 / 2 / 2 == 2",
            "2 ** 3 ** 2 == 512",
            "-2 ** 2 == 4",
            "not 2 ** 0",
            "2 == 2 in [1]",
            "-7 % 4 == -3",
            "(2)-1 == 1",
            "1--1 == 2",
            "1 2 + == 3",
        ],
    );
    check(false, &["0 == 1 < 0", "not 1 == 2", "3 > 2 > 1", "1 -1"]);
}

#[test]
fn mixed_types_compare_as_numbers() {
    check(
        true,
        &[
            ".code == 12",
            ".genre == 0",
            "' 0x10' == 16",
            "'1 ' == 0",
            "'inf' > 1e300",
            "'-NaN(1)' != 0",
            "[1] == [2]",
            "0 in .tags",
            ".sequel == null",
            "null in .gaps",
            "null < 1",
        ],
    );
    check(false, &["'1.0' == '1'", "'a' < 'b'", ".sequel == 0", "0 in .gaps", "1 in '1'"]);
}

#[test]
fn only_zero_null_and_the_empty_text_are_false() {
    check(true, &["'0'", "[]", ".none", "0/0"]);
    check(false, &["0", ".note", ".sequel", ".owned"]);
}

#[test]
fn an_unreadable_field_fails_the_whole_filter() {
    check(false, &["1 or .missing", "not .missing", "1 or .cast", "1 or .year-1", "1 or ."]);
    check(true, &[".a-b == 5"]);
}

#[test]
fn an_element_without_attributes_never_matches() {
    assert!(!matches("1", ""));
    assert!(matches("1", "not JSON"));
}

#[test]
fn attributes_are_read_only_up_to_the_field() {
    for readable in [
        r#"{"a":1 x"#,
        r#"{"a":+1,"a":0}"#,
        r#"{"b":[{],"a":1}"#,
        r#"{"b":{"a":"}\""},"a":1}"#,
        r#"{"b":e,"a":true"#,
        r#"{"a":[[], [1, [2]]]}"#,
    ] {
        assert!(matches(".a", readable), "{readable}");
    }
    for unreadable in [
        r#"[{"a":1}]"#,
        r#"{"b":1 "a":1}"#,
        r#"{"b":,"a":1}"#,
        r#"{"\u0061":1}"#,
        r#"{"a":.5}"#,
        r#"{"a":1-}"#,
        r#"{"a":truex}"#,
        r#"{"a":"x\"}"#,
        r#"{"a":[1,]}"#,
        r#"{"a":[1,[{}]]}"#,
    ] {
        assert!(!matches(".a or 1", unreadable), "{unreadable}");
    }
}

#[test]
fn escapes_are_decoded_in_attributes_but_not_in_filters() {
    assert!(matches(".a == '\n\"ü😀u00'", r#"{"a":"\n\"\u00fc\ud83d\ude00\u00"}"#));
    assert!(!matches(r".a == '\n'", r#"{"a":"\n"}"#));
    assert!(matches(r#".a == "\"""#, r#"{"a":"\\\""}"#));
}

#[test]
fn numbers_end_after_255_bytes() {
    let digits = "1".repeat(256);
    assert!(matches(&format!("'{digits}' == 0 and '{}' > 0", &digits[1..]), "{}"));
    assert!(matches(".a < 1e255", &format!(r#"{{"a":{digits}}}"#)));
    assert_eq!(Filter::parse(digits.as_bytes()).unwrap_err(), FilterError::MissingOperator);
}

#[test]
fn an_error_quotes_what_redis_quotes() {
    for (filter, near) in [
        ("", ""),
        ("1 + @ 2", "@ 2"),
        ("1 + 1e-3", "-3"),
        ("1 + true + 2", " + 2"),
        ("1 + [1 2]", "2]"),
        ("1 in [null]", "null]"),
        ("1 + .é", ".é"),
        ("null==1", "1"),
        ("1) @", "@"),
        ("1 + 'a", "1 + 'a"),
        ("1 + (2", "1 + (2"),
        ("1 + 2)", "1 + 2)"),
        ("-.a", "-.a"),
        ("!!1", "!!1"),
        (".a.b\0c", ".a.b"),
    ] {
        let error = Filter::parse(filter.as_bytes()).unwrap_err();
        assert_eq!(error.near(filter.as_bytes()), Some(near.as_bytes()), "{filter}");
    }
}

#[test]
fn a_filter_beyond_a_limit_is_refused() {
    let text = |bytes: usize| format!("'{}'", "x".repeat(bytes - 2));
    assert!(matches(&text(MAX_TEXT_BYTES), "{}"));
    assert_eq!(
        Filter::parse(text(MAX_TEXT_BYTES + 1).as_bytes()).unwrap_err(),
        FilterError::TooLong
    );

    let longest = format!("!0{}", "**1".repeat(MAX_TOKENS / 2 - 1));
    assert!(matches(&longest, "{}"));
    let error = Filter::parse(format!("{longest}!").as_bytes()).unwrap_err();
    assert_eq!(error, FilterError::TooManyTokens);
    assert_eq!(error.near(b""), None);
}

#[test]
fn deep_nesting_needs_no_stack() {
    let depth = MAX_TOKENS / 2 - 1;
    assert!(matches(&format!("{}1{}", "(".repeat(depth), ")".repeat(depth)), "{}"));
    let deep = format!("{}{}", "[".repeat(200_000), "]".repeat(200_000));
    assert!(matches("1 in .a", &format!(r#"{{"b":{deep},"a":[{deep},1]}}"#)));
}

#[test]
fn the_cost_counts_steps_and_items() {
    assert_eq!(Filter::parse(b"not (.a in [1, 2, 3])").unwrap().cost(), 7);
}

#[test]
fn matching_a_plain_filter_allocates_nothing() {
    let filter = Filter::parse(b".rating > 7 and .genre in ['action'] and 'x' in .tags").unwrap();
    let allocations = allocation_counter::measure(|| assert!(filter.matches(FILM.as_bytes())));
    assert_eq!(allocations.count_total, 0);
}
