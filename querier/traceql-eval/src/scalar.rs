//! The values of expressions: comparison, arithmetic and conversion.

use std::cmp::Ordering;

use opentelemetry_proto::tonic::common::v1::AnyValue;
use sextant_tables::attributes::Value;
use sextant_traceql::{ArithmeticOp, ComparisonOp, Number};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scalar<'a> {
    Nil,
    Bool(bool),
    Int(i64),
    Float(f64),
    Duration(i64),
    String(&'a str),
    /// A trace or span id, which behaves like its hexadecimal text.
    Id(&'a [u8]),
    /// A span kind or a status.
    Keyword(&'a str),
    /// An encoded array, map or byte string.
    Other(&'a [u8]),
}

impl<'a> From<Value<'a>> for Scalar<'a> {
    #[inline]
    fn from(value: Value<'a>) -> Self {
        match value {
            Value::String(text) => Self::String(text),
            Value::Int(n) => Self::Int(n),
            Value::Double(n) => Self::Float(n),
            Value::Bool(value) => Self::Bool(value),
            Value::Other([]) => Self::Nil,
            Value::Other(encoded) => Self::Other(encoded),
        }
    }
}

impl From<Number> for Scalar<'_> {
    fn from(number: Number) -> Self {
        match number {
            Number::Int(n) => Self::Int(n),
            Number::Float(n) => Self::Float(n),
            Number::Duration(n) => Self::Duration(n),
        }
    }
}

/// Exact, although an `f64` cannot hold every integer.
fn compare_int_to_float(int: i64, float: f64) -> Option<Ordering> {
    Some((int as f64).partial_cmp(&float)?.then_with(|| i128::from(int).cmp(&(float as i128))))
}

pub(crate) fn holds(op: ComparisonOp, order: Option<Ordering>) -> bool {
    match op {
        ComparisonOp::Equal => order.is_some_and(Ordering::is_eq),
        ComparisonOp::NotEqual => order.is_none_or(Ordering::is_ne),
        ComparisonOp::Less => order.is_some_and(Ordering::is_lt),
        ComparisonOp::LessOrEqual => order.is_some_and(Ordering::is_le),
        ComparisonOp::Greater => order.is_some_and(Ordering::is_gt),
        ComparisonOp::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
    }
}

impl<'a> Scalar<'a> {
    pub(crate) fn elements(self) -> Option<impl Iterator<Item = Scalar<'a>>> {
        let Self::Other(encoded) = self else { return None };
        Some(Value::Other(encoded).elements()?.map(Self::from))
    }

    /// Applies a test that yields `None` for values of an unrelated type. An array passes if any element does; if `negated`,
    /// the test is the opposite of one that no element may pass.
    #[inline]
    pub(crate) fn test(self, negated: bool, test: impl Fn(Self) -> Option<bool>) -> bool {
        let Some(elements) = self.elements() else { return test(self) == Some(true) };
        let mut results = elements.map(test).peekable();
        if !negated {
            return results.any(|result| result == Some(true));
        }
        let is_empty = results.peek().is_none();
        results.flatten().reduce(|a, b| a && b).unwrap_or(is_empty)
    }

    /// The outer `None` means that the types are unrelated, the inner one that a value is NaN.
    #[inline]
    pub(crate) fn order(self, other: Scalar<'_>) -> Option<Option<Ordering>> {
        use Scalar::*;
        Some(match (self, other) {
            (Int(a) | Duration(a), Int(b) | Duration(b)) => Some(a.cmp(&b)),
            (Int(a) | Duration(a), Float(b)) => compare_int_to_float(a, b),
            (Float(a), Int(b) | Duration(b)) => compare_int_to_float(b, a).map(Ordering::reverse),
            (Float(a), Float(b)) => a.partial_cmp(&b),
            (String(a), String(b)) | (Keyword(a), Keyword(b)) => Some(a.cmp(b)),
            (Bool(a), Bool(b)) => Some(a.cmp(&b)),
            (Id(a), Id(b)) => Some(a.cmp(b)),
            (Id(a), String(b)) => Some(hex::encode(a).as_str().cmp(b)),
            (String(a), Id(b)) => Some(a.cmp(hex::encode(b).as_str())),
            _ => return None,
        })
    }

    #[inline]
    pub(crate) fn compare(self, op: ComparisonOp, other: Scalar<'_>) -> bool {
        let negated = op == ComparisonOp::NotEqual;
        match (self, other) {
            // Two arrays are equal if they have the same elements in the same order.
            (Self::Other(a), Scalar::Other(b)) => {
                matches!(op, ComparisonOp::Equal | ComparisonOp::NotEqual) && (a == b) != negated
            }
            (_, Scalar::Other(_)) => other.test(negated, |b| self.order(b).map(|order| holds(op, order))),
            _ => self.test(negated, |a| a.order(other).map(|order| holds(op, order))),
        }
    }

    /// A number as it is; a duration in nanoseconds.
    #[inline]
    pub(crate) fn number(self) -> Option<f64> {
        match self {
            Self::Int(n) | Self::Duration(n) => Some(n as f64),
            Self::Float(n) => Some(n),
            _ => None,
        }
    }

    /// The result has the type that [`sextant_traceql::FieldExpr::static_type`] describes, unless an integer overflows into
    /// a float. It is nil for other operands, and for an integer that is divided by zero.
    pub(crate) fn arithmetic(self, op: ArithmeticOp, other: Scalar<'_>) -> Scalar<'static> {
        use ArithmeticOp::*;
        let exact = match (self, other, op) {
            (Self::Int(_), Scalar::Int(0), Div | Mod) => return Scalar::Nil,
            (Self::Int(a), Scalar::Int(b), _) => match op {
                Add => a.checked_add(b),
                Sub => a.checked_sub(b),
                Mul => a.checked_mul(b),
                Div => a.checked_div(b),
                Mod => a.checked_rem(b),
                Pow => u32::try_from(b).ok().and_then(|b| a.checked_pow(b)),
            }
            .map(Scalar::Int),
            (Self::Int(a) | Self::Duration(a), Scalar::Int(b) | Scalar::Duration(b), Add) => {
                a.checked_add(b).map(Scalar::Duration)
            }
            (Self::Int(a) | Self::Duration(a), Scalar::Int(b) | Scalar::Duration(b), Sub) => {
                a.checked_sub(b).map(Scalar::Duration)
            }
            _ => None,
        };
        let float = || Some(Scalar::Float(float_arithmetic(self.number()?, op, other.number()?)));
        exact.or_else(float).unwrap_or(Scalar::Nil)
    }

    /// The value in a result. Types that OTLP lacks become text.
    pub(crate) fn to_otlp(self) -> AnyValue {
        match self {
            Self::Nil => Value::String("nil").to_otlp(),
            Self::Bool(value) => Value::Bool(value).to_otlp(),
            Self::Int(n) => Value::Int(n).to_otlp(),
            Self::Float(n) => Value::Double(n).to_otlp(),
            Self::Duration(n) => Value::String(&sextant_model::duration::format_go(n)).to_otlp(),
            Self::String(text) | Self::Keyword(text) => Value::String(text).to_otlp(),
            Self::Id(id) => Value::String(&hex::encode(id)).to_otlp(),
            Self::Other(encoded) => Value::Other(encoded).to_otlp(),
        }
    }

    /// Appends the value to a key. Keys are equal if their values have the same types and contents.
    pub(crate) fn write_key(self, key: &mut Vec<u8>) {
        let mut put = |tag: u8, bytes: &[u8]| {
            key.push(tag);
            key.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
            key.extend_from_slice(bytes);
        };
        match self {
            Self::Nil => put(0, &[]),
            Self::Bool(value) => put(1, &[value.into()]),
            Self::Int(n) => put(2, &n.to_le_bytes()),
            Self::Float(n) => put(3, &n.to_le_bytes()),
            Self::Duration(n) => put(4, &n.to_le_bytes()),
            Self::String(text) => put(5, text.as_bytes()),
            Self::Id(id) => put(6, id),
            Self::Keyword(text) => put(7, text.as_bytes()),
            Self::Other(encoded) => put(8, encoded),
        }
    }

    /// The keys of the first `count` values of a key, and of the others.
    pub(crate) fn split_key(key: &[u8], count: usize) -> (&[u8], &[u8]) {
        let end = (0..count).try_fold(0, |at, _| {
            let &[_, a, b, c, d] = key.get(at..)?.first_chunk()?;
            Some(at + 5 + u32::from_le_bytes([a, b, c, d]) as usize)
        });
        end.and_then(|end| key.split_at_checked(end)).unwrap_or((key, &[]))
    }

    /// The values of a key.
    pub(crate) fn read_key(mut key: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let (&[tag, a, b, c, d], rest) = key.split_first_chunk()?;
            let (bytes, rest) = rest.split_at_checked(u32::from_le_bytes([a, b, c, d]) as usize)?;
            key = rest;
            Some(match tag {
                0 => Self::Nil,
                1 => Self::Bool(bytes == [1]),
                2 => Self::Int(i64::from_le_bytes(bytes.try_into().ok()?)),
                3 => Self::Float(f64::from_le_bytes(bytes.try_into().ok()?)),
                4 => Self::Duration(i64::from_le_bytes(bytes.try_into().ok()?)),
                5 => Self::String(std::str::from_utf8(bytes).ok()?),
                6 => Self::Id(bytes),
                7 => Self::Keyword(std::str::from_utf8(bytes).ok()?),
                _ => Self::Other(bytes),
            })
        })
    }
}

pub(crate) fn float_arithmetic(a: f64, op: ArithmeticOp, b: f64) -> f64 {
    match op {
        ArithmeticOp::Add => a + b,
        ArithmeticOp::Sub => a - b,
        ArithmeticOp::Mul => a * b,
        ArithmeticOp::Div => a / b,
        ArithmeticOp::Mod => a % b,
        ArithmeticOp::Pow => a.powf(b),
    }
}
