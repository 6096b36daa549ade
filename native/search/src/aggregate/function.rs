//! The functions that expressions can call.

use std::borrow::Cow;

use super::expression::{boolean, number};
use crate::arguments::keyword;
use crate::error::{Result, unsupported};
use crate::results::Cell;
use crate::words::fold;

#[derive(Clone, Copy)]
pub(crate) enum Function {
    Exists,
    OfNumber(fn(f64) -> f64),
    OfText(fn(&[u8]) -> Cell),
    OfTwoTexts(fn(&[u8], &[u8]) -> Cell),
}

impl Function {
    pub fn named(name: &[u8]) -> Result<Function> {
        Ok(match keyword(name).as_str() {
            "EXISTS" => Function::Exists,
            "ABS" => Function::OfNumber(f64::abs),
            "CEIL" => Function::OfNumber(f64::ceil),
            "EXP" => Function::OfNumber(f64::exp),
            "FLOOR" => Function::OfNumber(f64::floor),
            "LOG" => Function::OfNumber(f64::ln),
            "LOG2" => Function::OfNumber(f64::log2),
            "SQRT" => Function::OfNumber(f64::sqrt),
            "LOWER" => Function::OfText(|text| Cell::Text(fold(text).into())),
            "UPPER" => Function::OfText(upper),
            "STRLEN" => Function::OfText(|text| Cell::Computed(text.len() as f64)),
            "STARTSWITH" => Function::OfTwoTexts(|text, prefix| boolean(text.starts_with(prefix))),
            "CONTAINS" => Function::OfTwoTexts(|text, part| {
                Cell::Computed(memchr::memmem::find_iter(text, part).count() as f64)
            }),
            _ => return Err(unsupported("Function", name)),
        })
    }

    pub fn arity(self) -> usize {
        if let Function::OfTwoTexts(_) = self { 2 } else { 1 }
    }

    /// There must be [`Function::arity`] arguments.
    pub fn call(self, arguments: &[Cow<'_, Cell>]) -> Result<Cell> {
        let first = &*arguments[0];
        Ok(match self {
            Function::Exists => boolean(!first.is_absent()),
            Function::OfNumber(_) if first.is_absent() => Cell::Null,
            Function::OfNumber(function) => Cell::Computed(function(number(first)?)),
            Function::OfText(function) => first.text().map_or(Cell::Null, |text| function(&text)),
            Function::OfTwoTexts(function) => {
                first.text().zip(arguments[1].text()).map_or(Cell::Null, |(a, b)| function(&a, &b))
            }
        })
    }
}

fn upper(text: &[u8]) -> Cell {
    Cell::Text(match str::from_utf8(text) {
        Ok(text) => text.to_uppercase().into_bytes().into(),
        Err(_) => text.to_ascii_uppercase().into(),
    })
}
