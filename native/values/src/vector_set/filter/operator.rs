//! The operators with two operands.

use super::value::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

impl Operator {
    /// A higher one binds tighter. Unlike in JavaScript, all comparisons share one level.
    pub(super) fn precedence(self) -> u8 {
        use Operator::*;
        match self {
            Or => 0,
            And => 1,
            Equal | NotEqual | Less | LessOrEqual | Greater | GreaterOrEqual | In => 2,
            Add | Subtract => 3,
            Multiply | Divide | Remainder => 4,
            Power => 5,
        }
    }

    /// Ordering and arithmetic work on numbers only, so `"a" < "b"` compares 0 with 0.
    pub(super) fn apply(self, left: &Value<'_>, right: &Value<'_>) -> Value<'static> {
        match self {
            Operator::Or => (left.is_true() || right.is_true()).into(),
            Operator::And => (left.is_true() && right.is_true()).into(),
            Operator::Equal => left.equals(right).into(),
            Operator::NotEqual => (!left.equals(right)).into(),
            Operator::Less => (left.number() < right.number()).into(),
            Operator::LessOrEqual => (left.number() <= right.number()).into(),
            Operator::Greater => (left.number() > right.number()).into(),
            Operator::GreaterOrEqual => (left.number() >= right.number()).into(),
            Operator::In => right.contains(left).into(),
            Operator::Add => Value::Number(left.number() + right.number()),
            Operator::Subtract => Value::Number(left.number() - right.number()),
            Operator::Multiply => Value::Number(left.number() * right.number()),
            Operator::Divide => Value::Number(left.number() / right.number()),
            Operator::Remainder => Value::Number(left.number() % right.number()),
            Operator::Power => Value::Number(left.number().powf(right.number())),
        }
    }
}
