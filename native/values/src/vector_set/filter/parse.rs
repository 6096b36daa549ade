//! Turns the text of a filter into a program in postfix order.

use super::operator::Operator::{self, *};
use super::value::{Literal, MAX_NUMBER_BYTES, skip_spaces, split_quoted, split_while};
use super::{FilterError, MAX_TOKENS, Step};
use crate::numbers::parse_strtod;

enum Token {
    Operand(Step),
    Symbol(Symbol),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Symbol {
    Open,
    Close,
    Not,
    Binary(Operator),
}

/// A spelling precedes those that are its prefixes. A word needs no space after it, as in `not0`.
const SPELLINGS: [(&str, Symbol); 21] = [
    ("(", Symbol::Open),
    (")", Symbol::Close),
    ("or", Symbol::Binary(Or)),
    ("||", Symbol::Binary(Or)),
    ("and", Symbol::Binary(And)),
    ("&&", Symbol::Binary(And)),
    ("==", Symbol::Binary(Equal)),
    ("!=", Symbol::Binary(NotEqual)),
    ("<=", Symbol::Binary(LessOrEqual)),
    ("<", Symbol::Binary(Less)),
    (">=", Symbol::Binary(GreaterOrEqual)),
    (">", Symbol::Binary(Greater)),
    ("in", Symbol::Binary(In)),
    ("+", Symbol::Binary(Add)),
    ("-", Symbol::Binary(Subtract)),
    ("**", Symbol::Binary(Power)),
    ("*", Symbol::Binary(Multiply)),
    ("/", Symbol::Binary(Divide)),
    ("%", Symbol::Binary(Remainder)),
    ("not", Symbol::Not),
    ("!", Symbol::Not),
];

/// Orders the tokens by precedence. Like Redis, it checks only that each operator finds its
/// operands, and not where they stand: `1 2 +` is valid.
pub(super) fn compile(text: &[u8]) -> Result<Vec<Step>, FilterError> {
    let mut program = Program::default();
    let mut waiting = Vec::new();
    for token in tokens(text)? {
        match token {
            Token::Operand(step) => program.push(step)?,
            Token::Symbol(Symbol::Open) => waiting.push(Symbol::Open),
            Token::Symbol(Symbol::Close) => loop {
                match waiting.pop().ok_or(FilterError::UnbalancedParentheses)? {
                    Symbol::Open => break,
                    symbol => program.push_symbol(symbol)?,
                }
            },
            Token::Symbol(next) => {
                while let Some(symbol) = waiting.pop_if(|earlier| runs_before(*earlier, next)) {
                    program.push_symbol(symbol)?;
                }
                waiting.push(next);
            }
        }
    }
    waiting.into_iter().rev().try_for_each(|symbol| program.push_symbol(symbol))?;
    match program.values {
        0 => Err(FilterError::MissingOperand),
        1 => Ok(program.steps),
        _ => Err(FilterError::MissingOperator),
    }
}

/// `not` binds tightest, and runs even before a following `not`, so `!!1` lacks an operand.
fn runs_before(earlier: Symbol, next: Symbol) -> bool {
    match (earlier, next) {
        (Symbol::Not, _) => true,
        (Symbol::Binary(Power), Symbol::Binary(Power)) => false,
        (Symbol::Binary(left), Symbol::Binary(right)) => left.precedence() >= right.precedence(),
        _ => false,
    }
}

#[derive(Default)]
struct Program {
    steps: Vec<Step>,
    /// How many values the steps leave on the stack.
    values: usize,
}

impl Program {
    fn push(&mut self, step: Step) -> Result<(), FilterError> {
        let operands = match step {
            Step::Literal(_) | Step::Field(_) => 0,
            Step::Not => 1,
            Step::Binary(_) => 2,
        };
        self.values = self.values.checked_sub(operands).ok_or(FilterError::MissingOperand)? + 1;
        self.steps.push(step);
        Ok(())
    }

