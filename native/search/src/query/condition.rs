//! Conditions on a named field: `@f:word`, `@f:{tag}`, `@f:[1 2]`, `@f>=1` and `ismissing(@f)`.

use ferric_values::numbers::parse_f64;

use super::parse::Parser;
use super::precedence::Operator;
use super::text::empty_not_indexed;
use super::{Clause, Pattern};
use crate::error::{Result, excerpt, invalid};
use crate::geo::{Point, unit_meters};
use crate::scanner::unescape;
use crate::schema::FieldType;
use crate::shape::{Relation, Shape};
use crate::words::{fold, is_word_byte, with_other_sigma};

/// Operands between the brackets of a radius, which has the most.
const MAX_OPERANDS: usize = 4;

/// A field's name, and where it is in the query.
pub(super) struct FieldName {
    name: Vec<u8>,
    offset: usize,
}

impl FieldName {
    pub fn outside_query(name: &[u8]) -> FieldName {
        FieldName { name: name.to_vec(), offset: 0 }
    }
}

impl Parser<'_> {
    pub fn field_name(&mut self) -> Result<FieldName> {
        self.scanner.skip_spaces();
        let offset = self.scanner.offset();
        self.scanner.expect("@")?;
        Ok(FieldName { name: self.scanner.word()?, offset })
    }

    /// The position of an indexed field of the given type, or of any type.
    pub fn require(&self, field: &FieldName, kind: Option<&str>) -> Result<usize> {
        let (name, offset) = (|| excerpt(&field.name), field.offset);
        let found = self.definition.field_named(&field.name);
        let at =
            found.ok_or_else(|| invalid!("Unknown field at offset {offset} near {}", name()))?;
        match (&self.definition.fields[at], kind) {
            (found, Some(kind)) if found.kind.name() != kind => {
                Err(invalid!("Expected a {kind} field at offset {offset} near {}", name()))
            }
            (found, _) if !found.indexed => Err(invalid!("Field `{}` is NOINDEX", name())),
            _ => Ok(at),
        }
    }

    /// As in Redis, a condition matches nothing if its field is `NOINDEX`, and in dialect 1 if it
    /// does not fit the schema.
    pub fn resolve(&self, field: &FieldName, kind: &str) -> Result<Option<usize>> {
        let found = self.definition.field_named(&field.name);
        let is_unindexed = found.is_some_and(|at| !self.definition.fields[at].indexed);
        match self.require(field, Some(kind)) {
            Err(_) if is_unindexed || self.options.dialect == 1 => Ok(None),
            result => result.map(Some),
        }
    }

    /// Parses what begins with `@` or `ismissing(`.
    pub fn condition(&mut self) -> Result<Option<Clause>> {
        if self.in_field && self.options.dialect > 1 {
            return Err(self.scanner.error());
        }
        self.count_clause()?;
        if self.scanner.accept_adjacent("ismissing(") {
            return self.missing().map(Some);
        }
        let first = self.field_name()?;
        let mut others = Vec::new();
        while self.scanner.accept("|") {
            self.count_clause()?;
            self.scanner.skip_spaces();
            others.push(FieldName { offset: self.scanner.offset(), name: self.scanner.word()? });
        }
        if others.is_empty() && self.options.dialect > 1 && self.scanner.peek() != Some(b':') {
            return self.comparison(&first).map(Some);
        }
        self.scanner.expect(":")?;
        if others.is_empty() && self.scanner.accept("{") {
            return self.tags(&first).map(Some);
        }
        if others.is_empty() && self.scanner.accept("[") {
            return self.bracketed(&first).map(Some);
        }
        let (mut fields, mut outcome) = (Vec::new(), Ok(()));
        // Redis's own tutorial searches text in a field that does not exist.
        let exists = |name: &&FieldName| self.definition.field_named(&name.name).is_some();
        for name in std::iter::once(&first).chain(&others).filter(exists) {
            match self.resolve(name, "TEXT") {
                Ok(field) => fields.extend(field.filter(|it| self.scope.contains(it))),
                Err(error) => outcome = Err(error),
            }
        }
        fields.sort_unstable();
        fields.dedup();
        let outer = std::mem::replace(&mut self.scope, fields.into());
        let outer_in_field = std::mem::replace(&mut self.in_field, true);
        let clause = self.expression(Operator::Field)?;
        (self.scope, self.in_field) = (outer, outer_in_field);
        // As in Redis, a syntax error in the operand comes first.
        outcome.map(|()| clause)
    }

    /// Parses what follows `ismissing(`.
    fn missing(&mut self) -> Result<Clause> {
        let name = self.field_name()?;
        self.scanner.expect(")")?;
        let field = self.require(&name, None)?;
        if !self.definition.fields[field].index_missing {
            let name = excerpt(&name.name);
            return Err(invalid!(
                "'ismissing' requires field '{name}' to be defined with 'INDEXMISSING'"
            ));
        }
        Ok(Clause::Missing(field))
    }

    fn tags(&mut self, name: &FieldName) -> Result<Clause> {
        let at = self.resolve(name, "TAG")?;
        let field = at.map(|at| &self.definition.fields[at]);
        let keeps_case = field
            .is_some_and(|field| matches!(field.kind, FieldType::Tag { case_sensitive: true, .. }));
        let mut patterns = Vec::new();
        loop {
            let normalize = if keeps_case { <[u8]>::to_vec } else { fold };
            let pattern = self.tag(normalize, &mut patterns)?;
            let is_empty = matches!(&pattern, Pattern::Exact(tag) if tag.is_empty());
            if is_empty && field.is_some_and(|field| !field.index_empty) {
                return Err(empty_not_indexed());
            }
            if let (Pattern::Exact(tag), false) = (&pattern, keeps_case) {
                patterns.extend(with_other_sigma(tag).map(Pattern::Exact));
            }
            patterns.push(pattern);
            if !self.scanner.accept("|") {
                self.scanner.expect("}")?;
                return Ok(at.map_or(Clause::Nothing, |at| Clause::Tags(at, patterns)));
            }
        }
    }

    /// Redis removes the escapes from a parameter. So that every tag finds itself, one that has
    /// any is also added to `alternatives` as it is.
    fn tag(
        &mut self,
        normalize: fn(&[u8]) -> Vec<u8>,
        alternatives: &mut Vec<Pattern>,
    ) -> Result<Pattern> {
        self.scanner.skip_spaces();
        if let Some(glob) = self.wildcard()? {
            return Ok(Pattern::Wildcard(normalize(&glob)));
        }
        let star_before = self.scanner.accept_adjacent("*");
        let tag = if let Some(value) = self.parameter()? {
            self.count_bytes(value.len())?;
            let tag = unescape(value);
            if tag != value {
                let star_after = self.scanner.peek() == Some(b'*');
                alternatives.push(Pattern::affixed(star_before, normalize(value), star_after));
            }
            tag
        } else if self.options.dialect > 1 && matches!(self.scanner.peek(), Some(b'"' | b'\'')) {
            unescape(self.scanner.quoted()?)
        } else {
            match without_trailing_spaces(self.scanner.until(b"|{}*")?) {
                [] => return Err(self.scanner.error()),
                text => unescape(&with_single_spaces(text)),
            }
        };
        Ok(Pattern::affixed(star_before, normalize(&tag), self.scanner.accept_adjacent("*")))
    }

    /// Parses what follows `[`: a numeric range, a radius, a shape or a vector range.
    fn bracketed(&mut self, name: &FieldName) -> Result<Clause> {
        if self.options.dialect > 1 && self.scanner.accept_keyword("VECTOR_RANGE") {
            return self.vector_range(name);
        }
        let mut ahead = self.scanner;
        ahead.skip_spaces();
        if let Some(relation) = Relation::named(ahead.take_while(is_word_byte)) {
            self.scanner = ahead;
            return self.shape(name, relation);
        }
        let start = self.scanner;
        let mut operands = Vec::new();
        while !self.scanner.accept("]") && operands.len() <= MAX_OPERANDS {
            let is_open = self.scanner.accept("(");
            let at = self.scanner;
            let value = self.signed_value()?;
            let is_written = !at.rest.trim_ascii_start().starts_with(b"$");
            if is_written && operands.len() < 2 && parse_f64(&value).is_none() {
                return Err(at.error());
            }
            operands.push((is_open, value));
            self.scanner.accept(",");
        }
        let (min, max) = match operands.as_slice() {
            [(false, value)] => (number(value)?, number(value)?),
            [(open_min, min), (open_max, max)] => {
                (bound(min, *open_min, true)?, bound(max, *open_max, false)?)
            }
            [(false, longitude), (false, latitude), (false, distance), (false, unit)] => {
                return radius(self.resolve(name, "GEO")?, [longitude, latitude, distance, unit]);
            }
            _ => return Err(start.error()),
        };
        Ok(self.resolve(name, "NUMERIC")?.map_or(Clause::Nothing, |field| range(field, min, max)))
    }

    /// Parses the parameter with the shape, and the closing bracket.
    fn shape(&mut self, name: &FieldName, relation: Relation) -> Result<Clause> {
        self.scanner.skip_spaces();
        let text = self.parameter()?.ok_or_else(|| self.scanner.error())?;
        self.count_bytes(text.len())?;
        self.scanner.expect("]")?;
        let found =
            self.resolve(name, "GEOSHAPE")?.map(|at| (at, &self.definition.fields[at].kind));
        let Some((field, &FieldType::Shape(coordinates))) = found else {
            return Ok(Clause::Nothing);
        };
        let shape = Shape::parse(text, coordinates)
            .map_err(|cause| invalid!("Error querying geoshape index: {cause}"))?;
        // Each point takes memory, also one that was added to follow the sphere.
        self.count_bytes(shape.point_count())?;
        Ok(Clause::Shape { field, relation, placements: shape.placements(coordinates) })
    }

    fn comparison(&mut self, name: &FieldName) -> Result<Clause> {
        let operators = ["==", "!=", ">=", "<=", ">", "<"];
        let operator = operators.into_iter().find(|operator| self.scanner.accept(operator));
        let operator = operator.ok_or_else(|| self.scanner.error())?;
        let (field, value) = (self.require(name, Some("NUMERIC"))?, self.signed_value()?);
        let exact = number(&value)?;
        Ok(match operator {
            "==" => range(field, exact, exact),
            "!=" => Clause::Not(Box::new(range(field, exact, exact))),
            ">=" | ">" => range(field, bound(&value, operator == ">", true)?, f64::INFINITY),
            _ => range(field, f64::NEG_INFINITY, bound(&value, operator == "<", false)?),
        })
    }

    /// An operand, which may be a parameter with a sign before it.
    fn signed_value(&mut self) -> Result<Vec<u8>> {
        self.scanner.skip_spaces();
        let [sign @ (b'-' | b'+'), b'$', ..] = *self.scanner.rest else { return self.value() };
        self.scanner.advance(1);
        let value = number(&self.value()?)?;
        Ok(if sign == b'-' { -value } else { value }.to_string().into_bytes())
    }
}

