//! The structure of a query: operators, groups and attributes.
//!
//! ```text
//! query        = union [ "=>" "[" KNN ... "]" [ attributes ] ]
//! union        = intersection { "|" intersection }
//! intersection = unary { unary }
//! unary        = ( "-" | "~" ) unary | primary [ attributes ]
//! primary      = "(" union ")" | "*" | "@" field condition | ismissing | word | phrase
//! attributes   = "=>" "{" { "$" name ":" value [ ";" ] } "}"
//! ```
//!
//! In dialect 1, `-`, `~` and a text field's name extend to the end of their group.
//!
//! A function returns `None` for a part that has only stop words, which then has no effect.

use std::sync::Arc;

use super::scanner::{Scanner, unescape};
use super::{Clause, Proximity, Query, QueryOptions, VectorClause};
use crate::arguments::{integer, keyword, non_negative};
use crate::error::{Result, invalid, unsupported};
use crate::limits::{MAX_CLAUSES, MAX_LIST_ITEMS, MAX_NESTING, MAX_QUERY_BYTES};
use crate::schema::Definition;

/// Punctuation that separates words and has no other meaning between them.
const IGNORED_PUNCTUATION: &[u8] = b"!#&+,./<>?^`";

pub(super) struct Parser<'a> {
    pub scanner: Scanner<'a>,
    pub definition: &'a Definition,
    pub options: &'a QueryOptions<'a>,
    /// The fields in which words are searched at this point.
    pub scope: Arc<[usize]>,
    /// Whether this is the operand of a text field's name.
    pub in_field: bool,
    pub vectors: Vec<VectorClause>,
    pub has_words: bool,
    depth: usize,
    clause_count: usize,
    /// Length of the query and of the parameters that were copied into it.
    byte_count: usize,
}

pub(crate) fn parse(
    text: &[u8],
    definition: &Definition,
    options: &QueryOptions<'_>,
) -> Result<Query> {
    let mut parser = Parser {
        scanner: Scanner::new(text),
        definition,
        options,
        scope: options.text_fields.clone(),
        in_field: false,
        vectors: Vec::new(),
        has_words: false,
        depth: 0,
        clause_count: 0,
        byte_count: 0,
    };
    parser.count_bytes(text.len())?;
    parser.skip_separators();
    let filter = if parser.scanner.peek().is_some() { parser.union()? } else { None };
    let has_nearest = options.dialect > 1 && parser.scanner.accept("=>");
    let nearest = has_nearest.then(|| parser.nearest()).transpose()?;
    parser.scanner.skip_spaces();
    if parser.scanner.peek().is_some() {
        return Err(parser.scanner.error());
    }
    let Parser { has_words, vectors, .. } = parser;
    Ok(Query { filter: filter.unwrap_or(Clause::Nothing), has_words, vectors, nearest })
}

impl<'a> Parser<'a> {
    pub fn count_clause(&mut self) -> Result<()> {
        self.clause_count += 1;
        if self.clause_count > MAX_CLAUSES {
            return Err(invalid!("The query has more than {MAX_CLAUSES} clauses"));
        }
        Ok(())
    }

    pub fn count_bytes(&mut self, bytes: usize) -> Result<()> {
        self.byte_count += bytes;
        if self.byte_count > MAX_QUERY_BYTES {
            return Err(invalid!("The query is longer than {MAX_QUERY_BYTES} bytes"));
        }
        Ok(())
    }