    fn push_symbol(&mut self, symbol: Symbol) -> Result<(), FilterError> {
        match symbol {
            Symbol::Open | Symbol::Close => Err(FilterError::UnbalancedParentheses),
            Symbol::Not => self.push(Step::Not),
            Symbol::Binary(operator) => self.push(Step::Binary(operator)),
        }
    }
}

fn tokens(text: &[u8]) -> Result<Vec<Token>, FilterError> {
    let mut reader = Reader { rest: skip_spaces(text) };
    let mut tokens = Vec::new();
    while !reader.rest.is_empty() {
        if tokens.len() == MAX_TOKENS {
            return Err(FilterError::TooManyTokens);
        }
        let after_operand =
            matches!(tokens.last(), Some(Token::Operand(_) | Token::Symbol(Symbol::Close)));
        let Some(token) = reader.token(after_operand) else {
            return Err(FilterError::InvalidToken { offset: text.len() - reader.rest.len() });
        };
        tokens.push(token);
        reader.rest = skip_spaces(reader.rest);
    }
    Ok(tokens)
}

/// After a failure, `rest` is what Redis quotes in its error.
struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn token(&mut self, after_operand: bool) -> Option<Token> {
        let literal = match self.rest {
            [b'0'..=b'9', ..] => self.number()?,
            // A minus is a sign or a subtraction. There is no negation.
            [b'-', b'0'..=b'9', ..] if !after_operand => self.number()?,
            [quote @ (b'"' | b'\''), ..] => self.text(*quote)?,
            [b'[', ..] => self.list()?,
            [b'.', name @ ..] if name.first().is_none_or(|&byte| in_name(byte)) => {
                self.rest = name;
                return Some(Token::Operand(Step::Field(self.take_while(in_name).into())));
            }
            // So `null == 1` is valid, and `null==1` and `(null)` are not.
            [b'n', b'u', b'l', b'l', rest @ ..] if !rest.first().is_some_and(|&b| in_symbol(b)) => {
                self.rest = rest;
                Literal::Null
            }
            _ => return self.symbol().map(Token::Symbol),
        };
        Some(Token::Operand(Step::Literal(literal)))
    }

    fn symbol(&mut self) -> Option<Symbol> {
        for (spelling, symbol) in SPELLINGS {
            if let Some(rest) = self.rest.strip_prefix(spelling.as_bytes()) {
                self.rest = rest;
                return Some(symbol);
            }
        }
        self.take_while(in_symbol);
        None
    }

    /// An exponent cannot have a sign.
    fn number(&mut self) -> Option<Literal> {
        let text = &self.rest[..self.rest.len().min(MAX_NUMBER_BYTES)];
        let sign = usize::from(text.starts_with(b"-"));
        let in_number = |byte| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E');
        let (number, rest) =
            self.rest.split_at(sign + split_while(&text[sign..], in_number).0.len());
        self.rest = rest;
        parse_strtod(number).map(Literal::Number)
    }

    /// A backslash keeps a quote from ending the text, but stays in it.
    fn text(&mut self, quote: u8) -> Option<Literal> {
        let (text, rest) = split_quoted(&std::mem::take(&mut self.rest)[1..], quote)?;
        self.rest = rest;
        Some(Literal::Text(text.into()))
    }

    fn list(&mut self) -> Option<Literal> {
        let mut items = Vec::new();
        loop {
            // Skips the opening bracket or a comma.
            self.rest = skip_spaces(&self.rest[1..]);
            match *self.rest.first()? {
                b']' => break,
                b'0'..=b'9' | b'-' => items.push(self.number()?),
                quote @ (b'"' | b'\'') => items.push(self.text(quote)?),
                _ => return None,
            }
            self.rest = skip_spaces(self.rest);
            match self.rest.first()? {
                b']' => break,
                b',' => {}
                _ => return None,
            }
        }
        self.rest = &self.rest[1..];
        Some(Literal::List(items.into()))
    }

    fn take_while(&mut self, accept: fn(u8) -> bool) -> &'a [u8] {
        let (taken, rest) = split_while(self.rest, accept);
        self.rest = rest;
        taken
    }
}

/// A hyphen belongs to the name, so `.a-1` is one field.
fn in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')
}

fn in_symbol(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || b"+-*/%!()<>=|&".contains(&byte)
}
