//! The language of `VSIM ... FILTER`: an expression over the top-level fields of an element's JSON
//! attributes.
//!
//! It gives the results of Redis 8.8, whose oddities are noted where they are implemented. A filter
//! is a program in postfix order, so neither parsing nor evaluation recurses, and nesting is
//! bounded only by [`MAX_TOKENS`].

mod attributes;
mod operator;
mod parse;
#[cfg(test)]
mod tests;
mod value;

use std::fmt;

use smallvec::SmallVec;

use operator::Operator;
use value::{Literal, Value};

/// The longest text of a filter. It leaves room for long lists after `in`.
pub const MAX_TEXT_BYTES: usize = 1 << 20;

/// The most operands, operators and parentheses of a filter. A list counts as one.
pub const MAX_TOKENS: usize = 8_192;

/// A parsed filter.
#[derive(Clone, Debug)]
pub struct Filter {
    /// Never takes from an empty stack, and leaves exactly one value.
    program: Box<[Step]>,
}

#[derive(Clone, Debug)]
enum Step {
    Literal(Literal),
    Field(Box<[u8]>),
    Not,
    Binary(Operator),
}

impl Filter {
    /// Parses a filter. As in Redis, a NUL byte ends the text.
    pub fn parse(text: &[u8]) -> Result<Filter, FilterError> {
        if text.len() > MAX_TEXT_BYTES {
            return Err(FilterError::TooLong);
        }
        Ok(Filter { program: parse::compile(before_nul(text))?.into() })
    }

    /// Whether an element with these attributes passes.
    ///
    /// An element without attributes never does. Nor does one in which any field that the filter
    /// names is missing or unreadable, even if the result would not depend on that field.
    pub fn matches(&self, attributes: &[u8]) -> bool {
        !attributes.is_empty() && self.evaluate(attributes).is_some_and(|value| value.is_true())
    }

    /// The number of operations of one evaluation. Each item of a list counts as one, and so does
    /// each field, which takes one pass over the attributes.
    pub fn cost(&self) -> usize {
        let cost = |step: &Step| match step {
            Step::Literal(Literal::List(items)) => 1 + items.len(),
            _ => 1,
        };
        self.program.iter().map(cost).sum()
    }

    fn evaluate<'a>(&'a self, attributes: &'a [u8]) -> Option<Value<'a>> {
        let mut stack = SmallVec::<Value<'a>, 8>::new();
        for step in &self.program {
            let value = match step {
                Step::Literal(literal) => literal.value(),
                Step::Field(name) => attributes::field(attributes, name)?,
                Step::Not => Value::from(!stack.pop()?.is_true()),
                Step::Binary(operator) => {
                    let right = stack.pop()?;
                    operator.apply(&stack.pop()?, &right)
                }
            };
            stack.push(value);
        }
        stack.pop()
    }
}

/// Why a text is not a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilterError {
    /// The text exceeds [`MAX_TEXT_BYTES`].
    TooLong,
    /// The text exceeds [`MAX_TOKENS`].
    TooManyTokens,
    /// A number, string, list, field or operator is malformed.
    InvalidToken {
        /// Where reading stopped.
        offset: usize,
    },
    /// A parenthesis has no partner.
    UnbalancedParentheses,
    /// The filter is empty, or an operator has too few operands.
    MissingOperand,
    /// No operator combines two operands.
    MissingOperator,
}

impl FilterError {
    /// The part of `text` that Redis quotes after `ERR syntax error in FILTER expression near: `.
    /// `None` if the filter exceeds a limit, since Redis has no such error.
    pub fn near(self, text: &[u8]) -> Option<&[u8]> {
        let start = match self {
            FilterError::TooLong | FilterError::TooManyTokens => return None,
            FilterError::InvalidToken { offset } if offset < text.len() => offset,
            _ => 0,
        };
        Some(before_nul(&text[start..]))
    }
}

impl fmt::Display for FilterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FilterError::TooLong => write!(f, "longer than {MAX_TEXT_BYTES} bytes"),
            FilterError::TooManyTokens => {
                write!(f, "more than {MAX_TOKENS} operands, operators and parentheses")
            }
            FilterError::InvalidToken { offset } => write!(f, "invalid syntax at byte {offset}"),
            FilterError::UnbalancedParentheses => f.write_str("unbalanced parentheses"),
            FilterError::MissingOperand => f.write_str("an operand is missing"),
            FilterError::MissingOperator => f.write_str("an operator is missing"),
        }
    }
}

impl std::error::Error for FilterError {}

fn before_nul(text: &[u8]) -> &[u8] {
    &text[..memchr::memchr(0, text).unwrap_or(text.len())]
}
