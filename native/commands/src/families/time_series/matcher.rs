//! Filters on labels: `name=value`, `name=(one,other)`, their negations with `!=`, and `name=` or
//! `name!=` for a label that is absent or present.

use ferric_values::time_series::Labels;

use crate::context::Args;
use crate::fault::Fault;

const MALFORMED: Fault = Fault::error("ERR TSDB: failed parsing labels");

struct Matcher<'a> {
    name: &'a [u8],
    /// Sorted. `None` stands for any value.
    values: Option<Vec<&'a [u8]>>,
    /// Whether a series has to have such a label, or must not have one.
    is_wanted: bool,
}

impl<'a> Matcher<'a> {
    fn parse(text: &'a [u8]) -> Option<Matcher<'a>> {
        let without_signs =
            |text: &'a [u8]| &text[text.iter().take_while(|byte| **byte == b'=').count()..];
        let (before, after) = text.split_at(memchr::memchr(b'=', text)?);
        let name = before.strip_suffix(b"!").unwrap_or(before);
        let values = match without_signs(after) {
            [] => None,
            [b'(', b')'] => Some(Vec::new()),
            [b'(', list @ .., b')'] => Some(list.split(|byte| *byte == b',').collect()),
            [b'(', ..] => return None,
            value => Some(vec![value]),
        };
        let is_wanted = (name.len() == before.len()) == values.is_some();
        let mut matcher = Matcher { name, values, is_wanted };
        matcher.values.iter_mut().for_each(|values| values.sort_unstable());
        let has_empty_value = matcher.values.iter().flatten().any(|value| value.is_empty());
        (!name.is_empty() && !has_empty_value).then_some(matcher)
    }

    fn accepts(&self, labels: &Labels) -> bool {
        let is_listed =
            |value: &[u8]| self.values.as_ref().is_none_or(|all| all.binary_search(&value).is_ok());
        labels.iter().any(|(name, value)| name == self.name && is_listed(value)) == self.is_wanted
    }
}

/// Conditions that all have to hold.
#[derive(Default)]
pub struct Matchers<'a>(Vec<Matcher<'a>>);

impl<'a> Matchers<'a> {
    /// At least one has to require a value.
    pub(super) fn parse(args: Args<'a>) -> Result<Matchers<'a>, Fault> {
        let all = args.iter().map(|arg| Matcher::parse(arg).ok_or(MALFORMED));
        let matchers = Matchers(all.collect::<Result<_, _>>()?);
        if matchers.required().next().is_none() {
            return Err(Fault::error("ERR TSDB: please provide at least one matcher"));
        }
        Ok(matchers)
    }

    /// The names of which a series must have one of some values.
    pub fn required(&self) -> impl Iterator<Item = (&'a [u8], &[&'a [u8]])> {
        let wanted = self.0.iter().filter(|matcher| matcher.is_wanted);
        wanted.filter_map(|matcher| Some((matcher.name, matcher.values.as_deref()?)))
    }

    /// Whether a series with these labels passes.
    pub fn accept(&self, labels: &Labels) -> bool {
        self.0.iter().all(|matcher| matcher.accepts(labels))
    }
}
