//! Filters: stages that drop lines, by their text or by their labels.

mod condition;
mod ip;
mod line;
mod term;

pub use self::term::SearchTerm;
pub(crate) use self::{
    condition::Condition,
    ip::Addresses,
    line::{LineTest, LineTests},
};
