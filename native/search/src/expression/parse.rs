//! The syntax of expressions, parsed by precedence climbing.

use std::cmp::Ordering;

use ferric_values::numbers::parse_f64;

use super::function::Function;
use super::{ColumnLookup, Expression, Operator, ParameterLookup};
use crate::error::{Result, excerpt, invalid};
use crate::limits::{MAX_EXPRESSION_BYTES, MAX_EXPRESSION_TERMS, MAX_NESTING};
use crate::row::Cell;
use crate::scanner::{Scanner, unescape};

/// The precedence of `^`, which alone groups to the right and binds tighter than a sign.
const POWER: u8 = 6;

/// Symbols with their precedence. A symbol comes before those that are a prefix of it.
const OPERATORS: &[(&str, u8, Operator)] = &[
    ("||", 1, Operator::Or),
    ("&&", 2, Operator::And),
    ("==", 3, Operator::Compare(|order| order == Some(Ordering::Equal))),
    ("!=", 3, Operator::Compare(|order| order != Some(Ordering::Equal))),
    ("<=", 3, Operator::Compare(|order| order.is_some_and(Ordering::is_le))),
    (">=", 3, Operator::Compare(|order| order.is_some_and(Ordering::is_ge))),
    ("<", 3, Operator::Compare(|order| order.is_some_and(Ordering::is_lt))),
    (">", 3, Operator::Compare(|order| order.is_some_and(Ordering::is_gt))),
    ("+", 4, Operator::Arithmetic(|a, b| a + b)),
    ("-", 4, SUBTRACT),
    ("*", 5, Operator::Arithmetic(|a, b| a * b)),
    ("/", 5, Operator::Arithmetic(|a, b| a / b)),
    ("%", 5, Operator::Arithmetic(|a, b| a % b)),
    ("^", POWER, Operator::Arithmetic(f64::powf)),
];

const SUBTRACT: Operator = Operator::Arithmetic(|a, b| a - b);

struct Parser<'a, 'p, 'c> {
    scanner: Scanner<'a>,
    parameter: ParameterLookup<'p>,
    column: ColumnLookup<'c>,
    term_count: usize,
    /// Length of the expression and of the parameters that were copied into it.
    byte_count: usize,
}

impl Expression {
    pub fn parse(
        text: &[u8],
        parameter: ParameterLookup<'_>,
        column: ColumnLookup<'_>,
    ) -> Result<Expression> {
        let scanner = Scanner::new(text);
        let mut parser = Parser { scanner, parameter, column, term_count: 0, byte_count: 0 };
        parser.count_bytes(text.len())?;
        let expression = parser.binary(0, 0)?;
        parser.scanner.skip_spaces();
        if parser.scanner.peek().is_some() { Err(parser.scanner.error()) } else { Ok(expression) }
    }
}

impl Parser<'_, '_, '_> {
    fn count_bytes(&mut self, bytes: usize) -> Result<()> {
        self.byte_count += bytes;
        if self.byte_count > MAX_EXPRESSION_BYTES {
            return Err(invalid!("The expression is longer than {MAX_EXPRESSION_BYTES} bytes"));
        }
        Ok(())
    }

    /// Parses operands joined by operators of at least `min_precedence`.
    fn binary(&mut self, min_precedence: u8, depth: usize) -> Result<Expression> {
        let (first, mut rest) = (self.operand(depth)?, Vec::new());
        while let Some((_, precedence, operator)) =
            (OPERATORS.iter()).find(|(symbol, precedence, _)| {
                *precedence >= min_precedence && self.scanner.accept(symbol)
            })
        {
            rest.push((*operator, self.binary(POWER.min(precedence + 1), depth + 1)?));
        }
        Ok(if rest.is_empty() { first } else { Expression::Chain(Box::new(first), rest) })
    }

    fn operand(&mut self, depth: usize) -> Result<Expression> {
        self.term_count += 1;
        if self.term_count > MAX_EXPRESSION_TERMS {
            return Err(invalid!("The expression has more than {MAX_EXPRESSION_TERMS} terms"));
        }
        if depth > MAX_NESTING {
            return Err(invalid!("The expression is nested more than {MAX_NESTING} levels deep"));
        }
        Ok(if self.scanner.accept("(") {
            let inner = self.binary(0, depth + 1)?;
            self.scanner.expect(")")?;
            inner
        } else if self.scanner.accept("!") {
            Expression::Not(Box::new(self.operand(depth + 1)?))
        } else if self.scanner.accept("-") {
            let zero = Expression::Constant(Cell::Computed(0.0));
            Expression::Chain(Box::new(zero), vec![(SUBTRACT, self.binary(POWER, depth + 1)?)])
        } else if self.scanner.accept("@") {
            Expression::Column((self.column)(&self.scanner.word()?)?)
        } else if self.scanner.accept("$") {
            let value = (self.parameter)(&self.scanner.word()?)?;
            self.count_bytes(value.len())?;
            Expression::Constant(Cell::Text(value.into()))
        } else if let Some(b'"' | b'\'') = self.scanner.peek() {
            Expression::Constant(Cell::Text(unescape(self.scanner.quoted()?).into()))
        } else if let len @ 1.. = self.scanner.number_len() {
            let number = parse_f64(self.scanner.advance(len));
            Expression::Constant(Cell::Computed(number.ok_or_else(|| self.scanner.error())?))
        } else if self.scanner.accept_keyword("inf") {
            Expression::Constant(Cell::Computed(f64::INFINITY))
        } else if self.scanner.accept_keyword("null") {
            Expression::Constant(Cell::Null)
        } else {
            self.call(depth)?
        })
    }

    fn call(&mut self, depth: usize) -> Result<Expression> {
        let name = self.scanner.word()?;
        if !self.scanner.accept("(") {
            return Err(invalid!("Unknown symbol `{}`: a property needs `@`", excerpt(&name)));
        }
        let (function, arity) = Function::named(&name)?;
        let mut arguments = Vec::new();
        while !self.scanner.accept(")") {
            if !arguments.is_empty() {
                self.scanner.expect(",")?;
            }
            arguments.push(self.binary(0, depth + 1)?);
        }
        if !arity.contains(&arguments.len()) {
            return Err(invalid!("Invalid arguments for function '{}'", excerpt(&name)));
        }
        Ok(Expression::Call(function, arguments))
    }
}
