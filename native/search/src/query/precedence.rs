//! How far the operand of each operator extends, as in Redis.
//!
//! That depends on the dialect and on the kind of the next token. In dialect 2, for example,
//! `-a b` is `(-a) b`, but `-a b*` is `-(a b*)`.

/// What the expression that is being parsed is the operand of.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    /// The whole query, or parentheses.
    Group,
    And,
    Or,
    Not,
    Optional,
    /// `@field:` before text.
    Field,
}

/// The kind of the next token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Token {
    /// The end of the query or of a group, or the arrow of `KNN`.
    End,
    Bar,
    /// `=>{`
    Attributes,
    Minus,
    Tilde,
    Quote,
    Parenthesis,
    /// `@`, or `ismissing`.
    Condition,
    Word,
    Number,
    /// A prefix, a suffix, a fuzzy word, a wildcard pattern or a parameter.
    Pattern,
}

impl Operator {
    /// Whether its operand includes what begins with `next`.
    pub fn extends_over(self, next: Token, dialect: usize) -> bool {
        use Token::{Attributes, Bar, End, Minus, Number, Pattern, Quote, Tilde};
        match (self, dialect) {
            _ if next == End => false,
            (Operator::Group, _) => true,
            (Operator::Or, 1) => next == Attributes,
            (Operator::And | Operator::Field, 1) => matches!(next, Bar | Attributes),
            (Operator::Not, 1) => !matches!(next, Tilde | Quote | Minus),
            (Operator::Optional, 1) => next != Tilde,
            (Operator::Or, _) => next != Bar,
            (Operator::And, _) => next == Attributes,
            (Operator::Field, _) => matches!(next, Number | Pattern),
            (Operator::Not | Operator::Optional, _) => {
                matches!(next, Attributes | Number | Pattern)
            }
        }
    }
}
