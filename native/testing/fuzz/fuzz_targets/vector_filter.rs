//! A filter of `VSIM`, and after a NUL byte the attributes of an element.

#![no_main]

use ferric_values::vector_set::filter::Filter;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let mut parts = input.splitn(2, |&byte| byte == 0);
    let text = parts.next().unwrap_or_default();
    let attributes = parts.next().unwrap_or(br#"{"a":1,"b":"x","c":[1,"x",[null]]}"#);
    let filter = match Filter::parse(text) {
        Ok(filter) => filter,
        Err(error) => return assert!(error.near(text).is_none_or(|near| text.ends_with(near))),
    };
    assert!(filter.cost() <= text.len());

    // A few filters cannot be enclosed, such as one that has the most tokens already.
    let enclosed = |before: &[u8]| Filter::parse(&[before, text, b" )"].concat());
    let (Ok(negation), Ok(readable)) = (enclosed(b"not ("), enclosed(b"1 or (")) else { return };
    let matches = u8::from(filter.matches(attributes)) + u8::from(negation.matches(attributes));
    assert_eq!(matches, u8::from(readable.matches(attributes)));
});
