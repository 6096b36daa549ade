//! Values as CONFIG SET takes them and CONFIG GET shows them: Redis's syntax and error texts.

use super::size::parse_redis_size;
use super::{Kind, Value};

impl Kind {
    /// Parses an argument of CONFIG SET for a kind that is stored as a number. A boolean is 0 or 1,
    /// a choice is its index and a percentage is negative. Other kinds give `None`.
    ///
    /// # Errors
    /// Redis's error text.
    pub fn parse_redis(self, text: &[u8]) -> Result<Option<i64>, String> {
        let position =
            |words: &[&str]| words.iter().position(|it| it.as_bytes().eq_ignore_ascii_case(text));
        Ok(Some(match self {
            Kind::Integer { min, max } => {
                let number = integer(text).ok_or("argument couldn't be parsed into an integer")?;
                within(number.into(), min, max)?
            }
            Kind::Size { min } => size(text, min)?,
            Kind::SizeOrPercent => match text.strip_suffix(b"%").map(integer) {
                None => size(text, 0)?,
                Some(Some(percent @ 0..=100)) => -percent,
                Some(Some(101..)) => Err("percentage argument must be less or equal to 100")?,
                Some(_) => Err("argument must be a memory or percent value")?,
            },
            Kind::Bool => position(&["no", "yes"]).ok_or("argument must be 'yes' or 'no'")? as i64,
            Kind::Choice(choices) => position(choices).ok_or_else(|| {
                format!("argument(s) must be one of the following: {}", choices.join(", "))
            })? as i64,
            _ => return Ok(None),
        }))
    }

    /// The inverse of [`Kind::parse_redis`].
    pub fn format_redis(self, number: i64) -> String {
        match self {
            Kind::Bool => if number == 0 { "no" } else { "yes" }.to_owned(),
            Kind::Choice(choices) => choices[number as usize].to_owned(),
            Kind::SizeOrPercent if number < 0 => format!("{}%", number.unsigned_abs()),
            _ => number.to_string(),
        }
    }

    /// Rewrites a value of a flag or a directive in the syntax of CONFIG SET: `1.5gb` in bytes.
    ///
    /// # Errors
    /// A phrase that says what the value must be.
    pub fn normalize(self, text: &str) -> Result<String, String> {
        match self.parse_redis(text.as_bytes()) {
            Ok(Some(number)) => Ok(self.format_redis(number)),
            Ok(None) => Ok(text.to_owned()),
            Err(_) => Ok(self.show(&self.parse(self.clean(text)?)?)),
        }
    }

    /// A value as CONFIG GET shows it.
    pub(crate) fn show(self, value: &Value) -> String {
        match value {
            Value::None => String::new(),
            Value::Bool(is_on) => self.format_redis((*is_on).into()),
            Value::Integer(number) => self.format_redis(*number),
            Value::Ratio(ratio) => ratio.to_string(),
            Value::Word(word) => (*word).to_owned(),
            Value::Words(words) => words.join(" "),
            Value::Text(text) => text.clone(),
            Value::List(items) => items.join(" "),
            Value::Addresses(all) => {
                all.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
            }
            Value::Pairs(pairs) => {
                let pairs = pairs.iter().map(|(name, value)| format!("{name}={value}"));
                pairs.collect::<Vec<_>>().join(",")
            }
        }
    }
}

/// Redis accepts only the canonical form: no `+` and no leading zeros.
fn integer(text: &[u8]) -> Option<i64> {
    let text = str::from_utf8(text).ok()?;
    text.parse().ok().filter(|number: &i64| number.to_string() == text)
}

fn size(text: &[u8], min: i64) -> Result<i64, String> {
    let bytes = parse_redis_size(text).ok_or("argument must be a memory value")?;
    within(bytes.into(), min, i64::MAX)
}

fn within(number: i128, min: i64, max: i64) -> Result<i64, String> {
    let number = i64::try_from(number).ok().filter(|number| (min..=max).contains(number));
    number.ok_or_else(|| format!("argument must be between {min} and {max} inclusive"))
}