fn number(text: &[u8]) -> Result<f64> {
    parse_f64(text).ok_or_else(|| invalid!("Syntax error: `{}` is not a number", excerpt(text)))
}

pub(super) fn radius(field: Option<usize>, operands: [&[u8]; 4]) -> Result<Clause> {
    let [longitude, latitude, distance, unit] = operands;
    let center = Point::new(number(longitude)?, number(latitude)?);
    let center = center.ok_or_else(|| invalid!("Invalid GeoFilter lat/lon"))?;
    let unit = unit_meters(unit).ok_or_else(|| invalid!("Invalid GeoFilter unit"))?;
    let meters = number(distance)? * unit;
    if meters < 0.0 {
        return Err(invalid!("Invalid GeoFilter radius"));
    }
    Ok(field.map_or(Clause::Nothing, |field| Clause::Radius { field, center, meters }))
}

/// The last number inside a bound. NaN if an open bound at infinity leaves none.
pub(super) fn bound(written: &[u8], open: bool, is_lower: bool) -> Result<f64> {
    // A parameter or an option carries the parenthesis itself.
    let (text, open) = written.strip_prefix(b"(").map_or((written, open), |rest| (rest, true));
    let (side, inward): (_, fn(f64) -> f64) =
        if is_lower { ("lower", f64::next_up) } else { ("upper", f64::next_down) };
    let value = parse_f64(text).ok_or_else(|| invalid!("Bad {side} range: {}", excerpt(text)))?;
    Ok(match open {
        false => value,
        true if inward(value) == value => f64::NAN,
        true => inward(value),
    })
}

pub(super) fn range(field: usize, min: f64, max: f64) -> Clause {
    if min <= max { Clause::Range { field, min, max } } else { Clause::Nothing }
}

/// Keeps a trailing space that is escaped.
fn without_trailing_spaces(text: &[u8]) -> &[u8] {
    let trimmed = text.trim_ascii_end();
    let backslashes = trimmed.iter().rev().take_while(|byte| **byte == b'\\').count();
    &text[..text.len().min(trimmed.len() + backslashes % 2)]
}

/// Redis reads a tag as words, and joins them with single spaces. Escaped spaces are kept.
fn with_single_spaces(text: &[u8]) -> Vec<u8> {
    let (mut joined, mut is_escaped, mut follows_space) = (Vec::new(), false, false);
    for byte in text {
        let is_space = byte.is_ascii_whitespace() && !is_escaped;
        if !(is_space && follows_space) {
            joined.push(if is_space { b' ' } else { *byte });
        }
        (is_escaped, follows_space) = (*byte == b'\\' && !is_escaped, is_space);
    }
    joined
}
