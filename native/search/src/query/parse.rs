//! The structure of a query: operators, groups and attributes.
//!
//! ```text
//! query      = expression [ "=>" "[" KNN ... "]" [ attributes ] ]
//! expression = operand { operand | "|" operand | attributes }
//! operand    = ( "-" | "~" | "@" fields ":" ) expression | "(" expression ")" | condition | text
//! attributes = "=>" "{" { "$" name ":" value [ ";" ] } "}"
//! ```
//!
//! The grammar is ambiguous, and [`Operator::extends_over`] decides where an expression ends.
//!
//! A function returns `None` for a part that has only stop words, which then has no effect.

use std::sync::Arc;

use super::precedence::{Operator, Token};
use super::{Clause, Pattern, Proximity, Query, QueryOptions, VectorClause};
use crate::arguments::{integer, keyword, non_negative};
use crate::error::{Result, invalid, unsupported};
use crate::limits::{MAX_CLAUSES, MAX_LIST_ITEMS, MAX_QUERY_BYTES, MAX_QUERY_NESTING};
use crate::scanner::{Scanner, unescape};
use crate::schema::Definition;
use crate::words::{operand_len, space_len};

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
    pub searched_field_count: usize,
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
        searched_field_count: 0,
        depth: 0,
        clause_count: 0,
        byte_count: 0,
    };
    parser.count_bytes(text.len())?;
    parser.skip_separators();
    let is_empty = parser.scanner.peek().is_none();
    let filter = if is_empty { None } else { parser.expression(Operator::Group)? };
    let has_nearest = options.dialect > 1 && parser.scanner.accept("=>");
    let nearest = has_nearest.then(|| parser.nearest()).transpose()?;
    parser.scanner.skip_spaces();
    if parser.scanner.peek().is_some() {
        return Err(parser.scanner.error());
    }
    // As in Redis, a filter of only stop words does not restrict the nearest vectors.
    let mut filter = filter.unwrap_or(if has_nearest { Clause::All } else { Clause::Nothing });
    if nearest.is_some() {
        remove_stems(&mut filter);
    }
    if !options.restrictions.is_empty() {
        let restrictions = options.restrictions.iter().map(|it| parser.restriction(it));
        let parts = std::iter::once(Ok(filter)).chain(restrictions).collect::<Result<_>>()?;
        filter = Clause::And(parts, Proximity::default());
    }
    let Parser { has_words, searched_field_count, vectors, .. } = parser;
    Ok(Query {
        filter,
        has_words,
        searched_field_count,
        vectors,
        nearest,
        language: options.language,
    })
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
    pub fn value(&mut self) -> Result<Vec<u8>> {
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
            let is_ignored = match self.scanner.rest {
                [b'\'', ..] => self.options.dialect == 1 || self.scanner.follows_word(),
                [b'=', rest @ ..] => !rest.starts_with(b">"),
                _ => false,
            };
            let Some(len) = is_ignored.then_some(1).or(space_len(self.scanner.rest)) else {
                return;
            };
            self.scanner.advance(len);
        }
    }

    /// Skips separators, and tells what follows them.
    pub fn next_token(&mut self) -> Token {
        self.skip_separators();
        let (mut ahead, number_len) = (self.scanner, self.scanner.number_len());
        match self.scanner.rest {
            [] | [b')', ..] => return Token::End,
            [b'=', ..] if ahead.accept("=>") && ahead.accept("{") => return Token::Attributes,
            [b'=', ..] => return Token::End,
            [b'|', ..] => return Token::Bar,
            [b'-', ..] if number_len == 0 => return Token::Minus,
            [b'~', ..] => return Token::Tilde,
            [b'"' | b'\'', ..] => return Token::Quote,
            [b'(', ..] => return Token::Parenthesis,
            [b'@', ..] => return Token::Condition,
            [b'*' | b'%' | b'$', ..] => return Token::Pattern,
            [b'w', b'\'', ..] if self.options.dialect > 1 => return Token::Pattern,
            rest if self.options.dialect > 1 && rest.starts_with(b"ismissing(") => {
                return Token::Condition;
            }
            _ => (),
        }
        let word_len = operand_len(self.scanner.rest);
        match self.scanner.rest.get(word_len.max(number_len)) {
            Some(b'*') => Token::Pattern,
            _ if number_len > 0 && number_len >= word_len => Token::Number,
            _ => Token::Word,
        }
    }

    /// Parses the operand of `operator`.
    pub fn expression(&mut self, operator: Operator) -> Result<Option<Clause>> {
        let mut left = self.operand()?;
        loop {
            let next = self.next_token();
            if !operator.extends_over(next, self.options.dialect) {
                return Ok(left);
            }
            left = match next {
                Token::Attributes => self.with_attributes(left)?,
                Token::Bar => {
                    self.scanner.advance(1);
                    either(left, self.expression(Operator::Or)?)
                }
                _ => {
                    let right = self.expression(Operator::And)?;
                    self.both(left, right)
                }
            };
        }
    }

    /// Extends an intersection instead of nesting it, so a long list stays one level deep.
    pub fn both(&self, left: Option<Clause>, right: Option<Clause>) -> Option<Clause> {
        let proximity = self.options.proximity;
        match (left, right) {
            (Some(Clause::And(mut parts, own)), Some(right))
                if Proximity { joined: 0, ..own } == proximity =>
            {
                parts.push(right);
                Some(Clause::And(parts, own))
            }
            (Some(left), Some(right)) => Some(Clause::And(vec![left, right], proximity)),
            (left, right) => left.or(right),
        }
    }

    /// Every unbounded recursion passes through here.
    fn operand(&mut self) -> Result<Option<Clause>> {
        if self.depth > MAX_QUERY_NESTING {
            return Err(invalid!("The query is nested more than {MAX_QUERY_NESTING} levels deep"));
        }
        self.depth += 1;
        let clause = match self.next_token() {
            Token::Minus => self.unstemmed(Operator::Not)?.map(Clause::Not),
            Token::Tilde => self.unstemmed(Operator::Optional)?.map(Clause::Optional),
            Token::Parenthesis => {
                self.scanner.advance(1);
                let group = self.expression(Operator::Group)?;
                self.scanner.expect(")")?;
                group
            }
            Token::Condition => self.condition()?,
            token @ (Token::Word | Token::Number) if self.options.dialect == 1 => {
                self.word_list(token)?
            }
            _ => self.text()?,
        };
        self.depth -= 1;
        Ok(clause)
    }

    /// Parses `-` or `~` with its operand.
    fn unstemmed(&mut self, operator: Operator) -> Result<Option<Box<Clause>>> {
        self.scanner.advance(1);
        let mut operand = self.expression(operator)?;
        operand.iter_mut().for_each(remove_stems);
        Ok(operand.map(Box::new))
    }

    /// Whether this is the query's outermost operand.
    pub fn is_outermost(&self) -> bool {
        self.depth == 1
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
            attributes.push((name, self.value()?));
            self.scanner.accept(";");
        }
        Ok(attributes)
    }

    fn with_attributes(&mut self, mut clause: Option<Clause>) -> Result<Option<Clause>> {
        let mut weight = None;
        if let Some(Clause::Weighted(earlier, inner)) = clause {
            (weight, clause) = (Some(earlier), Some(*inner));
        }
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

/// As in Redis, a word stands only for itself after `-` or `~`, and in the filter of `KNN`.
fn remove_stems(clause: &mut Clause) {
    match clause {
        Clause::And(parts, _) | Clause::Or(parts) => parts.iter_mut().for_each(remove_stems),
        Clause::Weighted(_, inner) => remove_stems(inner),
        Clause::Word(_, pattern) => {
            if let Some(word) = pattern.word() {
                *pattern = Pattern::Exact(word.to_vec());
            }
        }
        _ => (),
    }
}

fn either(left: Option<Clause>, right: Option<Clause>) -> Option<Clause> {
    match (left, right) {
        (Some(Clause::Or(mut alternatives)), Some(right)) => {
            alternatives.push(right);
            Some(Clause::Or(alternatives))
        }
        (Some(left), Some(right)) => Some(Clause::Or(vec![left, right])),
        (left, right) => left.or(right),
    }
}