    /// The value of the parameter that comes directly next, if one does.
    pub fn parameter(&mut self) -> Result<Option<&'a [u8]>> {
        if self.scanner.peek() != Some(b'$') {
            return Ok(None);
        }
        if self.options.dialect == 1 {
            return Err(invalid!("{}: parameters need DIALECT 2", self.scanner.error()));
        }
        self.scanner.advance(1);
        self.options.parameter(&self.scanner.word()?).map(Some)
    }

    /// A parameter, or a number or name as it is written.
    pub fn operand(&mut self) -> Result<Vec<u8>> {
        self.scanner.skip_spaces();
        if let Some(value) = self.parameter()? {
            self.count_bytes(value.len())?;
            return Ok(value.to_vec());
        }
        match self.scanner.take_while(|b| !b.is_ascii_whitespace() && !b"()[]{};,|".contains(&b)) {
            [] => Err(self.scanner.error()),
            text => Ok(unescape(text)),
        }
    }

    fn skip_separators(&mut self) {
        loop {
            self.scanner.take_while(|byte| byte <= b' ' || IGNORED_PUNCTUATION.contains(&byte));
            let is_apostrophe = self.scanner.peek() == Some(b'\'')
                && (self.options.dialect == 1 || self.scanner.follows_word());
            if !is_apostrophe {
                return;
            }
            self.scanner.advance(1);
        }
    }

    fn union(&mut self) -> Result<Option<Clause>> {
        let scope = self.scope.clone();
        let mut alternatives = Vec::from_iter(self.intersection()?);
        while self.scanner.accept("|") {
            alternatives.extend(self.intersection()?);
        }
        self.scope = scope;
        Ok(if alternatives.len() > 1 { Some(Clause::Or(alternatives)) } else { alternatives.pop() })
    }

    fn intersection(&mut self) -> Result<Option<Clause>> {
        let mut parts = Vec::new();
        loop {
            parts.extend(self.unary()?);
            self.skip_separators();
            if matches!(self.scanner.peek(), None | Some(b'|' | b')' | b'=')) {
                return Ok(self.all_of(parts));
            }
        }
    }

    pub fn all_of(&self, mut parts: Vec<Clause>) -> Option<Clause> {
        if parts.len() > 1 { Some(Clause::And(parts, self.options.proximity)) } else { parts.pop() }
    }

    /// Every recursion passes through here.
    pub fn unary(&mut self) -> Result<Option<Clause>> {
        if self.depth > MAX_NESTING {
            return Err(invalid!("The query is nested more than {MAX_NESTING} levels deep"));
        }
        self.depth += 1;
        self.skip_separators();
        let operator: Option<fn(Box<Clause>) -> Clause> = match self.scanner.peek() {
            Some(b'-') if self.scanner.number_len() == 0 => Some(Clause::Not),
            Some(b'~') => Some(Clause::Optional),
            _ => None,
        };
        let clause = if let Some(operator) = operator {
            self.scanner.advance(1);
            let operand = if self.options.dialect == 1 { self.union()? } else { self.unary()? };
            operand.map(|operand| operator(Box::new(operand)))
        } else {
            let clause = self.primary()?;
            self.with_attributes(clause)?
        };
        self.depth -= 1;
        Ok(clause)
    }

    fn primary(&mut self) -> Result<Option<Clause>> {
        if self.scanner.accept("(") {
            let group = self.union()?;
            self.scanner.expect(")")?;
            return Ok(group);
        }
        self.count_clause()?;
        if self.scanner.peek() == Some(b'@') {
            return self.condition();
        }
        if self.options.dialect > 1 && self.scanner.accept_adjacent("ismissing(") {
            return self.missing().map(Some);
        }
        self.text()
    }

    /// The names and values of the attributes that come next, if any do.
    pub fn attributes(&mut self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let mut attributes = Vec::new();
        let mut ahead = self.scanner;
        if !(ahead.accept("=>") && ahead.accept("{")) {
            return Ok(attributes);
        }
        self.scanner = ahead;
        while !self.scanner.accept("}") {
            if attributes.len() == MAX_LIST_ITEMS {
                return Err(invalid!("A clause has more than {MAX_LIST_ITEMS} attributes"));
            }
            self.scanner.expect("$")?;
            let name = self.scanner.word()?;
            self.scanner.expect(":")?;
            attributes.push((name, self.operand()?));
            self.scanner.accept(";");
        }
        Ok(attributes)
    }

    fn with_attributes(&mut self, mut clause: Option<Clause>) -> Result<Option<Clause>> {
        let mut weight = None;
        // A single word is always close to itself and in order.
        let mut unused = Proximity::default();
        for (name, value) in self.attributes()? {
            let proximity = match &mut clause {
                Some(Clause::And(_, proximity)) => proximity,
                _ => &mut unused,
            };
            match keyword(&name).as_str() {
                "WEIGHT" => weight = Some(non_negative(&value, "$weight")?),
                "SLOP" => proximity.slop = Some(integer(&value, "$slop", 0..=u32::MAX as usize)?),
                "INORDER" => {
                    proximity.in_order = match keyword(&value).as_str() {
                        "TRUE" | "1" => true,
                        "FALSE" | "0" => false,
                        _ => {
                            return Err(invalid!("Bad arguments for $inorder: expected a boolean"));
                        }
                    }
                }
                _ => match clause {
                    Some(Clause::VectorRange(at)) => self.set_range_attribute(at, &name, value)?,
                    _ => return Err(unsupported("Attribute", &name)),
                },
            }
        }
        Ok(match weight {
            Some(weight) => clause.map(|clause| Clause::Weighted(weight, Box::new(clause))),
            None => clause,
        })
    }
}
